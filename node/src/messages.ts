/** Sends messages to native handles. In each function, `lock` is the name to put in errors. */

import { throwIfAborted } from "./abort.js";
import { awaitDone, table } from "./dispatcher.js";
import { withEnclosingLeases } from "./enclosing.js";
import { fromNativeError } from "./errors.js";
import { LeaseHandle } from "./lease-handle.js";
import type { Handle, Operation, Payload, Subscription } from "./native.js";
import { native } from "./platform.js";
import type { Acquisition, Request, Spec, Topic } from "./protocol.js";

/** The handle for messages that need no client. */
export const ROOT: Handle = new native.Handle();

/** Adds the caller's current span to a handle, if there is one. */
type TraceHook = (handle: Handle) => Handle;
let traceHook: TraceHook | undefined;

/** Makes each later acquisition a child of the span that `hook` adds. */
export function setTraceHook(hook: TraceHook | undefined): void {
  traceHook = hook;
}

/** Opens an object, such as a client or a latch. */
export function open(handle: Handle, spec: Spec, lock?: string): Handle {
  try {
    return handle.open(spec.name, spec.json);
  } catch (error) {
    throw fromNativeError(error, lock);
  }
}

export function subscribe(handle: Handle, topic: Topic<unknown>, lock?: string): Subscription {
  try {
    return handle.subscribe(topic.name, topic.json);
  } catch (error) {
    throw fromNativeError(error, lock);
  }
}

/** Turns the parsed JSON of a response or an event, and its bytes, into a value. */
export type Converter<T> = (value: unknown, bytes: Uint8Array) => T;

const NO_BYTES = new Uint8Array();

export function decode<T>(payload: Payload, convert: Converter<T>): T {
  return convert(JSON.parse(payload.json), payload.bytes ?? NO_BYTES);
}

/** Throws if `signal` has aborted. It first discards the result, which releases a granted lease. */
export function cancelIfAborted(operation: Operation, signal: AbortSignal | undefined): void {
  if (signal?.aborted) {
    table.cancel(operation);
    throwIfAborted(signal);
  }
}

/** Returns the response of a finished operation. */
export function takeResponse(operation: Operation, lock?: string): Payload {
  try {
    return table.takeResponse(operation);
  } catch (error) {
    throw fromNativeError(error, lock);
  }
}

/** Sends a request that needs no store, and has therefore finished when `start` returns. */
export function callSync<T>(handle: Handle, request: Request<T>, lock?: string): T {
  const operation = table.start(handle, request.name, request.json, request.bytes);
  return decode(takeResponse(operation, lock), request.convert);
}

export async function call<T>(
  handle: Handle,
  request: Request<T>,
  lock?: string,
  signal?: AbortSignal,
): Promise<T> {
  throwIfAborted(signal);
  const operation = table.start(handle, request.name, request.json, request.bytes);
  const pending = awaitDone(operation, signal && [signal]);
  if (pending !== undefined) {
    await pending;
  }
  cancelIfAborted(operation, signal);
  return decode(takeResponse(operation, lock), request.convert);
}

/** Returns `handle` with the caller's span and enclosing leases, for one acquisition. */
export function forCaller(handle: Handle): Handle {
  return withEnclosingLeases(traceHook?.(handle) ?? handle);
}

/** Sends an acquisition, and returns null if it only tried and the lock is busy. */
export async function tryAcquire(
  handle: Handle,
  acquisition: Acquisition,
  lock: string | undefined,
  signal: AbortSignal | undefined,
): Promise<LeaseHandle | null> {
  throwIfAborted(signal);
  const { name, json, bytes } = acquisition;
  const operation = table.acquire(forCaller(handle), name, json, bytes);
  const pending = awaitDone(operation, signal && [signal]);
  if (pending !== undefined) {
    await pending;
  }
  return takeLease(operation, lock, signal);
}

/** Returns the lease of a finished acquisition, or throws if `signal` has aborted. */
export function takeLease(
  operation: Operation,
  lock: string | undefined,
  signal: AbortSignal | undefined,
): LeaseHandle | null {
  cancelIfAborted(operation, signal);
  try {
    const id = table.takeLease(operation);
    return id === null ? null : new LeaseHandle(id);
  } catch (error) {
    throw fromNativeError(error, lock);
  }
}

/** Sends an acquisition that waits, and therefore ends with a lease or an error. */
export const acquire = tryAcquire as (
  ...args: Parameters<typeof tryAcquire>
) => Promise<LeaseHandle>;
