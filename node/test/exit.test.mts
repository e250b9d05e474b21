/**
 * A process exits promptly and silently, and releases its locks, whatever is held or in flight.
 *
 * The ttl is one hour, so a lock that becomes free was released and did not expire.
 */

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import { LockTimeoutError, connect } from "leasehold";

import {
  PACKAGE_DIR,
  SHARED_STORES,
  tempDir,
  waitUntilFree,
  runScript,
  scaled,
} from "./helpers.mjs";

const PRELUDE = `
  import { connect } from "leasehold";
  const client = connect(process.argv[1]);
  const ttl = "1h";
`;

// Name, program, exit code.
const EXIT_CASES: readonly [string, string, number][] = [
  ["a lease is held", `globalThis.lease = await client.acquire("a", { ttl });`, 0],
  [
    "process.exit in the callback",
    `await client.withLock("a", { ttl }, () => process.exit(3));`,
    3,
  ],
  [
    "process.exit in a signal handler",
    `await client.acquire("a", { ttl });
     client.acquire("a", { ttl });
     process.on("SIGTERM", () => process.exit(6));
     process.kill(process.pid, "SIGTERM");`,
    6,
  ],
  [
    "process.exit with a waiter",
    `await client.acquire("a", { ttl });
     client.acquire("a", { ttl });
     while ((await client.inspect("a")).waiterCount === 0);
     process.exit(4);`,
    4,
  ],
  [
    "loss listeners are registered",
    `const lease = await client.acquire("a", { ttl });
     lease.onLost(() => console.log("lost"));
     lease.signal.addEventListener("abort", () => {});`,
    0,
  ],
  [
    "a leadership and an observer are active",
    `globalThis.leadership = await client.election("a").campaign({ value: "v", ttl });
     globalThis.observer = client.election("a").observe();
     await observer.next();`,
    0,
  ],
  [
    "a barrier is entered",
    `globalThis.guard = await client.doubleBarrier("p", 1).enter({ ttl });`,
    0,
  ],
  [
    "a multi-lock is partly released",
    `globalThis.both = await client.acquireAll(["b", "a"], { ttl });
     await both.each[0].release();
     globalThis.each = await client.tryAcquireEach(["c", "d"], { ttl });`,
    0,
  ],
  [
    "process.exit while waiting for an election, a latch and a barrier",
    `globalThis.leadership = await client.election("a").campaign({ ttl });
     client.election("a").campaign({ ttl });
     client.countDownLatch("l", 1).wait();
     client.doubleBarrier("b", 2).enter({ ttl });
     while ((await client.inspect("a")).waiterCount === 0 || !(await client.isLocked("b")));
     process.exit(5);`,
    5,
  ],
  [
    "the application's beforeExit hook releases the lease",
    `const lease = await client.acquire("a", { ttl });
     process.on("beforeExit", async () => console.log(lease.isHeld, await lease.release()));
     process.once("beforeExit", () => {});`,
    0,
  ],
  [
    "many leases are held",
    `const all = [await client.acquire("a", { ttl })];
     for (let n = 0; n < 100; n += 1) all.push(await client.acquire("a" + n, { ttl }));
     process.exit(all.length - 101);`,
    0,
  ],
  [
    "a lease was garbage-collected",
    `process.removeAllListeners("warning");
     let warned = false;
     process.on("warning", () => (warned = true));
     await (async () => void (await client.acquire("a", { ttl })))();
     (await import("node:v8")).setFlagsFromString("--expose-gc");
     const gc = (await import("node:vm")).runInNewContext("gc");
     while (!warned) await new Promise((resolve) => setTimeout(resolve, 1, gc()));`,
    0,
  ],
  ["the client was never used", "", 0],
];

