/** The client of one store. */

import { Batcher, type BatcherOptions } from "./batcher.js";
import { Cache, type CacheOptions } from "./cache.js";
import { ClientBase, type ListOptions, encodePage } from "./client-base.js";
import { CountDownLatch, type CountDownLatchOptions } from "./count-down-latch.js";
import { table } from "./dispatcher.js";
import { DoubleBarrier } from "./double-barrier.js";
import { Election } from "./election.js";
import { Job, runOnce } from "./job.js";
import type { JobCallback, JobOptions, RunOnceOptions, Tick } from "./job.js";
import { Lease } from "./lease.js";
import { Lock, type LockCallback } from "./lock.js";
import { acquire, call, callSync } from "./messages.js";
import { acquireAll, tryAcquireEach } from "./multi-lock.js";
import type { LockLike, MultiLease, MultiLockCallback } from "./multi-lock.js";
import { ABORT_KEYS } from "./options.js";
import type { AbortOptions, Duration, LockOptions, TryOptions } from "./options.js";
import { type Owner, decodeOwner } from "./owner.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import { RateLimiter, type RateLimiterOptions } from "./rate-limiter.js";
import type { DeadlockStats, JobRun, LockInfo } from "./records.js";
import { Service } from "./registry.js";
import { RwLock } from "./rwlock.js";
import { Saga, type SagaOptions, type SagaStep } from "./saga.js";
import { forbidUsing, runWithLease, splitArguments } from "./scope.js";
import type { ScopeArguments, TryResult } from "./scope.js";
import { Semaphore } from "./semaphore.js";
import { requireOptions, requireString } from "./validate.js";

/**
 * A connection to one store, from `connect`. Share it within a thread; each worker needs its own.
 *
 * @example
 * ```js
 * await client.withLock("invoice:42", { ttl: "30s", wait: "5s" }, (lease) => {
 *   console.log("write the row with token", lease.fencingToken);
 * });
 * ```
 */
export class Client extends ClientBase {
  /** The store's URL without credentials, or null for a `TestStore`. */
  get url(): string | null {
    return callSync(this.handle, protocol.clientUrl());
  }

  /**
   * Waits for a lock and acquires it.
   *
   * An abandoned promise, as in `Promise.race`, still acquires the lock and holds it until the
   * process ends, so abort a `signal` instead.
   *
   * @param name - Any Unicode text of 1 to 1,024 bytes in UTF-8.
   * @param options - The ttl, the wait and others. A numeric duration is in milliseconds.
   * @returns The lease, which the caller must release, for example with `await using`.
   * @throws `LockTimeoutError` if the wait expires.
   * @throws `InvalidInputError` if the name or an option is invalid.
   * @throws `StoreUnavailableError` if the store does not respond in time.
   * @throws The reason of `options.signal` if that aborts.
   * @example
   * ```js
   * const lease = await client.acquire("invoice:42", { wait: "5s" });
   * try {
   *   console.log(lease.fencingToken);
   * } finally {
   *   await lease.release();
   * }
   * ```
   */
  acquire(name: string, options?: LockOptions): Promise<Lease> {
    return this.lock(name).acquire(options);
  }

  /**
   * Acquires a lock if it is free.
   *
   * @param name - The lock's name.
   * @param options - The ttl and others. A numeric duration is in milliseconds.
   * @returns The lease, or null if the lock is busy. Release it in `finally`. `await using` throws
   *   a `TypeError` for it, because it would run its block for null too.
   * @throws The errors of `acquire`, except for a timeout.
   * @example
   * ```js
   * const lease = await client.tryAcquire("cleanup");
   * if (lease) {
   *   try {
   *     console.log("cleaning up");
   *   } finally {
   *     await lease.release();
   *   }
   * }
   * ```
   */
  tryAcquire(name: string, options?: TryOptions): Promise<Lease | null> {
    return this.lock(name).tryAcquire(options);
  }

  /** Acquires a lock, runs `callback`, and releases the lock, with the default options. */
  withLock<T>(name: string, callback: LockCallback<T>): Promise<T>;
  /**
   * Acquires a lock, runs `callback`, and releases the lock.
   *
   * @param name - The lock's name.
   * @param options - The ttl, the wait and others. A numeric duration is in milliseconds.
   * @param callback - Receives the lease. Pass on `lease.signal` to stop its work on a loss.
   * @returns The callback's result.
   * @throws The errors of `acquire`, or the callback's error.
   * @throws `LockLostError` if the callback succeeded but the lease was lost.
   * @throws `TypeError` if the callback is or returns a generator, or returns an array of promises,
   *   because that work would run after the release.
   * @example
   * ```js
   * const total = await client.withLock("invoice:42", { wait: "5s" }, async ({ signal }) => {
   *   await sleep(10, null, { signal });
   *   return 30;
   * });
   * assert.equal(total, 30);
   * ```
   */
  withLock<T>(
    name: string,
    options: LockOptions | undefined,
    callback: LockCallback<T>,
  ): Promise<T>;
  withLock<T>(name: string, ...args: ScopeArguments<LockOptions, Lease, T>): Promise<T> {
    return this.lock(name).withLock(...(args as [LockOptions, LockCallback<T>]));
  }

