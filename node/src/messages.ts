/** Sends messages to native handles. In each function, `lock` is the name to put in errors. */

import { throwIfAborted } from "./abort.js";
import { awaitDone } from "./dispatcher.js";
import { withEnclosingLeases } from "./enclosing.js";
import { fromNativeError } from "./errors.js";
import type { Handle, LeaseHandle, Operation, Subscription } from "./native.js";
import { native } from "./platform.js";
import type { Acquisition, Request, Spec, Topic } from "./protocol.js";

/** The handle for messages that need no client. */
export const ROOT: Handle = new native.Handle();

/** Returns the handle of the caller's current span, if there is one. */
type TraceHook = () => Handle | undefined;
let traceHook: TraceHook | undefined;

/** Makes each later acquisition a child of the span that `hook` returns. */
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

/** Returns the parsed response of a finished operation. */
export function takeResponse(operation: Operation, lock?: string): unknown {
  try {
    return JSON.parse(operation.takeJson());
  } catch (error) {
    throw fromNativeError(error, lock);
  }
}

/** Sends a request that needs no store, and has therefore finished when `start` returns. */
export function callSync<T>(handle: Handle, request: Request<T>, lock?: string): T {
  return request.convert(takeResponse(handle.start(request.name, request.json), lock));
}

export async function call<T>(
  handle: Handle,
  request: Request<T>,
  lock?: string,
  signal?: AbortSignal,
): Promise<T> {
  throwIfAborted(signal);
  const operation = handle.start(request.name, request.json);
  const pending = awaitDone(operation, signal && [signal]);
  if (pending !== undefined) {
    await pending;
  }
  throwIfAborted(signal);
  return request.convert(takeResponse(operation, lock));
}

/** Sends an acquisition, and returns null if it only tried and the lock is busy. */
export async function tryAcquire(
  handle: Handle,
  acquisition: Acquisition,
  lock: string | undefined,
  signal: AbortSignal | undefined,
): Promise<LeaseHandle | null> {
  throwIfAborted(signal);
  const parent = traceHook?.();
  const operation = withEnclosingLeases(parent ? handle.join(parent) : handle).acquire(
    acquisition.name,
    acquisition.json,
  );
  const pending = awaitDone(operation, signal && [signal]);
  if (pending !== undefined) {
    await pending;
  }
  if (signal?.aborted) {
    // This releases a lease that was granted before the abort.
    operation.cancel();
    throwIfAborted(signal);
  }
  try {
    return operation.takeLease();
  } catch (error) {
    throw fromNativeError(error, lock);
  }
}

/** Sends an acquisition that waits, and therefore ends with a lease or an error. */
export const acquire = tryAcquire as (
  ...args: Parameters<typeof tryAcquire>
) => Promise<LeaseHandle>;
