/**
 * The leases under which the caller runs.
 *
 * A closing client lets the work under a lease take further locks, and does not wait for the leases
 * of the code that closes it. The core decides that, from the leases that a message's handle has.
 */

import type { Handle, LeaseHandle } from "./native.js";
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

/** Runs `callback` as the work that `lease` protects. */
export async function runUnder<T>(lease: LeaseHandle, callback: () => T): Promise<Awaited<T>> {
  if (innermost === undefined) {
    return await callback();
  }
  lease.setScoped();
  const frame: Frame = { lease, outer: firstRunning(innermost.getStore()) };
  try {
    return await innermost.run(frame, callback);
  } finally {
    frame.lease = undefined;
  }
}

/** Adds the leases of the enclosing callbacks. A lease that `handle` has stays the last. */
export function withEnclosingLeases(handle: Handle): Handle {
  for (let frame = innermost?.getStore(); frame !== undefined; frame = frame.outer) {
    handle = frame.lease?.handle().join(handle) ?? handle;
  }
  return handle;
}
