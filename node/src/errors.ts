/** One error class for each of the library's error codes. */

import type { Failure } from "./native.js";
import type { LostReason } from "./records.js";

/** The base class of all leasehold errors. */
export class LockError extends Error {
  /** A stable code that is the same in every language. */
  readonly code: string = "LOCK_ERROR";
  /** Whether the same call may succeed later. */
  readonly retryable: boolean = false;
  /** Why the lease was lost, if the error reports a loss. */
  readonly reason: LostReason | undefined;
  /** The lock's name, if the error concerns a lock. A URL that may have credentials is left out. */
  readonly lock: string | undefined;

  constructor(message: string, options: LockErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.reason = options.reason;
    this.lock = printableName(options.lock);
  }
}

/** The optional fields of an error. */
export interface LockErrorOptions {
  readonly cause?: unknown;
  readonly reason?: LostReason | undefined;
  readonly lock?: string | undefined;
  readonly cycle?: readonly string[];
}

/** A name, option, URL or ticket is invalid. */
export class InvalidInputError extends LockError {
  override readonly code = "INVALID_INPUT";
}

/** The store, platform or build does not support the operation. */
export class UnsupportedError extends LockError {
  override readonly code = "UNSUPPORTED";
}

/** The `wait` expired. */
export class LockTimeoutError extends LockError {
  override readonly code = "LOCK_TIMEOUT";
  override readonly retryable = true;
}

/** The lock already has `maxQueue` waiters. Shed load, or retry later. */
export class QueueFullError extends LockError {
  override readonly code = "QUEUE_FULL";
  override readonly retryable = true;
}

/** The call was cancelled. A call whose `signal` aborts rejects with the signal's reason instead. */
export class CancelledError extends LockError {
  override readonly code = "CANCELLED";
  override readonly retryable = true;
}

/** Waiting would deadlock. Release your other locks before you retry. */
export class DeadlockError extends LockError {
  override readonly code = "DEADLOCK";
  /** One line for each wait in the cycle, starting with the caller's. */
  readonly cycle: readonly string[];

  constructor(message: string, options: LockErrorOptions = {}) {
    super(message, options);
    this.cycle = options.cycle ?? [];
  }
}

/** The lease ended before its release. Stop the work that it protected. */
export class LockLostError extends LockError {
  override readonly code: string = "LOCK_LOST";
}

/** The store did not respond in time. */
export class StoreUnavailableError extends LockError {
  override readonly code = "STORE_UNAVAILABLE";
  override readonly retryable = true;
}

/** The store rejected the request, or is misconfigured or corrupt. */
export class StoreFailedError extends LockError {
  override readonly code = "STORE_FAILED";
}

/** The lease or call was inherited through `fork`, and belongs to the parent process. */
export class ForkedError extends LockLostError {
  override readonly code = "FORKED";
}

/** The store no longer has the state of a latch, barrier or election, so its outcome is unknown. */
export class StateLostError extends LockError {
  override readonly code = "STATE_LOST";
}

/** A cache's loader failed in another call of this client, whose load the caller had joined. */
export class LoadFailedError extends LockError {
  override readonly code = "LOAD_FAILED";
}

/** The client was closed. */
export class ShutDownError extends LockError {
  override readonly code = "SHUT_DOWN";
}

/** A bug in leasehold. Please report it with the message. */
export class InternalError extends LockError {
  override readonly code = "INTERNAL";
}

type ErrorClass = new (message: string, options?: LockErrorOptions) => LockError;

export const BY_CODE: Readonly<Record<string, ErrorClass>> = {
  INVALID_INPUT: InvalidInputError,
  UNSUPPORTED: UnsupportedError,
  LOCK_TIMEOUT: LockTimeoutError,
  QUEUE_FULL: QueueFullError,
  CANCELLED: CancelledError,
  DEADLOCK: DeadlockError,
  LOCK_LOST: LockLostError,
  STORE_UNAVAILABLE: StoreUnavailableError,
  STORE_FAILED: StoreFailedError,
  STATE_LOST: StateLostError,
  LOAD_FAILED: LoadFailedError,
  FORKED: ForkedError,
  SHUT_DOWN: ShutDownError,
  INTERNAL: InternalError,
};

// As in the built-in errors, the name is on the prototype, so that stack traces start with it.
for (const errorClass of [LockError, ...Object.values(BY_CODE)]) {
  const name = { value: errorClass.name, configurable: true };
  Object.defineProperty(errorClass.prototype, "name", name);
}

/** Creates the error for a failure, with its causes chained. */
export function fromFailure(failure: Failure, lock?: string): LockError {
  const { code, message, reason, cycle, causes } = failure;
  const cause = causes.reduceRight<Error | undefined>(
    (inner, line) => new Error(line, inner && { cause: inner }),
    undefined,
  );
  const errorClass = BY_CODE[code] ?? InternalError;
  return new errorClass(message, { cause, reason: reason ?? undefined, lock, cycle });
}

/** Decodes an error that the native module threw. Other errors are returned unchanged. */
export function fromNativeError(error: unknown, lock?: string): unknown {
  const { message } = Object(error) as { message?: string };
  return message?.startsWith("{") ? fromFailure(JSON.parse(message), lock) : error;
}

/** Sets the lock's name on an error that was part of a response. */
export function withLockName(error: LockError, lock: string): LockError {
  return Object.assign(error, { lock: printableName(lock) });
}

/** Node prints an error's properties, and a URL that was passed as a name may have credentials. */
function printableName(lock: string | undefined): string | undefined {
  return lock === undefined || /:\/\/.*[:@=]/s.test(lock) ? undefined : lock;
}
