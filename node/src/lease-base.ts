/** The behaviour that single leases and multi-leases share. */

import { addLossListener, awaitDone, removeLossListener, table } from "./dispatcher.js";
import { type LockError, LockLostError, fromNativeError, withLockName } from "./errors.js";
import type { LeaseHandle } from "./lease-handle.js";
import { call, callSync } from "./messages.js";
import type { Operation } from "./native.js";
import type { Duration } from "./options.js";
import { bindContext } from "./platform.js";
import * as protocol from "./protocol.js";
import type { LostReason, ReleaseStatus } from "./records.js";
import { encodeTtl, requireCallback } from "./validate.js";

/** The base class of `Lease` and `MultiLease`. */
export abstract class LeaseBase implements AsyncDisposable {
  /** The lock's name. For a multi-lease, the names separated by commas. */
  readonly name: string;
  /** @internal */
  readonly native: LeaseHandle;
  /** The multi-lease that this lease is part of. It is unreachable only when all its parts are. */
  readonly #parent: LeaseBase | undefined;
  #controller: AbortController | undefined;
  #listenerId: number | undefined;
  #ended = false;
  /** Whether `check` has thrown the loss, which disposal then need not report again. */
  #lossWasThrown = false;

  /** @internal */
  constructor(name: string, native: LeaseHandle, parent?: LeaseBase) {
    this.name = name;
    this.native = native;
    this.#parent = parent;
  }

  /**
   * Whether the lease is still valid. Each read compares the deadline with the clock, so the result
   * is correct even after the process was paused. Once false, it stays false.
   */
  get isHeld(): boolean {
    return table.isHeld(this.native.id);
  }

  /** The milliseconds for which the lease stays valid without a renewal, or 0 if it has ended. */
  get remaining(): number {
    return table.remainingSeconds(this.native.id) * 1000;
  }

  /** Why the lease was lost, if it was. */
  get lostReason(): LostReason | undefined {
    return table.lostReason(this.native.id) ?? undefined;
  }

