/** The double barrier. */

import { Lease } from "./lease.js";
import { acquire, call } from "./messages.js";
import type { Handle } from "./native.js";
import { type LockOptions, WAIT_KEYS, type WaitOptions, encodeLock } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import { type Callback, type ScopeArguments, runWithLease, splitArguments } from "./scope.js";
import {
  encodeDuration,
  optional,
  requireFinished,
  requireOptions,
  requireUint32,
} from "./validate.js";

/** The options for entering a barrier. The `ttl` and `note` are those of the member's lease. */
export type EnterOptions = Pick<LockOptions, "ttl" | "note" | "wait" | "signal">;

/** A function that runs inside a barrier. */
export type BarrierCallback<T> = Callback<BarrierGuard, T>;

const ENTER_KEYS = ["ttl", "note", ...WAIT_KEYS];

/** A reusable barrier that its parties enter together and leave together. */
export class DoubleBarrier {
  /** The barrier's name. */
  readonly name: string;
  /** The number of parties. */
  readonly parties: number;
  readonly #client: Handle;

  /** @internal */
  constructor(client: Handle, name: string, parties: number) {
    this.#client = client;
    this.name = name;
    this.parties = requireUint32("parties", parties);
  }

  /**
   * Enters the barrier, and waits until all parties have.
   *
   * @param options - The member's ttl and the longest wait, in milliseconds.
   * @returns The membership. Call its `leave()` afterwards.
   * @throws The errors of `client.acquire`, and `InvalidInputError` if the name has a different
   *   number of parties or another type.
   * @example
   * ```js
   * const member = await client.doubleBarrier("step", 1).enter({ wait: "1m" });
   * await member.leave({ wait: "1m" });
   * ```
   */
  async enter(options?: EnterOptions): Promise<BarrierGuard> {
    const { name, parties } = this;
    const lock = encodeLock(name, requireOptions(options, ENTER_KEYS));
    const message = protocol.enterBarrier({ lock, parties });
    return new BarrierGuard(name, await acquire(this.#client, message, name, options?.signal));
  }

  /** Enters the barrier, runs `callback`, and leaves, with the default options. */
  withBarrier<T>(callback: BarrierCallback<T>): Promise<T>;
  /**
   * Enters the barrier, runs `callback`, and leaves.
   *
   * @param options - The `wait` applies separately to entering and to leaving.
   * @param callback - Receives the membership. If it fails, this member leaves without waiting for
   *   the others.
   * @returns The callback's result.
   * @throws The errors of `enter` and `leave`, or the callback's error.
   * @example
   * ```js
   * const step = client.doubleBarrier("step", 2);
   * await Promise.all([1, 2].map((id) => step.withBarrier(() => console.log(id, "has entered"))));
   * ```
   */
  withBarrier<T>(options: EnterOptions | undefined, callback: BarrierCallback<T>): Promise<T>;
  async withBarrier<T>(...args: ScopeArguments<EnterOptions, BarrierGuard, T>): Promise<T> {
    const [options, callback] = splitArguments(args);
    return runWithLease(await this.enter(options), options, async (guard) => {
      const result = requireFinished(await callback(guard));
      await guard.leave({ wait: options?.wait, signal: options?.signal });
      return result;
    });
  }

  /** @internal */
  [INSPECT](): string {
    return `<DoubleBarrier ${JSON.stringify(this.name)} of ${this.parties}>`;
  }
}

/**
 * The lease of a barrier's member. `leave` waits for the other members, while `release` and
 * `await using` leave without waiting.
 */
export class BarrierGuard extends Lease {
  /**
   * Leaves the barrier, and waits until all members have. A crashed member counts as having left
   * when its lease expires.
   *
   * @param options - The longest `wait`, in milliseconds, and a signal that cancels it.
   * @throws `LockLostError` if the lease was lost.
   * @throws `LockTimeoutError` if the wait expires. This member has then left anyway, and can call
   *   `leave` again to continue waiting.
   */
  async leave(options?: WaitOptions): Promise<void> {
    const { wait, signal } = requireOptions(options, WAIT_KEYS);
    const request = protocol.leaveBarrier({ wait: optional(encodeDuration, "wait", wait) });
    try {
      await call(this.native.handle(), request, this.name, signal);
    } finally {
      if (!this.isHeld || signal?.aborted) {
        // The other members must not wait for this one.
        this.release().catch(() => undefined);
      }
    }
  }
}
