/** Replaces the Node package's platform.ts, which documents these items. */

import { createConnector } from "./connector.js";
import * as wasm from "./generated/leasehold.js";
import { nextTask } from "./host.js";
import { callIsolated } from "./shared/abort.js";
import type { Handle, NativeModule } from "./shared/native.js";
import type { LogEvent } from "./shared/records.js";
import type { RedisTransport } from "./transports/transport.js";

export const native = wasm as unknown as NativeModule;

interface WasmHandle extends Handle {
  withConnector(connector: ReturnType<typeof createConnector>): Handle;
}

export const LANGUAGE = "wasm";

export interface PlatformOptions {
  /**
   * Reaches the server of a Redis URL, whose address and credentials are then unused. The URL's
   * database and prefix must agree with the transport's. For a manager with multiple servers, pass a
   * function: it gets each URL, with `***` in place of any credentials.
   */
  readonly transport?: RedisTransport | ((url: string) => RedisTransport) | undefined;
}

export const PLATFORM_KEYS: readonly string[] = ["transport"];

export function applyPlatformOptions(parent: Handle, { transport }: PlatformOptions): Handle {
  return transport === undefined
    ? parent
    : (parent as WasmHandle).withConnector(createConnector(transport));
}

export const INSPECT: unique symbol = Symbol.for("nodejs.util.inspect.custom");

const values = new Map<string, unknown>();

export function perThread<T>(key: string, create: () => T): T {
  return (values.get(key) ?? values.set(key, create()).get(key)) as T;
}

export function environmentUrl(): undefined {
  return undefined;
}

export function formatValue(value: unknown): string {
  if (typeof value === "string") {
    return JSON.stringify(value.slice(0, 80));
  }
  return Object(value) === value ? Object.prototype.toString.call(value) : String(value);
}

export function bindContext<F>(callback: F): F {
  return callback;
}

interface ContextStorage<T> {
  run<R>(value: T, callback: () => R): R;
  getStore(): T | undefined;
}

interface AsyncHooks {
  AsyncLocalStorage: new <T>() => ContextStorage<T>;
}

/** Returns an `AsyncLocalStorage`, if the runtime has Node's. An import would fail in a browser. */
export function createContextStorage<T>(): ContextStorage<T> | undefined {
  const host = globalThis as { process?: { getBuiltinModule?(id: string): unknown } };
  const hooks = host.process?.getBuiltinModule?.("node:async_hooks") as AsyncHooks | undefined;
  return hooks && new hooks.AsyncLocalStorage<T>();
}

export function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => nextTask(resolve));
}

/** Only a transport decides how its commands are written. */
export function shareWrites(): void {}

export function createKeepAlive(): { ref(): void; unref(): void } {
  let timer: number | undefined;
  return {
    ref: () => void (timer = setInterval(() => {}, 2 ** 30)),
    unref: () => clearInterval(timer),
  };
}

export function emitWarning(code: string, message: string): void {
  console.warn(`[${code}] ${message}`);
}

const logListeners = new Set<(event: LogEvent) => void>();

/** Calls `listener` with each log event, such as a lost lease. Returns a function that stops that. */
export function onLog(listener: (event: LogEvent) => void): () => void {
  logListeners.add(listener);
  return () => void logListeners.delete(listener);
}

export function publishLog(event: LogEvent): void {
  logListeners.forEach((listener) => callIsolated(() => listener(event)));
  if (logListeners.size === 0 && (event.level === "warn" || event.level === "error")) {
    emitWarning("LEASEHOLD_LOG", event.message);
  }
}

/** These runtimes have no reliable exit event. Leases that remain at exit expire. */
export function registerExitHook(_hook: () => void): void {}
