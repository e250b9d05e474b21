/** Sends the acquires of concurrent callers as one request. */

import type { Lease } from "./lease.js";
import { Lock, type LockCallback } from "./lock.js";
import { open } from "./messages.js";
import type { Handle } from "./native.js";
import type { Duration, LockOptions, TryOptions } from "./options.js";
import * as protocol from "./protocol.js";
import type { ScopeArguments, TryResult } from "./scope.js";
import { encodeDuration, optional, requireOptions, requireUint32 } from "./validate.js";

/** The options of `client.batcher`. */
export interface BatcherOptions {
  /** The most requests in one batch, from 1 to 1,000. Default 100. */
  readonly size?: number | undefined;
  /** The longest delay between a batch's first request and its sending. Default 2 ms. */
  readonly flushInterval?: Duration | undefined;
}

/**
 * Acquires locks in batches, which saves round trips at a high rate. From `client.batcher()`; it needs
 * no closing. A lock that has an owner or is not fair is acquired without batching.
 */
export class Batcher {
  readonly #handle: Handle;

  /** @internal */
  constructor(client: Handle, options?: BatcherOptions) {
    const { size, flushInterval } = requireOptions(options, ["size", "flushInterval"]);
    const spec = protocol.openBatcher({
      size: optional(requireUint32, "size", size),
      flush_interval: optional(encodeDuration, "flushInterval", flushInterval),
    });
    this.#handle = open(client, spec);
  }

  /** Like `client.acquire`. A caller whose lock is busy waits without delaying the others. */
  acquire(name: string, options?: LockOptions): Promise<Lease> {
    return this.#lock(name).acquire(options);
  }

  /** Like `client.tryAcquire`. */
  tryAcquire(name: string, options?: TryOptions): Promise<Lease | null> {
    return this.#lock(name).tryAcquire(options);
  }

  /** Like `client.withLock`. */
  withLock<T>(name: string, callback: LockCallback<T>): Promise<T>;
  withLock<T>(
    name: string,
    options: LockOptions | undefined,
    callback: LockCallback<T>,
  ): Promise<T>;
  withLock<T>(name: string, ...args: ScopeArguments<LockOptions, Lease, T>): Promise<T> {
    return this.#lock(name).withLock(...(args as [LockOptions, LockCallback<T>]));
  }

  /** Like `client.tryWithLock`. */
  tryWithLock<T>(name: string, callback: LockCallback<T>): Promise<TryResult<T>>;
  tryWithLock<T>(
    name: string,
    options: TryOptions | undefined,
    callback: LockCallback<T>,
  ): Promise<TryResult<T>>;
  tryWithLock<T>(
    name: string,
    ...args: ScopeArguments<TryOptions, Lease, T>
  ): Promise<TryResult<T>> {
    return this.#lock(name).tryWithLock(...(args as [TryOptions, LockCallback<T>]));
  }

  #lock(name: string): Lock {
    return new Lock(this.#handle, name);
  }
}
