/** The options for acquiring locks, and their encoding. */

import { type Owner, encodeOwner } from "./owner.js";
import type { LockSpec, OptionsSpec } from "./protocol.js";
import {
  encodeDuration,
  encodeTtl,
  optional,
  requireBoolean,
  requireInt32,
  requireName,
  requireString,
  requireUint32,
} from "./validate.js";

/**
 * Milliseconds, or a string with a unit such as `"500ms"`, `"30s"`, `"5m"` or `"1h 30m"`. For a ttl,
 * a hold time, a grace period, `check` and `close`, a number from 1 to 99 is rejected, because it is
 * probably meant as seconds.
 */
export type Duration = number | string;

/** What an acquire does while the store is unavailable. */
export type OnUnavailable = "wait" | "fail" | "local";

/** The options of a call that can be aborted. */
export interface AbortOptions {
  /**
   * Cancels the call, which then rejects with the signal's reason. It has no effect on a lease that
   * the caller has already received.
   */
  readonly signal?: AbortSignal | undefined;
}

/** The options of a call that waits. */
export interface WaitOptions extends AbortOptions {
  /** The longest time to wait. Zero means not to wait. Default: no limit. */
  readonly wait?: Duration | undefined;
}

/** The options for acquiring a lock without waiting. */
export interface TryOptions extends AbortOptions {
  /**
   * How long the lease lasts without a renewal, from 10 ms to 365 days. Default 30 s. A number
   * below 100 is rejected because it is probably meant as seconds: write `"50ms"` instead.
   */
  readonly ttl?: Duration | undefined;
  /** Whether the lease is renewed automatically. Default true. */
  readonly renew?: boolean | undefined;
  /** The longest time to hold the lock. `lease.touch()` restarts it. Default: no limit. */
  readonly maxHold?: Duration | undefined;
  /**
   * The shortest time for which the lock stays held, at most the ttl. An earlier release returns
   * immediately, and the store frees the lock later, even if this process has exited. Default 0.
   */
  readonly minHold?: Duration | undefined;
  /** An identity for reentrancy and deadlock detection, from `client.newOwner()`. */
  readonly owner?: Owner | undefined;
  /** Free text that is shown when the lock is inspected, at most 256 bytes. */
  readonly note?: string | undefined;
  /**
   * What happens during a store outage. `"wait"`, the default, retries until the wait expires.
   * `"fail"` rejects with `StoreUnavailableError` early. `"local"` grants a `degraded` lease, **which
   * does not exclude other processes**, and requires a single, fair, exclusive lock.
   */
  readonly onUnavailable?: OnUnavailable | undefined;
}

/** The options for acquiring a lock. */
export interface LockOptions extends TryOptions, WaitOptions {
  /** Waiters with a higher priority are served first. Default 0. */
  readonly priority?: number | undefined;
  /** In a deadlock, the wait with the lowest value fails. Default: the `priority`. */
  readonly deadlockPriority?: number | undefined;
  /** Rejects with `QueueFullError` if the lock already has this many waiters. Default 10,000. */
  readonly maxQueue?: number | undefined;
  /**
   * Whether waiters are served in arrival order across processes. Default true.
   *
   * If false, this process passes the lock among its own waiters without contacting the store, up to
   * 1,024 times or for 50 ms. Each waiter still gets its own fencing token. This requires a single
   * exclusive lock without an owner.
   */
  readonly fair?: boolean | undefined;
}

export const ABORT_KEYS = ["signal"];
export const WAIT_KEYS = ["wait", "signal"];
export const TRY_KEYS = [
  "ttl",
  "renew",
  "maxHold",
  "minHold",
  "owner",
  "note",
  "onUnavailable",
  "signal",
];
export const LOCK_KEYS = [...TRY_KEYS, "wait", "priority", "deadlockPriority", "maxQueue", "fair"];

/** Selects a read lock or permits. The default is an exclusive lock. */
export type ModeSpec = Pick<OptionsSpec, "shared" | "permits" | "capacity">;

export function encodeLock(name: string, options: LockOptions, mode?: ModeSpec): LockSpec {
  return {
    name: requireName(name),
    options: encodeOptions(options, mode),
    owner: optional(encodeOwner, "owner", options.owner),
  };
}

/** Absent options stay absent, so that a manager's configuration applies. */
function encodeOptions(options: LockOptions, mode: ModeSpec | undefined): OptionsSpec {
  return {
    shared: mode?.shared,
    permits: mode?.permits,
    capacity: mode?.capacity,
    ttl: optional(encodeTtl, "ttl", options.ttl),
    wait: optional(encodeDuration, "wait", options.wait),
    renew: optional(requireBoolean, "renew", options.renew),
    max_hold: optional(encodeTtl, "maxHold", options.maxHold),
    min_hold: optional(encodeTtl, "minHold", options.minHold),
    note: optional(requireString, "note", options.note),
    priority: optional(requireInt32, "priority", options.priority),
    deadlock_priority: optional(requireInt32, "deadlockPriority", options.deadlockPriority),
    max_queue: optional(requireUint32, "maxQueue", options.maxQueue),
    fair: optional(requireBoolean, "fair", options.fair),
    on_unavailable: optional(requireString, "onUnavailable", options.onUnavailable),
  };
}
