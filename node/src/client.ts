/** The client of one store. */

import { Batcher, type BatcherOptions } from "./batcher.js";
import { Cache, type CacheOptions } from "./cache.js";
import { ClientBase, encodePage, openClient } from "./client-base.js";
import type { ClientOptions, ListOptions } from "./client-base.js";
import { CountDownLatch, type CountDownLatchOptions } from "./count-down-latch.js";
import { DoubleBarrier } from "./double-barrier.js";
import { Election } from "./election.js";
import { InvalidInputError } from "./errors.js";
import { Job, runOnce } from "./job.js";
import type { JobCallback, JobOptions, RunOnceOptions, Tick } from "./job.js";
import { Lease } from "./lease.js";
import { Lock, type LockCallback } from "./lock.js";
import { ROOT, acquire, call, callSync } from "./messages.js";
import { acquireAll, tryAcquireEach } from "./multi-lock.js";
import type { LockLike, MultiLease, MultiLockCallback } from "./multi-lock.js";
import { ABORT_KEYS } from "./options.js";
import type { AbortOptions, Duration, LockOptions, TryOptions } from "./options.js";
import { type Owner, decodeOwner } from "./owner.js";
import { INSPECT, environmentUrl } from "./platform.js";
import * as protocol from "./protocol.js";
import { RateLimiter, type RateLimiterOptions } from "./rate-limiter.js";
import type { DeadlockStats, JobRun, LockInfo } from "./records.js";
import { Service } from "./registry.js";
import { RwLock } from "./rwlock.js";
import { Saga, type SagaOptions, type SagaStep } from "./saga.js";
import { forbidUsing, runWithLease, splitArguments } from "./scope.js";
import type { ScopeArguments, TryResult } from "./scope.js";
import { Semaphore } from "./semaphore.js";
import { requireOptions, requireString, typeError } from "./validate.js";

/**
 * Creates a client of the store at `url`, such as `redis://host`, `postgres://user@host/db`,
 * `sqlite:///path`, `memory://name` (shared within the process) or `memory://` (private).
 *
 * Without arguments it uses `LEASEHOLD_URL`, or else the SQLite file `~/.local/state/leasehold/locks.db`,
 * which only excludes this user's processes on this host. `connect(undefined)` throws `TypeError`, so
 * that an unset variable cannot select that file.
 *
 *     await using client = connect("redis://localhost");
 *
 * The client connects on first use; call `ping()` to check the store. Throws `InvalidInputError` for
 * an invalid URL, and `UnsupportedError` for a store that this version lacks.
 */
export function connect(...args: [] | [url: string, options?: ClientOptions | undefined]): Client {
  const [url, options] = args.length === 0 ? [defaultUrl()] : args;
  if (typeof url !== "string") {
    throw typeError("the store URL", url, "a string, or no argument for the default store");
  }
  const createSpec = (client: protocol.ClientSpec): protocol.Spec =>
    protocol.connect({ url: requireString("the store URL", url), client });
  return new Client(openClient(ROOT, options, createSpec));
}

/**
 * Returns the URL that `connect()` uses, so that it can be combined with options. Throws
 * `InvalidInputError` if `LEASEHOLD_URL` is empty.
 */
export function defaultUrl(): string {
  const url = environmentUrl();
  if (url === "") {
    throw new InvalidInputError(
      "LEASEHOLD_URL is empty: set it to a store URL, or unset it to lock on this host only",
    );
  }
  return url ?? callSync(ROOT, protocol.defaultUrl({ ignore_environment: true }));
}

/** A connection to one store, from `connect`. Share it within a thread; each worker needs its own. */
export class Client extends ClientBase {
  /** The store's URL without credentials, or null for a `TestStore`. */
  get url(): string | null {
    return callSync(this.handle, protocol.clientUrl());
  }

  /**
   * Waits for a lock and acquires it. `name` is any Unicode text of 1 to 1,024 bytes in UTF-8.
   *
   *     await using lease = await client.acquire("invoice:42", { wait: "5s" });
   *
   * Rejects with `LockTimeoutError` if the wait expires, the reason of `signal` if that aborts,
   * `InvalidInputError`, or any store error. An abandoned promise, as in `Promise.race`, still acquires
   * the lock and holds it until the process ends, so abort a `signal` instead.
   */
  acquire(name: string, options?: LockOptions): Promise<Lease> {
    return this.lock(name).acquire(options);
  }

  /**
   * Acquires a lock if it is free, and returns null if it is busy. Release the lease in `finally`.
   * `await using` throws a `TypeError` for this result, because it would run its block for null too.
   */
  tryAcquire(name: string, options?: TryOptions): Promise<Lease | null> {
    return this.lock(name).tryAcquire(options);
  }

