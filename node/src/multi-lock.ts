/** Acquiring multiple locks together. */

import { table } from "./dispatcher.js";
import { InvalidInputError, LockTimeoutError, withLockName } from "./errors.js";
import { LeaseBase } from "./lease-base.js";
import type { LeaseHandle } from "./lease-handle.js";
import { Lease } from "./lease.js";
import { Lock } from "./lock.js";
import { acquire, callSync, tryAcquire } from "./messages.js";
import type { Handle } from "./native.js";
import { LOCK_KEYS, type LockOptions, TRY_KEYS, type TryOptions, encodeLock } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type { Callback } from "./scope.js";
import { requireOptions, typeError } from "./validate.js";

/** One of multiple locks, with options that override the common ones. */
export interface LockSpec extends Omit<LockOptions, "signal" | "wait"> {
  /** A name, or a lock from `client.lock`, `rwlock(…).read()` or `semaphore(…).permits()`. */
  readonly lock: string | Lock;
}

/** An entry in a list of locks. */
export type LockLike = string | Lock | LockSpec;

/** A function that runs under multiple locks. */
export type MultiLockCallback<T> = Callback<MultiLease, T>;

const SPEC_KEYS = ["lock", ...LOCK_KEYS.filter((key) => key !== "signal" && key !== "wait")];

/**
 * The leases of locks that were acquired together, from `client.acquireAll` or `client.withLocks`.
 *
 * Its methods apply to all the leases. `isHeld` is true while all are held, and `signal` and `onLost`
 * report the first loss.
 *
 * @example
 * ```js
 * await client.withLocks(["account:1", "account:2"], (leases) => {
 *   for (const lease of leases) console.log(lease.name, lease.fencingToken);
 * });
 * ```
 */
export class MultiLease extends LeaseBase implements Iterable<Lease> {
  /** The individual leases, in the order in which the locks were listed. */
  readonly each: readonly Lease[];

  /** @internal */
  constructor(native: LeaseHandle) {
    super(table.name(native.id), native);
    this.each = native.parts().map((part) => new Lease(table.name(part.id), part, this));
  }

  /** The number of leases. */
  get length(): number {
    return this.each.length;
  }

  [Symbol.iterator](): Iterator<Lease> {
    return this.each[Symbol.iterator]();
  }

  /** @internal */
  override markEnded(): void {
    super.markEnded();
    this.each.forEach((lease) => lease.markEnded());
  }

  /** @internal */
  [INSPECT](): string {
    return `<MultiLease of ${JSON.stringify(this.name)}, ${this.describeState()}>`;
  }
}

/** Acquires all locks or none. Returns null if `tryOnly` is set and a lock is busy. */
export async function acquireAll(
  client: Handle,
  list: Iterable<LockLike>,
  options: LockOptions | undefined,
  tryOnly: boolean,
): Promise<MultiLease | null> {
  const common = requireOptions(options, tryOnly ? TRY_KEYS : LOCK_KEYS);
  const locks = encodeLocks(client, list, common);
  const message = protocol.acquireAll({ locks, wait: locks[0]?.options.wait, try_only: tryOnly });
  const lease = await tryAcquire(client, message, joinNames(locks), common.signal);
  return lease && new MultiLease(lease);
}

export async function tryAcquireEach(
  client: Handle,
  list: Iterable<LockLike>,
  options: TryOptions | undefined,
): Promise<PromiseSettledResult<Lease>[]> {
  const common = requireOptions(options, TRY_KEYS);
  const locks = encodeLocks(client, list, common);
  const message = protocol.tryAcquireEach({ locks });
  const native = await acquire(client, message, joinNames(locks), common.signal);
  const { each } = new MultiLease(native);
  return callSync(native.handle(), protocol.eachResults()).map(({ part, error }, index) => {
    if (part !== null) {
      return { status: "fulfilled", value: each[part]! };
    }
    // A busy lock is not "fulfilled", because callers of `Promise.allSettled` take that for success.
    const reason = error ?? new LockTimeoutError(`the lock at index ${index} of the list is busy`);
    return { status: "rejected", reason: withLockName(reason, locks[index]!.name) };
  });
}

function joinNames(locks: readonly protocol.LockSpec[]): string {
  return locks.map(({ name }) => name).join(", ");
}

function encodeLocks(
  client: Handle,
  list: Iterable<LockLike>,
  common: LockOptions,
): protocol.LockSpec[] {
  if (typeof list === "string" || typeof list?.[Symbol.iterator] !== "function") {
    throw typeError("the list of locks", list, "an iterable");
  }
  return Array.from(list, (entry) => {
    const isSpec = typeof entry === "object" && entry !== null && "lock" in entry;
    const { lock, ...own } = isSpec ? requireOptions(entry, SPEC_KEYS) : { lock: entry };
    if (typeof lock === "string") {
      return encodeLock(lock, { ...common, ...own });
    }
    if (!(lock instanceof Lock)) {
      throw typeError("one of the locks", lock, "a name or a Lock");
    }
    if (lock.handle !== client) {
      const name = JSON.stringify(lock.name);
      throw new InvalidInputError(`lock ${name} belongs to another client or to a manager`);
    }
    return lock.encode({ ...common, ...own });
  });
}
