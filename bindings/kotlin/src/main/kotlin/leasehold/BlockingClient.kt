package leasehold

import java.time.Duration
import java.util.Optional
import java.util.concurrent.CompletableFuture
import kotlin.time.toKotlinDuration
import kotlinx.coroutines.launch

/** Code that runs while a lease of type [L] is held. */
public fun interface LockCallback<L, T> {
    @Throws(Exception::class)
    public fun run(held: L): T
}

/**
 * The blocking API of a [Client], for Java and for Kotlin without coroutines. An interrupt cancels a wait.
 *
 *     BlockingClient client = Leasehold.connect("redis://localhost").blocking();
 *     try (BlockingLease lease = client.acquire("invoice:42")) {
 *         save(row, lease.getFencingToken());
 *     }
 */
public class BlockingClient internal constructor(
    /** The coroutine API of this client. */
    public val client: Client,
) : AutoCloseable {
    private val handle = client.handle

    /** The store's URL without credentials. */
    public val url: String get() = client.url

    /**
     * Creates a lock for [acquireAll], [AdaptiveTtl.wrap] or [Lock.asJavaLock], without contacting the store.
     *
     *     JavaLock lock = client.lock("invoice:42").asJavaLock();
     */
    @JvmOverloads
    public fun lock(name: String, options: LockOptions = LockOptions()): Lock = Lock(handle, options.toSpec(name))

    /**
     * Acquires a lock. Use the lease in try-with-resources.
     *
     *     try (BlockingLease lease = client.acquire("invoice:42", new LockOptions().wait(Duration.ofSeconds(5)))) {
     *         save(row, lease.getFencingToken());
     *     }
     *
     * @param name 1 to 1,024 bytes of UTF-8.
     * @param options the ttl, the wait and the other options. By default the ttl is 30 s, and the wait is unlimited.
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if the name or an option is invalid. See [Lock.acquire] for the rarer exceptions.
     * @throws InterruptedException if the thread is interrupted while it waits.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun acquire(name: String, options: LockOptions = LockOptions()): BlockingLease =
        BlockingLease(lock(name, options).attempt().block())

    /**
     * Acquires a lock, and returns an empty result if it is busy. It waits only if [options] have a `wait`.
     *
     *     Optional<BlockingLease> attempt = client.tryAcquire("report");
     *     if (attempt.isPresent()) {
     *         try (BlockingLease lease = attempt.get()) {
     *             save(row, lease.getFencingToken());
     *         }
     *     }
     *
     * The result is never null, because try-with-resources accepts null and would run its body without the lock.
     *
     * @param name 1 to 1,024 bytes of UTF-8.
     * @param options the ttl, the wait and the other options.
     * @throws StoreUnavailableException if the store does not respond, which never counts as busy.
     */
    @JvmOverloads
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryAcquire(name: String, options: LockOptions = LockOptions()): Optional<BlockingLease> {
        val lock = lock(name, options)
        val lease = lock.attempt(tryOnly = lock.spec.options.wait == null).blockUnlessBusy()
        return Optional.ofNullable(lease?.let(::BlockingLease))
    }

    /**
     * Acquires a lock without blocking. Cancelling the future, or its `orTimeout`, cancels the attempt.
     *
     *     client.acquireAsync("invoice:42").thenAccept(lease -> {
     *         try (lease) {
     *             save(row, lease.getFencingToken());
     *         }
     *     });
     *
     * @return a future of the lease, which the caller must close. It fails with the exceptions of [acquire].
     */
    @JvmOverloads
    public fun acquireAsync(name: String, options: LockOptions = LockOptions()): CompletableFuture<BlockingLease> =
        future({ BlockingLease(lock(name, options).acquire()) }) { it.lease }

    /**
     * Acquires a lock, runs [body], and releases the lock. An exception from the body is never masked.
     *
     *     long token = client.withLock("invoice:42", new LockOptions().ttl(Duration.ofSeconds(10)), lease -> lease.getFencingToken());
     *
     * @param name 1 to 1,024 bytes of UTF-8.
     * @param options the ttl, the wait and the other options.
     * @param body the work, which runs on this thread. A loss interrupts it only after [BlockingLease.interruptOnLoss].
     * @return the result of [body].
     * @throws LockLostException if the body succeeded but the lease was lost.
     * @throws LockTimeoutException if the wait expires. See [acquire] for its other exceptions.
     * @throws InvalidInputException if the body returns work that would run after the release, such as a `Stream` or an
     *   unfinished future.
     */
    @Throws(Exception::class)
    public fun <T> withLock(name: String, options: LockOptions, body: LockCallback<BlockingLease, T>): T =
        acquire(name, options).runScoped(body::run)

    /** Runs [body] while holding a lock with the default options. */
    @Throws(Exception::class)
    public fun <T> withLock(name: String, body: LockCallback<BlockingLease, T>): T = acquire(name).runScoped(body::run)

    /**
     * Takes over a detached lease. See [Client.resume].
     *
     *     try (BlockingLease lease = client.resume(ticket)) {
     *         save(row, lease.getFencingToken());
     *     }
     *
     * @param ticket the result of [BlockingLease.detach].
     * @throws LockLostException if the ticket was used or has expired.
     * @throws InvalidInputException if the ticket is malformed or was altered.
     */
    @Throws(InterruptedException::class)
    public fun resume(ticket: String): BlockingLease = BlockingLease(client.resumeAttempt(ticket).block())

    /** Takes over a detached lease without blocking. See [acquireAsync]. */
    public fun resumeAsync(ticket: String): CompletableFuture<BlockingLease> =
        future({ BlockingLease(client.resume(ticket)) }) { it.lease }

    /** Calls [resume], runs [body], and releases the lease, like [withLock]. */
    @Throws(Exception::class)
    public fun <T> withResumed(ticket: String, body: LockCallback<BlockingLease, T>): T = resume(ticket).runScoped(body::run)

    /**
     * Acquires all locks or none. See [Client.acquireAll]. Use the result in try-with-resources.
     *
     *     try (BlockingMultiLease leases = client.acquireAll(List.of(client.lock("account:1"), client.lock("account:2")))) {
     *         transfer(leases.get(0).getFencingToken(), leases.get(1).getFencingToken());
     *     }
     *
     * @param locks up to 1,000 locks of this client, in the order of the returned leases.
     * @param wait the total wait, by default the shortest of the locks' own.
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if a name is repeated, a lock is invalid, or it belongs to another client.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun acquireAll(locks: Iterable<Lock>, wait: Duration? = null): BlockingMultiLease =
        BlockingMultiLease(MultiLockSpec(handle, locks).all(wait?.toWaitText()).block())

    /** Acquires all locks if they are free, and returns an empty result otherwise. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryAcquireAll(locks: Iterable<Lock>): Optional<BlockingMultiLease> =
        Optional.ofNullable(MultiLockSpec(handle, locks).all(tryOnly = true).blockOrNull()?.let(::BlockingMultiLease))

    /**
     * Tries each lock independently, in one request. See [Client.tryAcquireEach].
     *
     *     for (TryAcquireResult result : client.tryAcquireEach(List.of(client.lock("row:1"), client.lock("row:2")))) {
     *         result.getLease().ifPresent(lease -> {
     *             try (lease) {
     *                 save(row, lease.getFencingToken());
     *             }
     *         });
     *     }
     */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryAcquireEach(locks: Iterable<Lock>): List<TryAcquireResult> =
        MultiLockSpec(handle, locks).each().block().map {
            TryAcquireResult(Optional.ofNullable(it.getOrNull()?.let(::BlockingLease)), it.exceptionOrNull() as LockException?)
        }

    /** Acquires all locks or none, without blocking. See [acquireAsync]. */
    @JvmOverloads
    public fun acquireAllAsync(locks: Iterable<Lock>, wait: Duration? = null): CompletableFuture<BlockingMultiLease> {
        val snapshot = locks.toList()
        return future({ BlockingMultiLease(client.acquireAll(snapshot, wait?.toKotlinDuration())) }) { it.combined.lease }
    }

    /** Calls [acquireAll], runs [body], and releases the locks, like [withLock]. */
    @Throws(Exception::class)
    public fun <T> withLocks(locks: Iterable<Lock>, wait: Duration, body: LockCallback<BlockingMultiLease, T>): T =
        acquireAll(locks, wait).runScoped(body::run)

    /** Runs [body] while holding all locks, with an unlimited wait. */
    @Throws(Exception::class)
    public fun <T> withLocks(locks: Iterable<Lock>, body: LockCallback<BlockingMultiLease, T>): T =
        acquireAll(locks).runScoped(body::run)

    /**
     * Creates a leader election. See [Client.election].
     *
     * @throws InvalidInputException if the options have `shared` or `permits`.
     */
    @JvmOverloads
    public fun election(name: String, options: LockOptions = LockOptions()): BlockingElection =
        BlockingElection(Election(handle, options.toSpecWithoutMode(name, "an election has one leader")))

    /** Creates a latch. See [Client.countDownLatch]. */
    @JvmOverloads
    public fun countDownLatch(name: String, count: Long, retention: Duration? = null): BlockingCountDownLatch =
        BlockingCountDownLatch(client.countDownLatch(name, count, retention?.toKotlinDuration()))

    /** Creates a double barrier. See [Client.doubleBarrier]. */
    @JvmOverloads
    public fun doubleBarrier(name: String, parties: Int, ttl: Duration? = null, note: String? = null): BlockingDoubleBarrier =
        BlockingDoubleBarrier(client.doubleBarrier(name, parties, ttl?.toKotlinDuration(), note))

    /** Creates a batcher. See [Client.batcher]. */
    @JvmOverloads
    public fun batcher(size: Int? = null, flushInterval: Duration? = null): BlockingBatcher =
        BlockingBatcher(client.batcher(size, flushInterval?.toKotlinDuration()))

    /** Creates a rate limiter. See [Client.rateLimiter]. */
    public fun rateLimiter(name: String, options: RateLimiterOptions): BlockingRateLimiter =
        BlockingRateLimiter(options.open(client, name))

    /**
     * Runs [body] on a schedule on this thread, until it is interrupted or the client is closed. A run that loses its lease
     * is interrupted, and the schedule continues. To let a run finish, use [startScheduled] or close the client.
     */
    @Throws(InterruptedException::class)
    public fun scheduled(name: String, options: JobOptions, body: TaskCallback<BlockingTick>): Unit =
        blockOn { ScheduledJob(handle, name, options.toSpec(name)).run(body.toBlock()) }

    /** Validates [options], and starts [scheduled] in the background. */
    public fun startScheduled(name: String, options: JobOptions, body: TaskCallback<BlockingTick>): RunningJob =
        RunningJob(ScheduledJob(handle, name, options.toSpec(name)), body)

    /** Runs [body] at most once per [period], and interrupts it if its lease is lost. See [Client.runOnce]. */
    @CheckReturnValue
    @Throws(Exception::class)
    public fun runOnce(name: String, period: Duration, body: TaskCallback<BlockingTick>): Boolean =
        blockOn { client.runOnce(name, period.toKotlinDuration(), body.toBlock()) }

    /** Returns the most recent run of a job, or null if it has not run. */
    @Throws(InterruptedException::class)
    public fun lastRun(name: String): JobRun? = handle.callBlocking(Protocol.jobLastRun(name), name)

    /** Creates a cache. See [Client.cache]. */
    public fun <T : Any> cache(name: String, codec: Codec<T>, options: CacheOptions): BlockingCache<T> =
        BlockingCache(Cache(client, name, codec, options.toSpec(name)))

    /** Defines a saga whose input [codec] encodes. See [Client.saga]. */
    @JvmOverloads
    public fun <I> saga(
        name: String,
        codec: Codec<I>,
        steps: List<BlockingSagaStep<I>>,
        options: SagaOptions = SagaOptions(),
    ): BlockingSaga<I> =
        BlockingSaga(Saga(client, name, steps.map { it.step }, codec, true, options.ttl?.toKotlinDuration(), options.retention?.toKotlinDuration()))

    /** Returns the registry of a service's instances. */
    public fun service(name: String): BlockingService = BlockingService(client.service(name))

    /** Creates a new owner, without contacting the store. */
    public fun newOwner(): Owner = client.newOwner()

    /** Returns the counters of this client's deadlock detection. */
    public fun deadlockStats(): DeadlockStats = client.deadlockStats()

    /** Checks that the store responds. */
    @Throws(InterruptedException::class)
    public fun ping(): Unit = handle.callBlocking(Protocol.ping())

    /**
     * Returns a snapshot of a lock's holders and waiters.
     *
     *     long waiters = client.inspect("invoice:42").getWaiterCount();
     *
     * @throws StoreUnavailableException if the store does not respond.
     */
    @Throws(InterruptedException::class)
    public fun inspect(name: String): LockInfo = handle.callBlocking(Protocol.inspect(name), name)

    /** Returns whether a lock is held. Use the result only for diagnostics. */
    @Throws(InterruptedException::class)
    public fun isLocked(name: String): Boolean = inspect(name).holderCount > 0

    /**
     * Ends a lock's leases without their holders' cooperation. See [Client.forceRelease].
     *
     *     client.forceRelease("invoice:42", "its host is stuck");
     *
     * @param name the lock's name.
     * @param reason is written to the audit log.
     * @param fencingToken ends only the lease with this token.
     * @param foreign on Redis, allows deleting another library's lock.
     * @return the fencing token of the first lease that was ended, or null if there was none.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun forceRelease(name: String, reason: String, fencingToken: Long? = null, foreign: Boolean = false): Boolean =
        handle.callBlocking(Protocol.forceRelease(name, reason, foreign, fencingToken), name)

    /**
     * Asks a lock's holders to release it. See [Client.requestRelease].
     *
     *     RequestReleaseStatus status = client.requestRelease("import", "a deployment", Duration.ofSeconds(30)).getStatus();
     *
     * @param name the lock's name.
     * @param reason is shown to the holders, and written to the audit log.
     * @param gracePeriod how long to wait for the release.
     * @param fencingToken asks only the holder with this token.
     */
    @CheckReturnValue
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun requestRelease(
        name: String,
        reason: String,
        gracePeriod: Duration,
        fencingToken: Long? = null,
    ): RequestReleaseResult {
        val request = ReleaseRequestSpec(name, reason, gracePeriod.toText(), fencingToken)
        return handle.callBlocking(Protocol.requestRelease(request), name)
    }

    /** Changes a semaphore's capacity from [capacity] to [newCapacity]. See [Semaphore.resize]. */
    @Throws(InterruptedException::class)
    public fun resize(name: String, capacity: Int, newCapacity: Int): Long =
        client.semaphore(name, capacity).resizeBlocking(newCapacity)

    /**
     * Lists the locks that are held or waited for. See [Client.list].
     *
     * @param prefix the start of the names. The default matches all.
     * @param after the last name of the previous page.
     * @param limit the most locks in the result. The default is 100.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun list(prefix: String = "", after: String? = null, limit: Int = 100): List<LockInfo> =
        handle.callBlocking(Protocol.listLocks(prefix, limit, after))

    /** Subscribes to the events from this call on. See [Client.events]. */
    public fun events(): BlockingLockEvents = BlockingLockEvents(EventStream(handle, Protocol.lockEvents()))

    /** Returns the metrics in the Prometheus text format. */
    public fun metricsText(): String = client.metricsText()

    /** Returns the counts and percentiles of all locks together, and of the hottest ones. */
    public fun stats(): Stats = client.stats()

    /**
     * Closes the client, and returns whether its leases were released within [timeout]. See [Client.close].
     *
     *     boolean finished = client.close(Duration.ofSeconds(10));
     */
    @Throws(InterruptedException::class)
    public fun close(timeout: Duration): Boolean = handle.withThreadsLeases().callBlocking(Protocol.close(timeout.toText()))

    /** Closes the client, and waits up to one second for its leases to be released. */
    override fun close() {
        handle.withThreadsLeases().callUninterruptibly(Protocol.close(DEFAULT_CLOSE_TIMEOUT.toText()))
    }

    override fun toString(): String = client.toString()

    private fun <L> future(acquire: suspend () -> L, leaseOf: (L) -> Lease): CompletableFuture<L> {
        val future = CompletableFuture<L>()
        val job = Dispatcher.scope.launch {
            try {
                val result = acquire()
                if (!future.complete(result)) {
                    // The future was cancelled or timed out, so no work was done under the lease.
                    leaseOf(result).apply { cancelMinHold() }.releaseInBackground()
                }
            } catch (error: Throwable) {
                future.completeExceptionally(error)
            }
        }
        future.whenComplete { _, _ -> job.cancel() }
        return future
    }
}
