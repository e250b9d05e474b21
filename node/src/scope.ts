/** Runs callbacks under leases. */

import { throwIfAborted } from "./abort.js";
import type { LeaseBase } from "./lease-base.js";
import type { AbortOptions } from "./options.js";
import { requireCallback } from "./validate.js";

/** A function that runs under a lease of type `L`. */
export type Callback<L, T> = (lease: L) => T | PromiseLike<T>;

/** The arguments of a method such as `withLock`, whose options can be omitted. */
export type ScopeArguments<O, L, T> = [
  optionsOrCallback: O | Callback<L, T> | undefined,
  callback?: Callback<L, T>,
];

/** The result of `tryWithLock`. */
export type TryResult<T> =
  | { readonly acquired: true; readonly value: T }
  | { readonly acquired: false; readonly value?: undefined };

export function splitArguments<O, L, T>(
  args: ScopeArguments<O, L, T>,
): [options: O | undefined, callback: Callback<L, T>] {
  const [first, second] = args;
  return typeof first === "function"
    ? [undefined, first as Callback<L, T>]
    : [first, requireCallback(second)];
}

/** Runs `callback` and releases `lease`. A loss is thrown only if the callback succeeded. */
export async function runWithLease<L extends LeaseBase, T>(
  lease: L,
  options: AbortOptions | undefined,
  callback: Callback<L, T>,
): Promise<T> {
  let result: T;
  try {
    if (options?.signal?.aborted) {
      // The signal aborted just after the grant, so no work was done.
      lease.cancelMinHold();
      throwIfAborted(options.signal);
    }
    result = await callback(lease);
  } catch (error) {
    await lease.release().catch(() => undefined);
    throw error;
  }
  if ((await lease.release()) === "lost") {
    throw lease.lostError();
  }
  return result;
}

/**
 * Makes `await using` fail for the result of a call such as `tryAcquire`.
 *
 * `await using` accepts null, so it would run its block without the lock if the lock is busy.
 * Failing when the lock is free exposes that mistake on the first run.
 */
export function forbidUsing<L extends LeaseBase>(lease: L): L {
  return Object.defineProperty(lease, Symbol.asyncDispose, {
    get() {
      throw new TypeError(
        "`await using` on the result of a try call would run its block without the lock when the " +
          "lock is busy: use tryWithLock, or check for null and call release() in `finally`",
      );
    },
  });
}
