/**
 * Everything that depends on Node: its built-in modules, `process`, and the native binary. The
 * WebAssembly package replaces this file, and shares all others.
 */

import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { channel } from "node:diagnostics_channel";
import { existsSync } from "node:fs";
import nodeModule from "node:module";
import { dirname, join } from "node:path";
// The global timers may be a browser's (jsdom, Electron) or a test's fakes.
import { setImmediate, setInterval } from "node:timers";
import { debuglog, inspect } from "node:util";
import { isMainThread } from "node:worker_threads";

import type { Handle, NativeModule } from "./native.js";
import type { LogEvent } from "./records.js";

interface NodeModule extends NativeModule {
  realm(): typeof globalThis;
  stopRenewing(): void;
  beginWriteBatch(): void;
  endWriteBatch(): void;
}

/**
 * The platforms that have an optional dependency with a binary. musl is first, because its binary
 * never loads with glibc, whereas musl may load glibc's.
 */
const TARGETS = [
  "linux-x64-musl",
  "linux-x64-gnu",
  "linux-arm64-musl",
  "linux-arm64-gnu",
  "darwin-x64",
  "darwin-arm64",
  "win32-x64",
];

/** Returns the path of the binary for `target`. One that was built from source takes precedence. */
function findBinary(target: string): string | undefined {
  const name = `leasehold-${target}`;
  const candidates = [
    () => join(__dirname, "..", "binaries", `leasehold-${target}.node`),
    // Tools that trace a deployment's files understand this expression.
    () => join(__dirname, "..", "..", `leasehold-${target}`, "leasehold.node"),
    () => requireFrom(__dirname).resolve(name),
  ];
  if (isBundled()) {
    // The packages are where the application has installed them, or where Next.js has copied them.
    candidates.push(
      () => join(dirname(installedManifest()), "binaries", `${name}.node`),
      () => requireFrom(dirname(installedManifest())).resolve(name),
      () => requireFrom(process.cwd()).resolve(`${name}/leasehold.node`),
    );
  }
  for (const candidate of candidates) {
    try {
      const path = candidate();
      if (existsSync(path)) {
        return path;
      }
    } catch {
      // The package is not installed there.
    }
  }
  return undefined;
}

function isBundled(): boolean {
  return !existsSync(join(__dirname, "platform.js"));
}

function installedManifest(): string {
  return requireFrom(process.cwd()).resolve("leasehold/package.json");
}

/** Returns a `require` that bundlers do not recognize, because they fail on a native module. */
function requireFrom(directory: string): NodeJS.Require {
  return Reflect.get(nodeModule, "createRequire")(join(directory, "package.json"));
}

function loadBinary(): NodeModule {
  // A bundle for browsers, which is Bun's default, has an empty module in place of node:fs.
  if (typeof existsSync !== "function") {
    throw new Error(
      "leasehold was bundled for a browser. Bundle it for a server, with `bun build --target node` " +
        "or `--target bun`, or use the package leasehold-wasm.",
    );
  }
  const platform = `${process.platform}-${process.arch}`;
  const targets =
    process.platform === "linux" ? [`${platform}-musl`, `${platform}-gnu`] : [platform];
  let failure: Error | undefined;
  for (const path of targets.map(findBinary).filter((path) => path !== undefined)) {
    try {
      return requireFrom(dirname(path))(path);
    } catch (cause) {
      failure = new Error(`leasehold's binary ${path} does not load here. ${REINSTALL}`, { cause });
    }
  }
  throw failure ?? new Error(explainMissingBinary(platform, targets));
}

const REINSTALL =
  "Run `npm install` on this platform, without `--omit=optional`, instead of copying node_modules " +
  "from another. In a checkout of leasehold, run `make build-node`.";

function explainMissingBinary(platform: string, targets: string[]): string {
  if (isBundled()) {
    return (
      "leasehold was bundled, and cannot find its binary. The package must stay external: " +
      '`serverExternalPackages: ["leasehold"]` in Next.js, `external: ["leasehold"]` in esbuild, ' +
      '`externals: { leasehold: "commonjs leasehold" }` in webpack, `--external leasehold` in Bun.'
    );
  }
  if (!targets.some((target) => TARGETS.includes(target))) {
    return (
      `leasehold has no binary for ${platform}, only for ${TARGETS.join(", ")}. ` +
      "The package leasehold-wasm needs none."
    );
  }
  const names = targets.map((target) => `leasehold-${target}`).join(" or ");
  return `leasehold's optional dependency ${names} is not installed. ${REINSTALL}`;
}