  /**
   * A signal that aborts with a `LockLostError` if the lease is lost. A release does not abort it.
   * It does not keep the process alive.
   */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (!this.#ended) {
        // The listener keeps the lease reachable, even if only code that awaits the loss uses it.
        this.#listenerId = addLossListener(this.native.id, () => this.#abortIfLost());
      }
    }
    // The notification may still be waiting for the event loop.
    this.#abortIfLost();
    return this.#controller.signal;
  }

  /**
   * Calls `callback` once if the lease is lost. If it is lost already, the call happens in a
   * microtask. The callback does not keep the process alive.
   *
   * @param callback - Receives the reason for the loss.
   * @example
   * ```js
   * await client.withLock("import", (lease) => lease.onLost((reason) => console.log(reason)));
   * ```
   */
  onLost(callback: (reason: LostReason) => void): void {
    requireCallback(callback);
    const { signal } = this;
    const listener = bindContext(() => callback(this.lostReason ?? "expired"));
    if (signal.aborted) {
      queueMicrotask(listener);
    } else {
      signal.addEventListener("abort", listener, { once: true });
    }
  }

  /**
   * Checks that the lease is held, without contacting the store, and returns true.
   *
   * @param minRemaining - The validity that the lease must have left, in milliseconds.
   * @throws `LockLostError` if the lease has ended, or has less time left.
   * @example
   * ```js
   * await client.withLock("report", { ttl: "5m" }, (lease) => {
   *   lease.check("5s"); // before a step that takes up to 5 s
   * });
   * ```
   */
  check(minRemaining: Duration = 0): true {
    const min_remaining = encodeTtl("minRemaining", minRemaining);
    try {
      callSync(this.native.handle(), protocol.check({ min_remaining }), this.name);
      return true;
    } catch (error) {
      this.#lossWasThrown = this.lostReason !== undefined;
      throw error;
    }
  }

  /**
   * Renews the lease now, even a non-renewing one. It never shortens the current deadline.
   *
   * @param ttl - The new validity in milliseconds, which later renewals also use. It is counted
   *   from now, and is not added to the remaining time.
   * @throws `LockLostError` if the lease has ended.
   * @throws `StoreUnavailableError` if the store does not respond. The deadline is then unchanged.
   * @example
   * ```js
   * await client.withLock("report", { renew: false }, (lease) => lease.extend("10m"));
   * ```
   */
  async extend(ttl: Duration): Promise<void> {
    await call(this.native.handle(), protocol.extend({ ttl: encodeTtl("ttl", ttl) }), this.name);
  }

  /**
   * Restarts the `maxHold` timer.
   *
   * @example
   * ```js
   * await client.withLock("import", { maxHold: "1m" }, (lease) => {
   *   for (const page of [1, 2, 3]) lease.touch(); // each page has a minute
   * });
   * ```
   */
  touch(): void {
    callSync(this.native.handle(), protocol.touch(), this.name);
  }

  /**
   * Makes the release free the lock immediately despite `minHold`, for example after a failure.
   *
   * @example
   * ```js
   * await client.withLock("nightly", { minHold: "20s" }, (lease) => lease.cancelMinHold());
   * assert.equal(await client.isLocked("nightly"), false);
   * ```
   */
  cancelMinHold(): void {
    callSync(this.native.handle(), protocol.cancelMinHold(), this.name);
  }

  /**
   * Releases the lease. Repeating the call is safe, and never affects a later holder.
   *
   * @returns The outcome, which is `"lost"` if the lease had been lost. If the store does not
   *   respond within a second, it is `"pending"`, and the release continues in the background.
   * @example
   * ```js
   * const lease = await client.acquire("report");
   * assert.equal(await lease.release(), "released");
   * ```
   */
  async release(): Promise<ReleaseStatus> {
    const { operation, pending } = this.startRelease();
    if (pending !== undefined) {
      await pending;
    }
    return this.takeStatus(operation);
  }

  /**
   * Releases the lease at the end of an `await using` block.
   *
   * @throws `LockLostError` if the lease was lost, unless `check()` or `release()` has reported that.
   * If the block also throws, JavaScript combines both in a `SuppressedError`, whose `suppressed` is
   * the block's error. `withLock` rejects with the block's error alone.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    const isReported = this.#ended || this.#lossWasThrown;
    if ((await this.release()) === "lost" && !isReported) {
      throw this.lostError();
    }
  }

  /** @internal */
  startRelease(): { operation: Operation; pending: Promise<void> | undefined } {
    const operation = table.release(this.native.id);
    // First, because a loss listener may drain the completion queue.
    const pending = awaitDone(operation);
    this.markEnded();
    return { operation, pending };
  }

  /** @internal */
  takeStatus(release: Operation): ReleaseStatus {
    try {
      return this.native.finishRelease(release);
    } catch (error) {
      throw fromNativeError(error, this.name);
    }
  }

  /** @internal Reports a loss that has not been delivered yet, and stops listening for one. */
  markEnded(): void {
    this.#abortIfLost();
    this.#ended = true;
    if (this.#listenerId !== undefined) {
      removeLossListener(this.#listenerId);
    }
    const parent = this.#parent;
    const listens = parent !== undefined && !parent.#ended && parent.#controller !== undefined;
    if (listens && !table.anyHeld(parent.native.id)) {
      parent.markEnded();
    }
  }

  /** @internal */
  lostError(): LockError {
    const error =
      callSync(this.native.handle(), protocol.lostError()) ??
      new LockLostError(`the lease of lock ${JSON.stringify(this.name)} was lost`);
    return withLockName(error, this.name);
  }

  /** @internal */
  protected describeState(): string {
    return this.isHeld ? "held" : (this.lostReason ?? "released");
  }

  #abortIfLost(): void {
    if (this.#controller?.signal.aborted === false && !this.#ended && this.lostReason) {
      this.#controller.abort(this.lostError());
    }
  }
}
