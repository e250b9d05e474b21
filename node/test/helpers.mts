/**
 * Shared test helpers: isolated stores, a Redis behind a fault proxy, child processes and polling.
 */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { subscribe } from "node:diagnostics_channel";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import type { Client, Leader } from "leasehold";

// Otherwise the losses that one test causes would be warnings, for which another test may listen.
subscribe("leasehold:log", () => {});

/** The limit for any wait, in milliseconds. It only detects hangs, because the machine may be slow. */
export const TEST_TIMEOUT = 60_000;

/** Returns the iteration count `normal`, or `full` in `make soak`. */
export function scaled<T>(normal: T, full: T): T {
  return process.env["LEASEHOLD_SOAK"] ? full : normal;
}

/** The package's directory. */
export const PACKAGE_DIR = join(import.meta.dirname, "..");

/** The repository's directory. The WebAssembly package, which shares this file, is one level deeper. */
export const REPO_ROOT = join(
  PACKAGE_DIR,
  existsSync(join(PACKAGE_DIR, "..", "Cargo.toml")) ? ".." : "../..",
);

/** Cargo's target directory. */
export const TARGET_DIR = process.env["CARGO_TARGET_DIR"] ?? join(REPO_ROOT, "target");

/** A private Redis server behind the testkit's fault proxy (testkit/src/bin/deployment.rs). */
export class Redis {
  /** The URL that goes through the proxy. */
  readonly url: string;
  /** The URL that bypasses the proxy. */
  readonly direct: string;
  readonly #send: (command: string) => Promise<string>;

  private constructor(urls: string, send: (command: string) => Promise<string>) {
    [this.url = "", this.direct = ""] = urls.split(" ");
    this.#send = send;
  }

  /** Starts a server, or returns the reason why it is unavailable. */
  static async start(): Promise<Redis | string> {
    const program = join(TARGET_DIR, "debug", "deployment");
    if (!existsSync(program)) {
      return `${program} is missing: cargo build -p leasehold-testkit --bins`;
    }
    const child = spawn(program, ["redis"], { stdio: ["pipe", "pipe", "inherit"] });
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const readLine = async (): Promise<string> =>
      (await lines.next()).value ?? "error the process exited";
    after(() => child.stdin.end());
    const [status, ...rest] = (await readLine()).split(" ");
    if (status !== "ready") {
      return rest.join(" ");
    }
    return new Redis(rest.join(" "), (command) => {
      child.stdin.write(`${command}\n`);
      return readLine();
    });
  }

  /** Sends a control command, such as `black-hole` or `heal`, and returns the response. */
  async command(command: string): Promise<string> {
    const response = await this.#send(command);
    assert.ok(!response.startsWith("error "), response);
    return response;
  }
}

const started = await Redis.start();
const required = (process.env["REQUIRE"] ?? "").replaceAll(",", " ").split(" ");
if (typeof started === "string" && required.includes("redis")) {
  throw new Error(`REQUIRE lists redis, which is unavailable: ${started}`);
}

/** The Redis server, if it is available. */
export const redis = typeof started === "string" ? undefined : started;

/** The reason to skip tests that need Redis, or false if it is available. */
export const noRedis = typeof started === "string" ? started : false;

/**
 * Starts a private database server (testkit/src/bin/deployment.rs). Returns the URL of its first
 * member, or the reason why it is unavailable.
 */
export async function startDatabase(
  name: "postgresql" | "mariadb" | "etcd",
): Promise<URL | string> {
  const program = join(TARGET_DIR, "debug", "deployment");
  const start = async (): Promise<URL | string> => {
    if (!existsSync(program)) {
      return `${program} is missing: cargo build -p leasehold-testkit --bins`;
    }
    const child = spawn(program, [name], { stdio: ["pipe", "pipe", "inherit"] });
    after(() => child.stdin.end());
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const [status, ...rest] = ((await lines.next()).value ?? "absent the process exited").split(
      " ",
    );
    return status === "ready" ? new URL(rest[1]!.split(",")[0]!) : rest.join(" ");
  };
  const started = await start();
  if (typeof started === "string" && required.includes(name)) {
    throw new Error(`REQUIRE lists ${name}, which is unavailable: ${started}`);
  }
  return started;
}

/** A store that tests run on. */
export interface Store {
  readonly name: string;
  /** The reason to skip this store's tests, or false to run them. */
  readonly skip: string | false;
  /** Returns the URL of a new, empty namespace. */
  url(): string;
}