  /**
   * Acquires a lock, runs `callback`, releases the lock, and returns the callback's result.
   *
   *     await client.withLock("invoice:42", { wait: "5s" }, ({ signal }) => fetch(url, { signal }));
   *
   * Rejects like `acquire`, or with the callback's error. If the callback succeeds but the lease was
   * lost, rejects with `LockLostError`. Use `lease.signal` to stop the callback's work on a loss.
   */
  withLock<T>(name: string, callback: LockCallback<T>): Promise<T>;
  withLock<T>(
    name: string,
    options: LockOptions | undefined,
    callback: LockCallback<T>,
  ): Promise<T>;
  withLock<T>(name: string, ...args: ScopeArguments<LockOptions, Lease, T>): Promise<T> {
    return this.lock(name).withLock(...(args as [LockOptions, LockCallback<T>]));
  }

  /**
   * Runs `callback` under a lock if the lock is free, and skips it otherwise. Rejects like `withLock`.
   *
   *     const { acquired, value } = await client.tryWithLock("cleanup", () => cleanUp());
   */
  tryWithLock<T>(name: string, callback: LockCallback<T>): Promise<TryResult<T>>;
  tryWithLock<T>(
    name: string,
    options: TryOptions | undefined,
    callback: LockCallback<T>,
  ): Promise<TryResult<T>>;
  tryWithLock<T>(
    name: string,
    ...args: ScopeArguments<TryOptions, Lease, T>
  ): Promise<TryResult<T>> {
    return this.lock(name).tryWithLock(...(args as [TryOptions, LockCallback<T>]));
  }

