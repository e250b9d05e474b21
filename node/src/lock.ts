/** A handle on a named lock. */

import { throwIfAborted } from "./abort.js";
import { awaitDone, table } from "./dispatcher.js";
import { Lease } from "./lease.js";
import { forCaller, takeLease } from "./messages.js";
import type { Handle, Operation } from "./native.js";
import { LOCK_KEYS, TRY_KEYS, encodeLock } from "./options.js";
import type { LockOptions, ModeSpec, TryOptions } from "./options.js";
import { parseOptions } from "./parsed-options.js";
import { INSPECT } from "./platform.js";
import type * as protocol from "./protocol.js";
import { forbidUsing, runWithLease, splitArguments } from "./scope.js";
import type { Callback, ScopeArguments, TryResult } from "./scope.js";
import { requireOptions } from "./validate.js";

/** A function that runs under a lock. */
export type LockCallback<T> = Callback<Lease, T>;

/**
 * An exclusive lock, one side of a read-write lock, or permits of a semaphore. It holds no state,
 * so it can be acquired repeatedly and concurrently.
 *
 * @example
 * ```js
 * const report = client.lock("report");
 * await report.withLock({ ttl: "30s" }, async () => {
 *   assert.equal(await report.tryAcquire(), null);
 * });
 * ```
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

  /**
   * Waits for the lock and acquires it.
   *
   * @param options - The ttl, the wait and others. A numeric duration is in milliseconds.
   * @returns The lease, which the caller must release.
   * @throws The errors of `client.acquire`.
   */
  async acquire(options?: LockOptions): Promise<Lease> {
    const operation = this.#start(options, false);
    await awaitDone(operation, options?.signal && [options.signal]);
    return this.#take(operation, options)!;
  }

  /**
   * Acquires the lock if it is free. See `client.tryAcquire`.
   *
   * @param options - The ttl and others. A numeric duration is in milliseconds.
   * @returns The lease, or null if the lock is busy.
   */
  async tryAcquire(options?: TryOptions): Promise<Lease | null> {
    const lease = await this.#tryAcquire(options);
    return lease && forbidUsing(lease);
  }

  /** Runs `callback` under the lock, with the default options. */
  withLock<T>(callback: LockCallback<T>): Promise<T>;
  /**
   * Runs `callback` under the lock.
   *
   * @param options - The ttl, the wait and others. A numeric duration is in milliseconds.
   * @param callback - Receives the lease.
   * @returns The callback's result.
   * @throws The errors of `client.withLock`.
   */
  withLock<T>(options: LockOptions | undefined, callback: LockCallback<T>): Promise<T>;
  async withLock<T>(...args: ScopeArguments<LockOptions, Lease, T>): Promise<T> {
    const [options, callback] = splitArguments(args);
    // Not `acquire`, to save its promises: see `runWithLease`.
    const operation = this.#start(options, false);
    await awaitDone(operation, options?.signal && [options.signal]);
    return await runWithLease(this.#take(operation, options)!, options, callback);
  }

  /** Runs `callback` under the lock if it is free, with the default options. */
  tryWithLock<T>(callback: LockCallback<T>): Promise<TryResult<T>>;
  /**
   * Runs `callback` under the lock if it is free. See `client.tryWithLock`.
   *
   * @param options - The ttl and others. A numeric duration is in milliseconds.
   * @param callback - Receives the lease.
   * @returns An object with the callback's result as `value`, or null if the lock is busy.
   */
  tryWithLock<T>(options: TryOptions | undefined, callback: LockCallback<T>): Promise<TryResult<T>>;
  async tryWithLock<T>(...args: ScopeArguments<TryOptions, Lease, T>): Promise<TryResult<T>> {
    const [options, callback] = splitArguments(args);
    const lease = await this.#tryAcquire(options);
    return lease && { value: await runWithLease(lease, options, callback) };
  }

  /** @internal */
  encode(options: LockOptions): protocol.LockSpec {
    return encodeLock(this.name, options, this.#mode);
  }

  /** @internal */
  [INSPECT](): string {
    return `<Lock ${JSON.stringify(this.name)}>`;
  }

  async #tryAcquire(options: TryOptions | undefined): Promise<Lease | null> {
    const operation = this.#start(options, true);
    await awaitDone(operation, options?.signal && [options.signal]);
    return this.#take(operation, options);
  }

  #start(given: LockOptions | undefined, tryOnly: boolean): Operation {
    const { name, options, owner } = this.encode(
      requireOptions(given, tryOnly ? TRY_KEYS : LOCK_KEYS),
    );
    throwIfAborted(given?.signal);
    return table.lock(forCaller(this.handle), name, parseOptions(options, name), owner, tryOnly);
  }

  #take(operation: Operation, options: TryOptions | undefined): Lease | null {
    const lease = takeLease(operation, this.name, options?.signal);
    return lease && new Lease(this.name, lease);
  }
}

// `await client.lock(name)` would otherwise go on without the lock.
Object.defineProperty(Lock.prototype, "then", {
  value(): never {
    throw new TypeError(
      "awaiting a lock does not acquire it: call acquire() or withLock(); " +
        "to return it from an async function, wrap it in an object",
    );
  },
});