const binary = loadBinary();
export const native: NativeModule = binary;

/** The language that is shown when a lock is inspected. */
export const LANGUAGE = "node";

/** The client options that exist only on this platform. Node has none. */
export interface PlatformOptions {}
export const PLATFORM_KEYS: readonly string[] = [];

/** Returns the handle from which to open a client with `options`. */
export function applyPlatformOptions(parent: Handle, _options: PlatformOptions): Handle {
  return parent;
}

/** The key of the method with which `console.log` formats an object. */
export const INSPECT: unique symbol = Symbol.for("nodejs.util.inspect.custom");

/**
 * Returns this thread's value for `key`, and creates it on first use.
 *
 * A test runner may load the JavaScript many times, but loads the binary once. Sharing the queue
 * and the timer lets all instances but the first be garbage-collected.
 */
export function perThread<T>(key: string, create: () => T): T {
  const values = binary as unknown as Record<symbol, T>;
  return (values[Symbol.for(`leasehold.${key}`)] ??= create());
}

/** Returns `LEASEHOLD_URL`. Native code cannot see a worker's environment, or Jest's. */
export function environmentUrl(): string | undefined {
  return process.env["LEASEHOLD_URL"];
}

/** Formats a value that the user's code threw, on one line. */
export function formatValue(value: unknown): string {
  return inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 80 });
}

/** Binds a callback to the current `AsyncLocalStorage` context. */
export function bindContext<A extends unknown[]>(
  callback: (...args: A) => void,
): (...args: A) => void {
  return AsyncResource.bind(callback);
}

/** Returns an `AsyncLocalStorage`, if the platform has that class. */
export function createContextStorage<T>():
  { run<R>(value: T, callback: () => R): R; getStore(): T | undefined } | undefined {
  return new AsyncLocalStorage<T>();
}

// Captured now, because a test may install fake timers later.
const schedule = setImmediate;

/** Resolves in the next iteration of the event loop. */
export function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => schedule(resolve));
}

// Jest may replace the sandbox's, but not Node's own.
const { nextTick } = binary.realm().process ?? process;
const resolved = Promise.resolve();

/** Lets the requests that are made until no microtask is left share a write. */
export function shareWrites(): void {
  binary.beginWriteBatch();
  void resolved.then(() => nextTick(binary.endWriteBatch));
}

/** Returns an object that keeps the process alive between `ref()` and `unref()`. */
export function createKeepAlive(): { ref(): void; unref(): void } {
  const timer = setInterval(() => {}, 2 ** 30);
  timer.unref();
  return timer;
}

export function emitWarning(code: string, message: string): void {
  process.emitWarning(message, { type: "LeaseWarning", code });
}

const logChannel = channel("leasehold:log");
const debug = debuglog("leasehold");

/** Warnings and errors are printed, unless the application has chosen where events go. */
export function publishLog(event: LogEvent): void {
  logChannel.publish(event);
  debug("%s: %s", event.level, event.message);
  const isProblem = event.level === "warn" || event.level === "error";
  if (isProblem && !logChannel.hasSubscribers && !debug.enabled) {
    // `emitWarning` waits for the next tick, which an exiting process does not have.
    const details = { name: "LeaseWarning", code: "LEASEHOLD_LOG" };
    process.emit("warning", Object.assign(new Error(event.message), details));
  }
}

/**
 * Calls `hook` and stops renewals when the process begins to exit.
 *
 * native/exit.rs releases the leases later, once no worker or file operation can run under them.
 * Node may wait indefinitely for its thread pool before that, and the leases must then expire.
 */
export function registerExitHook(hook: () => void): void {
  if (isMainThread) {
    // Jest replaces `process` with a copy whose listeners are never called.
    const host = binary.realm().process ?? process;
    // This listener must not count towards the application's limit.
    const limit = host.getMaxListeners();
    host.setMaxListeners(limit === 0 ? 0 : limit + 1);
    host.on("exit", () => {
      hook();
      binary.stopRenewing();
    });
  }
}
