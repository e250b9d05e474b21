/** Runs callbacks under leases. */

import { forwardAbort, throwIfAborted } from "./abort.js";
import { openFrame, runInFrame } from "./enclosing.js";
import { LockLostError } from "./errors.js";
import type { LeaseBase } from "./lease-base.js";
import type { Lease } from "./lease.js";
import type { AbortOptions } from "./options.js";
import { requireCallback, requireFinished, typeError } from "./validate.js";

/** A function that runs under a lease of type `L`. */
export type Callback<L, T> = (lease: L) => T | PromiseLike<T>;

/** The arguments of a method such as `withLock`, whose options can be omitted. */
export type ScopeArguments<O, L, T> = [
  optionsOrCallback: O | Callback<L, T> | undefined,
  callback?: Callback<L, T>,
];

/** What a job, a cache's loader or a saga's step receives. */
export interface RunContext<L = Lease> {
  /** The lease under which the callback runs. It is released afterwards. */
  readonly lease: L;
  /** Aborts if the lease is lost, for example at a time limit, or if the caller aborts. */
  readonly signal: AbortSignal;
}

/** The callback's result as `value`, or null if the callback was skipped. */
export type TryResult<T> = { readonly value: T } | null;

export function splitArguments<O, L, T>(
  args: ScopeArguments<O, L, T>,
): [options: O | undefined, callback: Callback<L, T>] {
  const [first, second] = args;
  if (typeof first !== "function") {
    return [first, requireCallback(second)];
  }
  if (second !== undefined) {
    throw typeError("the argument after the callback", second, "the options before the callback");
  }
  return [undefined, requireCallback(first as Callback<L, T>)];
}

/**
 * Runs `callback` and releases `lease`. A loss is thrown only if the callback succeeded.
 *
 * It calls no other async function on success, because each promise runs the hooks of
 * `AsyncLocalStorage`.
 */
export async function runWithLease<L extends LeaseBase, T>(
  lease: L,
  options: AbortOptions | undefined,
  callback: Callback<L, T>,
): Promise<T> {
  const frame = openFrame(lease.native);
  let result: T;
  try {
    if (options?.signal?.aborted) {
      // The signal aborted just after the grant, so no work was done.
      lease.cancelMinHold();
      throwIfAborted(options.signal);
    }
    result = requireFinished(await runInFrame(frame, () => callback(lease)));
  } catch (error) {
    frame.lease = undefined;
    await lease.release().catch(() => undefined);
    // Node's own functions wrap the reason of the lease's signal in an `AbortError`.
    const { name, cause } = Object(error) as Partial<Error>;
    throw name === "AbortError" && cause instanceof LockLostError ? cause : error;
  }
  frame.lease = undefined;
  const { operation, pending } = lease.startRelease();
  await pending;
  if (lease.takeStatus(operation) === "lost") {
    throw lease.lostError();
  }
  return result;
}

/** Runs `callback` with a signal that follows both the lease's signal and the caller's. */
export async function runWithContext<L extends LeaseBase, T>(
  lease: L,
  signal: AbortSignal | undefined,
  callback: Callback<RunContext<L>, T>,
): Promise<T> {
  // `AbortSignal.any` rejects the signals of polyfills, and leaks with a long-lived one in Node 20.
  const controller = new AbortController();
  const links = [lease.signal, signal].map((source) => forwardAbort(source, controller));
  try {
    return await callback({ lease, signal: controller.signal });
  } finally {
    links.forEach((unlink) => unlink());
  }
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