/** `make test-packages` has no testkit, and supplies a server without a proxy. */
const redisUrl = process.env["LEASEHOLD_TEST_REDIS"] ?? redis?.direct;

/** Stores that other threads and processes can reach. */
export const SHARED_STORES: readonly Store[] = [
  { name: "sqlite", skip: false, url: () => `sqlite://${tempDir()}/locks.db` },
  {
    name: "redis",
    skip: redisUrl === undefined && noRedis,
    url: () => `${redisUrl}?prefix=${crypto.randomUUID()}:`,
  },
];

/** Every store. */
export const STORES: readonly Store[] = [
  { name: "memory", skip: false, url: () => "memory://" },
  ...SHARED_STORES,
];

/** Creates a temporary directory that is removed after the tests. */
export function tempDir(): string {
  const path = mkdtempSync(join(tmpdir(), "leasehold-node-"));
  tempDirs.push(path);
  return path;
}

const tempDirs: string[] = [];
after(() => tempDirs.forEach((path) => rmSync(path, { recursive: true, force: true })));

/**
 * Polls until `condition` is true. Cancelled attempts are cleaned up in the background, so there is
 * no event to await.
 */
export async function eventually(
  condition: () => boolean | Promise<boolean>,
  description: string,
): Promise<void> {
  const deadline = performance.now() + TEST_TIMEOUT;
  while (!(await condition())) {
    assert.ok(performance.now() < deadline, `timed out waiting for: ${description}`);
    await sleep(2);
  }
}

/**
 * Waits until the lock has no holder and no waiter. To prove a release rather than an expiry, use a
 * ttl above `TEST_TIMEOUT`.
 */
export function waitUntilFree(client: Client, name: string): Promise<void> {
  return eventually(async () => {
    const { holderCount, waiterCount } = await client.inspect(name);
    return holderCount === 0 && waiterCount === 0;
  }, `lock ${name} is free and has no waiters`);
}

/** Waits until the lock has exactly `count` waiters. */
export function waitForWaiters(client: Client, name: string, count = 1): Promise<void> {
  return eventually(
    async () => (await client.inspect(name)).waiterCount === count,
    `lock ${name} has ${count} waiters`,
  );
}

/** Waits until the signal aborts. Returns immediately if it already has. */
export async function waitForAbort(signal: AbortSignal): Promise<void> {
  if (!signal.aborted) {
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }
}

/** Decodes a leader's value as UTF-8. */
export function leaderValue(leader: Leader | null | undefined): string | undefined {
  return leader == null ? undefined : new TextDecoder().decode(leader.value);
}

/** Blocks this thread and its event loop. */
export function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

setFlagsFromString("--expose-gc");
/** Runs the garbage collector once. */
export const gc = runInNewContext("gc") as () => void;

/** Runs the garbage collector several times, and lets finalizers run in between. */
export async function collectGarbage(): Promise<void> {
  for (let round = 0; round < 5; round += 1) {
    gc();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/**
 * Returns a generator of numbers in [0, 1), and prints its seed. That is LEASEHOLD_SEED, or else 1,
 * or a new one in a soak run.
 */
export function seededRandom(): () => number {
  let state = Number(
    process.env["LEASEHOLD_SEED"] ?? scaled(1, Math.floor(Math.random() * 2 ** 31)),
  );
  console.log(`LEASEHOLD_SEED=${state}`);
  // mulberry32, by Tommy Ettinger (public domain).
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

/** The exit code, stdout and stderr of a child process. */
export interface ProcessResult {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

/** Runs an ES module in a child process until it exits. Kills it after `TEST_TIMEOUT`. */
export async function runScript(
  program: string,
  args: readonly string[] = [],
  env: Record<string, string> = {},
): Promise<ProcessResult> {
  const child = spawn(process.execPath, ["--input-type=module", "--eval", program, "--", ...args], {
    cwd: PACKAGE_DIR,
    env: { ...process.env, NODE_OPTIONS: "", ...env },
    stdio: ["ignore", "pipe", "pipe"],
    timeout: TEST_TIMEOUT,
    killSignal: "SIGKILL",
  });
  let [out, err] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (text: string) => (out += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (err += text));
  const code = await new Promise<number | null>((resolve) => child.on("close", resolve));
  return { code, out, err };
}
