/** Estimates a lock's ttl and wait from its history. */

import { Lease } from "./lease.js";
import { Lock, type LockCallback } from "./lock.js";
import { ROOT, acquire, callSync, open } from "./messages.js";
import type { Handle } from "./native.js";
import { type Duration, LOCK_KEYS, type LockOptions } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type { TtlEstimate } from "./records.js";
import { type ScopeArguments, runWithLease, splitArguments } from "./scope.js";
import { encodeDuration, rejectSurplus, requireOptions, typeError } from "./validate.js";

/** The options of an adaptive lock, whose ttl and wait are estimated. */
export type AdaptiveLockOptions = Omit<LockOptions, "ttl" | "wait">;

const KEYS = LOCK_KEYS.filter((key) => key !== "ttl" && key !== "wait");

/**
 * A history of hold and wait times, from which a ttl and a wait are estimated. Use one for each
 * lock, or for each group of locks with similar work.
 *
 * @example
 * ```js
 * const reports = new AdaptiveTtl();
 * await reports.wrap(client.lock("report")).withLock(() => sleep(10));
 * console.log(reports.estimate().summary);
 * ```
 */
export class AdaptiveTtl {
  readonly #handle = open(ROOT, protocol.openAdaptiveTtl());

  constructor() {
    rejectSurplus("new AdaptiveTtl", arguments, 0);
  }

  /** Returns a lock that uses the current estimate, and records its hold and wait times. */
  wrap(lock: Lock): AdaptiveLock {
    if (!(lock instanceof Lock)) {
      throw typeError("lock", lock, "a Lock");
    }
    return new AdaptiveLock(lock, this.#handle);
  }

  /**
   * Records a hold time that was measured without `wrap`.
   *
   * @param duration - How long the lock was held, in milliseconds.
   */
  recordHold(duration: Duration): void {
    callSync(this.#handle, protocol.recordSample({ hold: encodeDuration("duration", duration) }));
  }

  /**
   * Records a wait time that was measured without `wrap`.
   *
   * @param duration - How long the caller waited, in milliseconds.
   */
  recordWait(duration: Duration): void {
    callSync(this.#handle, protocol.recordSample({ wait: encodeDuration("duration", duration) }));
  }

  /** Returns the current estimate. */
  estimate(): TtlEstimate {
    return callSync(this.#handle, protocol.estimate());
  }

  /** @internal */
  [INSPECT](): string {
    return `<AdaptiveTtl: ${this.estimate().summary}>`;
  }
}

/** A lock with an estimated ttl and wait, from `adaptiveTtl.wrap(lock)`. */
export class AdaptiveLock {
  /** The lock's name. */
  readonly name: string;
  readonly #lock: Lock;
  readonly #handle: Handle;

  /** @internal */
  constructor(lock: Lock, history: Handle) {
    this.name = lock.name;
    this.#lock = lock;
    this.#handle = lock.handle.join(history);
  }

  /** Acquires the lock. Rejects with `LockTimeoutError` if the estimated wait expires. */
  async acquire(options?: AdaptiveLockOptions): Promise<Lease> {
    const lock = this.#lock.encode(requireOptions(options, KEYS));
    const message = protocol.acquireAdaptive({ lock });
    return new Lease(this.name, await acquire(this.#handle, message, this.name, options?.signal));
  }

  /** Runs `callback` under the lock. See `client.withLock`. */
  withLock<T>(callback: LockCallback<T>): Promise<T>;
  withLock<T>(options: AdaptiveLockOptions | undefined, callback: LockCallback<T>): Promise<T>;
  async withLock<T>(...args: ScopeArguments<AdaptiveLockOptions, Lease, T>): Promise<T> {
    const [options, callback] = splitArguments(args);
    return runWithLease(await this.acquire(options), options, callback);
  }

  /** @internal */
  [INSPECT](): string {
    return `<AdaptiveLock ${JSON.stringify(this.name)}>`;
  }
}