  /**
   * Runs `callback` under a lock if the lock is free, and skips it otherwise, with the default
   * options.
   */
  tryWithLock<T>(name: string, callback: LockCallback<T>): Promise<TryResult<T>>;
  /**
   * Runs `callback` under a lock if the lock is free, and skips it otherwise.
   *
   * @param name - The lock's name.
   * @param options - The ttl and others. A numeric duration is in milliseconds.
   * @param callback - Receives the lease.
   * @returns An object with the callback's result as `value`, or null if the lock is busy.
   * @throws The errors of `withLock`, except for a timeout.
   * @example
   * ```js
   * const result = await client.tryWithLock("cleanup", () => "done");
   * console.log(result ? result.value : "skipped");
   * ```
   */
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
   * Takes over a lease that a process in any language has detached.
   *
   * @param ticket - The result of `lease.detach()`. Of several calls with one ticket, at most one
   *   succeeds.
   * @param options - A signal that cancels the call.
   * @returns A lease with the same fencing token, mode and ttl, which is renewed automatically.
   * @throws `LockLostError` if the ticket was used or has expired.
   * @throws `InvalidInputError` if the ticket was altered.
   * @example
   * ```js
   * const ticket = await (await client.acquire("export:7")).detach();
   * const lease = await client.resume(ticket);
   * await lease.release();
   * ```
   */
  async resume(ticket: string, options?: AbortOptions): Promise<Lease> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const message = protocol.resume({ ticket: requireString("the ticket", ticket) });
    const lease = await acquire(this.handle, message, undefined, signal);
    return new Lease(table.name(lease.id), lease);
  }

  /** Resumes a ticket, runs `callback`, and releases the lock, with the default options. */
  withResumed<T>(ticket: string, callback: LockCallback<T>): Promise<T>;
  /**
   * Resumes a ticket, runs `callback`, and releases the lock.
   *
   * @param ticket - The result of `lease.detach()`.
   * @param options - A signal that cancels the call.
   * @param callback - Receives the lease.
   * @returns The callback's result.
   * @throws The errors of `resume` and `withLock`.
   * @example
   * ```js
   * const ticket = await (await client.acquire("export:7")).detach();
   * await client.withResumed(ticket, (lease) => console.log(lease.fencingToken));
   * ```
   */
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
   * Acquires multiple locks, all or none. Busy locks are awaited in name order, so two of these
   * calls never deadlock.
   *
   * @param locks - Up to 1,000 different names or locks, optionally with their own options.
   * @param options - `wait` limits the whole call, and the other options apply to each lock.
   * @returns The leases, which the caller must release.
   * @throws The errors of `acquire`. No lock is held then.
   * @example
   * ```js
   * const leases = await client.acquireAll(["account:1", "account:2"], { wait: "5s" });
   * await leases.release();
   * ```
   */
  acquireAll(locks: Iterable<LockLike>, options?: LockOptions): Promise<MultiLease> {
    return acquireAll(this.handle, locks, options, false) as Promise<MultiLease>;
  }

  /**
   * Acquires multiple locks if all are free.
   *
   * @param locks - Up to 1,000 different names or locks.
   * @param options - The options for each lock.
   * @returns The leases, or null if a lock is busy.
   * @throws The errors of `tryAcquire`.
   * @example
   * ```js
   * const leases = await client.tryAcquireAll(["account:1", "account:2"]);
   * await leases?.release();
   * ```
   */
  async tryAcquireAll(locks: Iterable<LockLike>, options?: TryOptions): Promise<MultiLease | null> {
    const leases = await acquireAll(this.handle, locks, options, true);
    return leases && forbidUsing(leases);
  }

  /**
   * Tries multiple locks independently, in one request.
   *
   * @param locks - Up to 1,000 different names or locks.
   * @param options - The options for each lock.
   * @returns One result for each lock, as from `Promise.allSettled`. It is fulfilled with a lease,
   *   or rejected, with `LockTimeoutError` if the lock is busy.
   * @throws An error that affects all locks, such as `InvalidInputError` for a duplicate name.
   * @example
   * ```js
   * for (const result of await client.tryAcquireEach(["row:1", "row:2"])) {
   *   if (result.status === "fulfilled") await result.value.release();
   * }
   * ```
   */
  tryAcquireEach(
    locks: Iterable<LockLike>,
    options?: TryOptions,
  ): Promise<PromiseSettledResult<Lease>[]> {
    return tryAcquireEach(this.handle, locks, options);
  }

  /**
   * Runs `callback` under multiple locks, which are acquired as by `acquireAll`, with the default
   * options.
   */
  withLocks<T>(locks: Iterable<LockLike>, callback: MultiLockCallback<T>): Promise<T>;
  /**
   * Runs `callback` under multiple locks, which are acquired as by `acquireAll`.
   *
   * @param locks - Up to 1,000 different names or locks.
   * @param options - `wait` limits the whole call, and the other options apply to each lock.
   * @param callback - Receives the leases, in the order of `locks`.
   * @returns The callback's result.
   * @throws The errors of `withLock`.
   * @example
   * ```js
   * await client.withLocks(["account:1", "account:2"], ([source, target]) => {
   *   console.log(source.fencingToken, target.fencingToken);
   * });
   * ```
   */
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

  /**
   * Returns a handle on an exclusive lock. It acquires nothing, and does not contact the store.
   *
   * @param name - The lock's name. Options belong to the handle's methods.
   * @example
   * ```js
   * const report = client.lock("report");
   * await report.withLock({ wait: "5s" }, () => console.log("held"));
   * ```
   */
  lock(name: string): Lock {
    return new Lock(this.handle, name);
  }

  /**
   * Returns a handle on a read-write lock.
   *
   * @param name - The lock's name.
   * @example
   * ```js
   * await client.rwlock("prices").read().withLock(() => console.log("reading"));
   * ```
   */
  rwlock(name: string): RwLock {
    return new RwLock(this.handle, name);
  }

  /**
   * Returns a handle on a semaphore.
   *
   * @param name - The semaphore's name.
   * @param capacity - The number of permits, on which all users of the name must agree.
   * @example
   * ```js
   * await client.semaphore("exports", 10).permits().withLock(() => console.log("one of ten"));
   * ```
   */
  semaphore(name: string, capacity: number): Semaphore {
    return new Semaphore(this.handle, name, capacity);
  }

  /**
   * Returns a handle on a leader election.
   *
   * @param name - The election's name, which is also the name of the leader's lock.
   * @example
   * ```js
   * await client.election("primary").withLeadership(() => console.log("leading"));
   * ```
   */
  election(name: string): Election {
    return new Election(this.handle, name);
  }

  /**
   * Returns a handle on a latch that opens when its count reaches zero.
   *
   * @param name - The latch's name. A latch opens once, so give each run its own.
   * @param count - The initial count, on which all users of the name must agree.
   * @param options - How long the open latch is kept.
   * @throws `InvalidInputError` if an argument is invalid.
   * @example
   * ```js
   * assert.equal(await client.countDownLatch("ready:run-17", 3).countDown(), 2);
   * ```
   */
  countDownLatch(name: string, count: number, options?: CountDownLatchOptions): CountDownLatch {
    return new CountDownLatch(this.handle, name, count, options);
  }

  /**
   * Returns a handle on a barrier whose members enter together and leave together.
   *
   * @param name - The barrier's name.
   * @param parties - The number of members, from 1 to 100.
   * @example
   * ```js
   * await client.doubleBarrier("step", 1).withBarrier(() => console.log("all have arrived"));
   * ```
   */
  doubleBarrier(name: string, parties: number): DoubleBarrier {
    return new DoubleBarrier(this.handle, name, parties);
  }

  /**
   * Returns a handle on a rate limiter that admits `limit` permits per `window`.
   *
   * @param window - A text such as `"1m"`, or milliseconds that are a multiple of 1000.
   * @example
   * ```js
   * console.log(await client.rateLimiter("api:alice", 100, "1m").tryAcquire());
   * ```
   */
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
   * @param callback - Its error is recorded and causes a process warning, and the tick is not repeated.
   * @throws {@link InvalidInputError} for an invalid schedule.
   * @example
   * ```js
   * await client.scheduled("report", { cron: "0 2 * * *" }, (tick) => console.log(tick)).stop();
   * ```
   */
  scheduled(name: string, options: JobOptions, callback: JobCallback): Job {
    return new Job(this.handle, name, options, callback);
  }

  /**
   * Runs `callback`, unless the job is running or has started in the current `period`, which is
   * counted from the Unix epoch. Use it inside a scheduler that fires on every host.
   *
   * @returns Whether it ran.
   * @throws Like `withLock`. A failed run uses up its period.
   * @example
   * ```js
   * await client.runOnce("cleanup", "1h", () => console.log("deleting old rows"));
   * ```
   */
  runOnce(name: string, period: Duration, callback: JobCallback): Promise<boolean>;
  runOnce(
    name: string,
    period: Duration,
    options: RunOnceOptions | undefined,
    callback: JobCallback,
  ): Promise<boolean>;
  async runOnce(
    name: string,
    period: Duration,
    ...args: ScopeArguments<RunOnceOptions, Tick, unknown>
  ): Promise<boolean> {
    return runOnce(this.handle, name, period, ...splitArguments(args));
  }

  /** Returns the most recent run of a job, or null if it has not run. */
  async lastRun(name: string, options?: AbortOptions): Promise<JobRun | null> {
    const request = protocol.jobLastRun({ name: requireString("the job name", name) });
    return call(this.handle, request, name, requireOptions(options, ABORT_KEYS).signal);
  }

  /**
   * Returns a handle on a shared cache of values of type `T`.
   *
   * @throws {@link InvalidInputError} for an invalid name or option.
   * @example
   * ```js
   * await client.cache("users", { ttl: "5m" }).getOrCompute("42", () => "Ada");
   * ```
   */
  cache<T = unknown>(name: string, options: CacheOptions<T>): Cache<T> {
    return new Cache(this.handle, name, options);
  }

  /**
   * Defines a saga whose input has the type `I`.
   *
   * @param name - To change the steps, use a new name.
   * @param steps - Up to 100 steps. Inspecting sagas requires none.
   * @example
   * ```js
   * await client.saga("order", [{ name: "charge", action() {} }]).run("order-42", null);
   * ```
   */
  saga<I = unknown>(name: string, steps: readonly SagaStep<I>[], options?: SagaOptions): Saga<I> {
    return new Saga(this.handle, name, steps, options);
  }

  /**
   * Returns a handle on a service in the registry.
   *
   * @param name - The service's name.
   * @example
   * ```js
   * assert.deepEqual(await client.service("api").instances(), []);
   * ```
   */
  service(name: string): Service {
    return new Service(this.handle, name);
  }

  /**
   * Creates a batcher, which sends the acquires of concurrent callers as one request.
   *
   * @param options - The size of a batch, and its longest delay.
   * @example
   * ```js
   * const batcher = client.batcher({ size: 100, flushInterval: "2ms" });
   * await Promise.all([1, 2].map((id) => batcher.withLock(`order:${id}`, () => console.log(id))));
   * ```
   */
  batcher(options?: BatcherOptions): Batcher {
    return new Batcher(this.handle, options);
  }

  /** Returns the counters of this client's deadlock detection. */
  deadlockStats(): DeadlockStats {
    return callSync(this.handle, protocol.getDeadlockStats());
  }

  /**
   * Creates a unique owner for the locks of one unit of work.
   *
   * @example
   * ```js
   * const owner = client.newOwner();
   * await client.withLock("report", { owner }, () =>
   *   client.withLock("report", { owner }, () => console.log("re-entered")),
   * );
   * ```
   */
  newOwner(): Owner {
    return decodeOwner(callSync(this.handle, protocol.newOwner()));
  }

  /**
   * Checks that the store responds.
   *
   * @throws `StoreUnavailableError` if it does not respond in time.
   * @throws `StoreFailedError` if it rejects the request, for example because of its credentials.
   * @example
   * ```js
   * await client.ping();
   * ```
   */
  ping(): Promise<void> {
    return call(this.handle, protocol.ping());
  }

  /**
   * Returns a page of the locks that have holders or waiters, sorted by name.
   *
   * @param prefix - The start of their names.
   * @param options - Where the page starts, and its size, which is 100 by default.
   * @throws `StoreUnavailableError` if the store does not respond in time.
   * @example
   * ```js
   * for (const { name, waiterCount } of await client.list("invoice:")) console.log(name, waiterCount);
   * ```
   */
  async list(prefix = "", options?: ListOptions): Promise<readonly LockInfo[]> {
    return call(this.handle, protocol.listLocks(encodePage(prefix, options)));
  }

  /** @internal */
  [INSPECT](): string {
    return `<Client of ${this.url ?? "a test store"}>`;
  }
}