  /**
   * Takes over a lease from the ticket of `lease.detach()`. The new lease has the same fencing token,
   * mode and ttl, and is renewed automatically. Of several calls with one ticket, at most one succeeds.
   *
   * Rejects with `LockLostError` if the ticket was used or has expired, `InvalidInputError` if it was
   * altered, or any store error.
   */
  async resume(ticket: string, options?: AbortOptions): Promise<Lease> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const message = protocol.resume({ ticket: requireString("the ticket", ticket) });
    const lease = await acquire(this.handle, message, undefined, signal);
    return new Lease(lease.name(), lease);
  }

  /** Resumes a ticket, runs `callback`, and releases the lock. See `resume` and `withLock`. */
  withResumed<T>(ticket: string, callback: LockCallback<T>): Promise<T>;
  withResumed<T>(
    ticket: string,
    options: AbortOptions | undefined,
    callback: LockCallback<T>,
  ): Promise<T>;
  async withResumed<T>(
    ticket: string,
    ...args: ScopeArguments<AbortOptions, Lease, T>
  ): Promise<T> {
    const [options, callback] = splitArguments(args);
    return runWithLease(await this.resume(ticket, options), options, callback);
  }

  /**
   * Acquires up to 1,000 different locks, all or none. Busy locks are awaited in name order, so two of
   * these calls never deadlock. `wait` limits the whole call, and the other options apply to each lock.
   * Rejects like `acquire`.
   */
  acquireAll(locks: Iterable<LockLike>, options?: LockOptions): Promise<MultiLease> {
    return acquireAll(this.handle, locks, options, false) as Promise<MultiLease>;
  }

  /** Acquires multiple locks if all are free, and otherwise returns null. */
  async tryAcquireAll(locks: Iterable<LockLike>, options?: TryOptions): Promise<MultiLease | null> {
    const leases = await acquireAll(this.handle, locks, options, true);
    return leases && forbidUsing(leases);
  }

  /**
   * Tries multiple locks independently, in one request. Like `Promise.allSettled`, it returns one
   * result for each: a lease, null if the lock is busy, or an error.
   */
  tryAcquireEach(
    locks: Iterable<LockLike>,
    options?: TryOptions,
  ): Promise<PromiseSettledResult<Lease | null>[]> {
    return tryAcquireEach(this.handle, locks, options);
  }

  /** Runs `callback` under multiple locks. See `acquireAll` and `withLock`. */
  withLocks<T>(locks: Iterable<LockLike>, callback: MultiLockCallback<T>): Promise<T>;
  withLocks<T>(
    locks: Iterable<LockLike>,
    options: LockOptions | undefined,
    callback: MultiLockCallback<T>,
  ): Promise<T>;
  async withLocks<T>(
    locks: Iterable<LockLike>,
    ...args: ScopeArguments<LockOptions, MultiLease, T>
  ): Promise<T> {
    const [options, callback] = splitArguments(args);
    return runWithLease(await this.acquireAll(locks, options), options, callback);
  }

  /** Returns a handle on an exclusive lock, without contacting the store. */
  lock(name: string): Lock {
    return new Lock(this.handle, name);
  }

  /** Returns a handle on a read-write lock. */
  rwlock(name: string): RwLock {
    return new RwLock(this.handle, name);
  }

  /** Returns a handle on a semaphore with `capacity` permits. */
  semaphore(name: string, capacity: number): Semaphore {
    return new Semaphore(this.handle, name, capacity);
  }

  /** Returns a handle on a leader election. */
  election(name: string): Election {
    return new Election(this.handle, name);
  }

  /** Returns a handle on a latch that opens after it has been counted down by `count`. */
  countDownLatch(name: string, count: number, options?: CountDownLatchOptions): CountDownLatch {
    return new CountDownLatch(this.handle, name, count, options);
  }

  /** Returns a handle on a double barrier for 1 to 100 `parties`. */
  doubleBarrier(name: string, parties: number): DoubleBarrier {
    return new DoubleBarrier(this.handle, name, parties);
  }

  /** Returns a handle on a rate limiter that admits `limit` permits per `window`. */
  rateLimiter(
    name: string,
    limit: number,
    window: Duration,
    options?: RateLimiterOptions,
  ): RateLimiter {
    return new RateLimiter(this.handle, name, limit, window, options);
  }

  /**
   * Starts a job, which runs until it is stopped or the client is closed. Each tick starts on at most
   * one process, and runs do not overlap unless one continues after `tick.signal` has aborted.
   *
   *     const job = client.scheduled("report", { cron: "0 2 * * *" }, (tick) => report(tick));
   *
   * A failed run is recorded, causes a process warning, and is not repeated. Throws
   * `InvalidInputError` for an invalid schedule.
   */
  scheduled(name: string, options: JobOptions, callback: JobCallback): Job {
    return new Job(this.handle, name, options, callback);
  }

  /**
   * Runs `callback`, unless the job is running or has started in the current `period`, which is
   * counted from the Unix epoch. Use it inside a scheduler that fires on every host, and read
   * `acquired` to see whether it ran. Rejects like `withLock`. A failed run uses up its period.
   */
  runOnce<T>(name: string, period: Duration, callback: JobCallback<T>): Promise<TryResult<T>>;
  runOnce<T>(
    name: string,
    period: Duration,
    options: RunOnceOptions | undefined,
    callback: JobCallback<T>,
  ): Promise<TryResult<T>>;
  async runOnce<T>(
    name: string,
    period: Duration,
    ...args: ScopeArguments<RunOnceOptions, Tick, T>
  ): Promise<TryResult<T>> {
    return runOnce(this.handle, name, period, ...splitArguments(args));
  }

  /** Returns the most recent run of a job, or null if it has not run. */
  async lastRun(name: string, options?: AbortOptions): Promise<JobRun | null> {
    const request = protocol.jobLastRun({ name: requireString("the job name", name) });
    return call(this.handle, request, name, requireOptions(options, ABORT_KEYS).signal);
  }

  /** Returns a handle on a shared cache of values of type `T`. */
  cache<T = unknown>(name: string, options: CacheOptions<T>): Cache<T> {
    return new Cache(this.handle, name, options);
  }

  /** Defines a saga whose input has the type `I`. Inspecting sagas requires no steps. */
  saga<I = unknown>(name: string, steps: readonly SagaStep<I>[], options?: SagaOptions): Saga<I> {
    return new Saga(this.handle, name, steps, options);
  }

  /** Returns a handle on a service in the registry. */
  service(name: string): Service {
    return new Service(this.handle, name);
  }

  /** Creates a batcher, which sends the acquires of concurrent callers as one request. */
  batcher(options?: BatcherOptions): Batcher {
    return new Batcher(this.handle, options);
  }

  /** Returns the counters of this client's deadlock detection. */
  deadlockStats(): DeadlockStats {
    return callSync(this.handle, protocol.getDeadlockStats());
  }

  /** Creates a unique owner for the locks of one unit of work. */
  newOwner(): Owner {
    return decodeOwner(callSync(this.handle, protocol.newOwner()));
  }

  /** Checks that the store responds, and otherwise rejects with the store's error. */
  ping(): Promise<void> {
    return call(this.handle, protocol.ping());
  }

  /** Returns a page of the locks that start with `prefix` and have holders or waiters, by name. */
  async list(prefix = "", options?: ListOptions): Promise<readonly LockInfo[]> {
    return call(this.handle, protocol.listLocks(encodePage(prefix, options)));
  }

  /** @internal */
  [INSPECT](): string {
    return `<Client of ${this.url ?? "a test store"}>`;
  }
}
