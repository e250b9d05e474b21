// Starts the browser, and the real programs that the tests look at.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { after, test as nodeTest } from "node:test";

import { chromium } from "playwright-core";

/** Much longer than any step takes on a loaded machine. */
const TIMEOUT_MS = 120_000;
export const WRITE_TOKEN = "token-for-writing";

const directories = process.env.PATH.split(delimiter);
const executablePath = directories.map((it) => join(it, "chromium")).find(existsSync);
if (!executablePath) {
  console.log("there is no chromium on PATH");
  process.exit(2);
}

const root = mkdtempSync(join(tmpdir(), "leasehold-dashboard-"));
const browser = await chromium.launch({ executablePath, env: { HOME: root }, timeout: TIMEOUT_MS });
after(() => browser.close());

const counts = { tests: 0, ignored: 0 };
process.on("exit", () => {
  rmSync(root, { recursive: true, force: true });
  writeSync(1, `suite: ${counts.tests} tests, ${counts.ignored} ignored\n`);
});

/** Defines a test, which is skipped if the server that it `needs` is not installed. */
export function test(name, body, { needs } = {}) {
  const isMissing = needs && !existsSync(join(process.env.LEASEHOLD_SERVERS, needs, "bin"));
  counts[isMissing ? "ignored" : "tests"] += 1;
  const options = { skip: isMissing && `${needs} is not installed`, timeout: 3 * TIMEOUT_MS };
  nodeTest(name, options, async (context) => {
    const fixture = new Fixture();
    context.after(() => fixture.close());
    await body(fixture, context);
    assert.deepEqual(fixture.pageErrors, []);
  });
}

/** One test's store, processes and pages. */
class Fixture {
  dir = mkdtempSync(join(root, "test-"));
  url = `sqlite://${this.dir}/locks.db`;
  pageErrors = [];
  #cleanups = [];

  /** Starts a program of this repository, or one with an absolute path. */
  start(program, args, env = {}) {
    const path = program.startsWith("/")
      ? program
      : join(dirname(process.env.LEASEHOLD_CLI), program);
    const child = spawn(path, args, {
      env: { ...process.env, LEASEHOLD_URL: this.url, NO_PROXY: "127.0.0.1", ...env },
    });
    const exited = once(child, "exit");
    const [stdout, stderr] = [child.stdout, child.stderr].map((input) =>
      createInterface({ input })[Symbol.asyncIterator](),
    );
    // A stopped process handles SIGTERM only after SIGCONT.
    const stop = () => (child.kill(), child.kill("SIGCONT"), exited);
    this.#cleanups.push(stop);
    /** Reads up to the first line that matches, and returns the pattern's first group. */
    const expect = async (pattern, lines = stdout) => {
      for (let line = await lines.next(); !line.done; line = await lines.next()) {
        const match = pattern.exec(line.value);
        if (match) return match[1];
      }
      assert.fail(`${program} did not print ${pattern}: ${(await stderr.next()).value}`);
    };
    return {
      stdin: child.stdin,
      stderr,
      expect,
      stop,
      exited,
      kill: (signal) => child.kill(signal),
    };
  }

  /** Starts a process that waits for lock `name`, prints `held`, and keeps the lock. */
  contend(name, ...options) {
    return this.start("leasehold", [
      "run",
      name,
      ...options,
      "--",
      "sh",
      "-c",
      "echo held; read x",
    ]);
  }

  /** Starts `leasehold serve`, and opens its dashboard. */
  async serve({ args = [], env = {}, viewport } = {}) {
    const server = this.start(
      "leasehold",
      ["serve", "--listen", "127.0.0.1:0", "--interval", "200ms", ...args],
      {
        LEASEHOLD_AUDIT: join(this.dir, "audit.jsonl"),
        LEASEHOLD_WRITE_TOKEN: WRITE_TOKEN,
        ...env,
      },
    );
    return { server, page: await this.open(await server.expect(/(http:\S+)/), viewport) };
  }

  async open(address, viewport) {
    const page = await browser.newPage({ viewport });
    this.#cleanups.push(() => page.close());
    page.setDefaultTimeout(TIMEOUT_MS);
    page.on("pageerror", (error) => this.pageErrors.push(error.message));
    page.on("console", (message) => {
      if (/Content Security Policy/i.test(message.text())) this.pageErrors.push(message.text());
    });
    await page.goto(address);
    return page;
  }

  async close() {
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
  }
}

/** Waits until an element that matches `selector` contains `text`. */
export const shows = (page, selector, text) =>
  page.locator(selector, { hasText: text }).first().waitFor();

export const click = (scope, role, name) => scope.getByRole(role, { name, exact: true }).click();
