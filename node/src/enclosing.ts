/**
 * The leases under which the caller runs.
 *
 * A closing client lets the work under a lease take further locks, and does not wait for the leases
 * of the code that closes it. A recipe's callback must not wait for its own lock. The core decides
 * both, from the leases that a message's handle has.
 */

import { table } from "./dispatcher.js";
import type { LeaseHandle } from "./lease-handle.js";
import type { Handle } from "./native.js";
import { createContextStorage } from "./platform.js";

/** A callback under a lease. A task's context can outlive it, so `lease` is cleared at its end. */
interface Frame {
  lease: LeaseHandle | undefined;
  readonly outer: Frame | undefined;
}

const innermost = createContextStorage<Frame | undefined>();

function firstRunning(frame: Frame | undefined): Frame | undefined {
  while (frame !== undefined && frame.lease === undefined) {
    frame = frame.outer;
  }
  return frame;
}

/** Returns the frame of the work that `lease` protects. Clear its `lease` when that work ends. */
export function openFrame(lease: LeaseHandle): Frame {
  if (innermost !== undefined) {
    table.setScoped(lease.id);
  }
  return { lease, outer: firstRunning(innermost?.getStore()) };
}

export function runInFrame<T>(frame: Frame, callback: () => T): T {
  return innermost === undefined ? callback() : innermost.run(frame, callback);
}

/** Runs `callback` as the work that `lease` protects. */
export async function runUnder<T>(lease: LeaseHandle, callback: () => T): Promise<Awaited<T>> {
  const frame = openFrame(lease);
  try {
    return await runInFrame(frame, callback);
  } finally {
    frame.lease = undefined;
  }
}

/** Runs background work, for which no enclosing callback waits. */
export function runOutside<T>(callback: () => T): T {
  return innermost === undefined ? callback() : innermost.run(undefined, callback);
}

/** Returns whether the caller runs under `lease`, or undefined if the platform cannot tell. */
export function isUnder(lease: LeaseHandle): boolean | undefined {
  let frame = innermost?.getStore();
  while (frame !== undefined && frame.lease !== lease) {
    frame = frame.outer;
  }
  return innermost && frame !== undefined;
}

/** Adds the leases of the enclosing callbacks. */
export function withEnclosingLeases(handle: Handle): Handle {
  for (let frame = innermost?.getStore(); frame !== undefined; frame = frame.outer) {
    if (frame.lease !== undefined) {
      handle = frame.lease.handle().join(handle);
    }
  }
  return handle;
}
