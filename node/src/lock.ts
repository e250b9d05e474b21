/** A handle on a named lock. */

import { Lease } from "./lease.js";
import { acquire, tryAcquire } from "./messages.js";
import type { Handle } from "./native.js";
import { LOCK_KEYS, TRY_KEYS, encodeLock } from "./options.js";
import type { LockOptions, ModeSpec, TryOptions } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import { forbidUsing, runWithLease, splitArguments } from "./scope.js";
import type { Callback, ScopeArguments, TryResult } from "./scope.js";
import { requireOptions } from "./validate.js";

/** A function that runs under a lock. */
export type LockCallback<T> = Callback<Lease, T>;

/**
 * An exclusive lock, one side of a read-write lock, or permits of a semaphore. It holds no state,
 * so it can be acquired repeatedly and concurrently.
 */
export class Lock {
  /** The lock's name. */
  readonly name: string;
  /** @internal The client, or the managed lock. */
  readonly handle: Handle;
  readonly #mode: ModeSpec | undefined;

  /** @internal */
  constructor(handle: Handle, name: string, mode?: ModeSpec) {
    this.handle = handle;
    this.name = name;
    this.#mode = mode;
  }

  /** Waits for the lock and acquires it. See `client.acquire`. */
  async acquire(options?: LockOptions): Promise<Lease> {
    const message = this.acquisition(this.encode(requireOptions(options, LOCK_KEYS)));
    return new Lease(this.name, await acquire(this.handle, message, this.name, options?.signal));
  }

  /** Acquires the lock if it is free, and otherwise returns null. See `client.tryAcquire`. */
  async tryAcquire(options?: TryOptions): Promise<Lease | null> {
    const lease = await this.#tryAcquire(options);
    return lease && forbidUsing(lease);
  }

  /** Runs `callback` under the lock. See `client.withLock`. */
  withLock<T>(callback: LockCallback<T>): Promise<T>;
  withLock<T>(options: LockOptions | undefined, callback: LockCallback<T>): Promise<T>;
  async withLock<T>(...args: ScopeArguments<LockOptions, Lease, T>): Promise<T> {
    const [options, callback] = splitArguments(args);
    return runWithLease(await this.acquire(options), options, callback);
  }

  /** Runs `callback` under the lock if it is free. See `client.tryWithLock`. */
  tryWithLock<T>(callback: LockCallback<T>): Promise<TryResult<T>>;
  tryWithLock<T>(options: TryOptions | undefined, callback: LockCallback<T>): Promise<TryResult<T>>;
  async tryWithLock<T>(...args: ScopeArguments<TryOptions, Lease, T>): Promise<TryResult<T>> {
    const [options, callback] = splitArguments(args);
    const lease = await this.#tryAcquire(options);
    return lease === null
      ? { acquired: false }
      : { acquired: true, value: await runWithLease(lease, options, callback) };
  }

  /** @internal */
  encode(options: LockOptions): protocol.LockSpec {
    return encodeLock(this.name, options, this.#mode);
  }

  /** @internal */
  [INSPECT](): string {
    return `<Lock ${JSON.stringify(this.name)}>`;
  }

  /** @internal */
  protected acquisition(lock: protocol.LockSpec, tryOnly?: true): protocol.Acquisition {
    return protocol.acquireLock({ lock, try_only: tryOnly });
  }

  async #tryAcquire(options: TryOptions | undefined): Promise<Lease | null> {
    const lock = this.encode(requireOptions(options, TRY_KEYS));
    const message = this.acquisition(lock, true);
    const lease = await tryAcquire(this.handle, message, this.name, options?.signal);
    return lease && new Lease(this.name, lease);
  }
}
