/** Runs the examples as child processes, against a private Redis server. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "leasehold";

const EXAMPLES = join(import.meta.dirname, "..");
const TARGET_DIR = process.env.CARGO_TARGET_DIR ?? join(EXAMPLES, "../../../target");

/** The limit for any wait, in milliseconds. It only detects hangs. */
const TIMEOUT = 60_000;

/** A duration in milliseconds that no test outlasts. */
export const FOREVER = 600_000;

/** Polls until `condition` returns a truthy value, and returns that value. */
export async function eventually(condition, describe = () => String(condition)) {
  const deadline = performance.now() + TIMEOUT;
  for (;;) {
    const value = await condition();
    if (value) return value;
    assert.ok(performance.now() < deadline, `timed out waiting for ${describe()}`);
    await sleep(20);
  }
}

function start(program, args, env) {
  const child = spawn(program, args, { env: { ...process.env, ...env } });
  const output = { stdout: "", stderr: "" };
  for (const stream of ["stdout", "stderr"]) {
    child[stream].setEncoding("utf8").on("data", (text) => (output[stream] += text));
  }
  const closed = once(child, "close");
  const describe = (event) => () => `${event} of ${args[0] ?? program}: ${JSON.stringify(output)}`;
  return {
    child,
    output,
    closed,
    /** Waits until the output matches `pattern`, and returns the match. */
    printed: (pattern) => eventually(() => output.stdout.match(pattern), describe(pattern)),
    /** Waits for the exit, and asserts that it was clean. */
    async succeeded() {
      await eventually(() => child.exitCode !== null || child.signalCode, describe("the exit"));
      assert.deepEqual([...(await closed), output.stderr], [0, null, ""]);
    },
  };
}

/** Defines a test that has its own Redis server (testkit/src/bin/deployment.rs) and processes. */
export function redisTest(name, body) {
  test(name, { timeout: 3 * TIMEOUT }, async (context) => {
    const redis = start(join(TARGET_DIR, "debug", "deployment"), ["redis"]);
    const cleanups = [];
    context.after(async () => {
      for (const cleanup of cleanups.reverse()) await cleanup();
      redis.child.stdin.end();
      await redis.closed;
    });
    const [line, status, proxyUrl, url] = await redis.printed(/^(\S+) (\S+) (.*)\n/);
    assert.equal(status, "ready", line);
    const client = connect(url);
    cleanups.push(() => client.close());

    await body({
      url,
      client,
      /** The URL that goes through the fault proxy. */
      proxyUrl,
      /** Sends a command, such as `unplug`, to the fault proxy. */
      async fault(command) {
        redis.output.stdout = "";
        redis.child.stdin.write(`${command}\n`);
        await redis.printed(/^ok\n/);
      },
      /** Starts an example. It is killed when the test ends. */
      run(path, env) {
        const example = start(process.execPath, [join(EXAMPLES, path)], env);
        cleanups.push(() => (example.child.kill("SIGKILL"), example.closed));
        return example;
      },
      /** Calls `cleanup` when the test ends, before Redis stops. */
      defer: (cleanup) => cleanups.push(cleanup),
    });
  });
}