for (const store of SHARED_STORES) {
  describe(store.name, { skip: store.skip }, () => {
    for (const [name, program, code] of EXIT_CASES) {
      test(`exits cleanly: ${name}`, async () => {
        const url = store.url();
        const result = await runScript(PRELUDE + program, [url]);
        assert.deepEqual([result.code, result.err], [code, ""]);
        if (name.includes("hook")) {
          assert.match(result.out, /^true released\n/);
        } else {
          assert.equal(result.out, "");
        }
        const client = connect(url);
        await waitUntilFree(client, "a");
        assert.deepEqual(await client.list(), []);
        assert.equal(await client.election("a").leader(), null);
      });
    }

    test("an unhandled SIGTERM ends the process, and its lease is left to expire", async () => {
      const url = store.url();
      const program = `await client.acquire("a", { ttl });
        client.acquire("a", { ttl });
        process.kill(process.pid, "SIGTERM");`;
      const result = await runScript(PRELUDE + program, [url]);
      assert.deepEqual(result, { code: null, out: "", err: "" });
      assert.ok(await connect(url).isLocked("a"));
    });

    test("an uncaught error in the callback releases the lock", async () => {
      const url = store.url();
      const program = `await client.withLock("a", { ttl }, () => { throw new RangeError("callback failed"); });`;
      const result = await runScript(PRELUDE + program, [url]);
      assert.equal(result.code, 1);
      assert.match(result.err, /RangeError: callback failed/);
      await waitUntilFree(connect(url), "a");
    });

    test("the application's exit listeners run before the release", async () => {
      for (const [ending, code] of [
        ["", 0],
        ["process.exit(3);", 3],
        ["process.once('exit', () => process.exit(4)); process.exit(3);", 4],
      ] as const) {
        const url = store.url();
        const program = `
          const lease = await client.acquire("a", { ttl });
          process.on("exit", () => console.log(lease.isHeld));
          ${ending}
        `;
        assert.deepEqual(await runScript(PRELUDE + program, [url]), {
          code,
          out: "true\n",
          err: "",
        });
        await waitUntilFree(connect(url), "a");
      }
    });

    test("a lease expires if the exit hangs in the thread pool", async (context) => {
      const [url, pipe] = [store.url(), join(tempDir(), "pipe")];
      execFileSync("mkfifo", [pipe]);
      const program = `
        import { open } from "node:fs";
        open(process.argv[2], "r", () => {});
        await client.acquire("a", { ttl: "2s" });
        process.on("exit", () => console.log("exiting"));
        process.exit(3);
      `;
      const args = ["--input-type=module", "--eval", PRELUDE + program, url, pipe];
      const child = spawn(process.execPath, args, {
        cwd: PACKAGE_DIR,
        stdio: ["ignore", "pipe", "inherit"],
      });
      context.after(() => child.kill("SIGKILL"));
      await once(child.stdout, "data");
      // The pending operation is work under the lock, so the lease expires instead of being released.
      const client = connect(url);
      await assert.rejects(client.acquire("a", { wait: 300 }), LockTimeoutError);
      await waitUntilFree(client, "a");
      assert.equal(child.exitCode, null);
      writeFileSync(pipe, "");
      assert.deepEqual(await once(child, "exit"), [3, null]);
    });

    test("process.exit cleans up attempts in every state", async () => {
      const url = store.url();
      const program = `
        const held = Array.from({ length: 20 }, (_, n) => client.acquire("n" + n, { ttl }));
        if (process.argv[2] % 2) await Promise.all(held);
        const queued = Array.from({ length: 10 }, (_, n) => client.acquire("n" + n, { ttl }));
        const late = Array.from({ length: 10 }, (_, n) => client.withLock("m" + n, { ttl }, () => 0));
        for (let i = 0; i < process.argv[2] % 5; i += 1) {
          await new Promise((resolve) => setImmediate(resolve));
        }
        process.exit(0);
      `;
      const client = connect(url);
      for (let iteration = 0; iteration < scaled(10, 50); iteration += 1) {
        const result = await runScript(PRELUDE + program, [url, String(iteration)]);
        assert.deepEqual(result, { code: 0, out: "", err: "" });
        for (const info of await client.list("", { limit: 1000 })) {
          await waitUntilFree(client, info.name);
        }
      }
    });

    test("a killed holder's lock is free after the ttl", async () => {
      const url = store.url();
      const client = connect(url);
      const program = `${PRELUDE}
        await client.acquire("a", { ttl: "1s" });
        console.log("held");
        setInterval(() => {}, 1000);
      `;
      const child = spawn(process.execPath, ["--input-type=module", "-e", program, "--", url], {
        cwd: PACKAGE_DIR,
        stdio: ["ignore", "pipe", "inherit"],
      });
      await once(child.stdout, "data");
      child.kill("SIGKILL");
      await once(child, "exit");
      await client.withLock("a", { wait: "60s" }, (lease) => assert.ok(lease.isHeld));
    });
  });
}

test("a pending acquire keeps the process alive", async () => {
  const program = `
    import { connect } from "leasehold";
    const client = connect("memory://");
    const first = await client.acquire("a", { ttl: 200, renew: false });
    console.log((await client.acquire("a")).isHeld);
  `;
  assert.deepEqual(await runScript(program, [], { NODE_NO_WARNINGS: "1" }), {
    code: 0,
    out: "true\n",
    err: "",
  });
});
