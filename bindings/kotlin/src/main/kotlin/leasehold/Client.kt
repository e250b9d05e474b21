package leasehold

import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.flow.Flow
import leasehold.internal.Handle

/**
 * A connection to one store, from [Leasehold.connect]. It is safe to share between threads.
 *
 *     val client = Leasehold.connect("redis://localhost")
 *     client.withLock("invoice:42", wait = 5.seconds) { lease -> save(row, lease.fencingToken) }
 *     client.close()
 */
public class Client internal constructor(internal val handle: Handle) {
    /** The store's URL without credentials, or `test://` for a test store. */
    public val url: String get() = handle.callLocal(Protocol.clientUrl()) ?: "test://"

    /**
     * Creates an exclusive lock. The store is not contacted, and the options are not validated, until it is acquired.
     *
     *     val lock = client.lock("invoice:42", ttl = 10.seconds, wait = 5.seconds)
     *     lock.withLock { lease -> save(row, lease.fencingToken) }
     *
     * @param name 1 to 1,024 bytes of UTF-8.
     * @param ttl how long the lease lasts without a renewal, from 10 ms to 365 days. The default is 30 s.
     * @param wait how long an acquire waits, from zero to 365 days, which `Duration.INFINITE` also means. The default is
     *   unlimited.
     * @param renew whether the lease is renewed in the background. The default is true.
     * @param maxHold the longest time for which the lease is renewed. [Lease.touch] restarts it. The default is unlimited.
     * @param owner an identity for reentrancy and deadlock detection, from [newOwner].
     * @param priority waiters with a higher priority are served first. The default is 0.
     * @param note free text that [inspect] shows, at most 256 bytes.
     * @param fair whether waiters are served in arrival order across processes. The default is true. If false, the lock
     *   is handed between up to 1,024 waiters of this process for up to 50 ms, without contacting the store. That
     *   requires a lock without an owner.
     * @param deadlockPriority in a deadlock, the wait with the lowest value fails. The default is [priority].
     * @param minHold the shortest time for which the lock stays held, at most the ttl. An earlier release returns
     *   immediately, and the store frees the lock when this time has passed. The default is zero.
     * @param maxQueue an acquire throws [QueueFullException] if the lock already has this many waiters.
     * @param onUnavailable what an acquire does during a store outage. The default is to wait.
     */
    public fun lock(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        renew: Boolean? = null,
        maxHold: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        fair: Boolean? = null,
        deadlockPriority: Int? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
        onUnavailable: OnUnavailable? = null,
    ): Lock = Lock(
        handle,
        lockSpec(name, ttl, wait, renew, maxHold, owner, priority, note, deadlockPriority, minHold, maxQueue, fair, onUnavailable),
    )

    /**
     * Creates a read-write lock. See [lock] for the options.
     *
     *     client.rwlock("prices").read().withLock { readPrices() }
     */
    public fun rwlock(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        renew: Boolean? = null,
        maxHold: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        deadlockPriority: Int? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
        onUnavailable: OnUnavailable? = null,
    ): RwLock = RwLock(
        handle,
        lockSpec(name, ttl, wait, renew, maxHold, owner, priority, note, deadlockPriority, minHold, maxQueue, null, onUnavailable),
    )

    /**
     * Creates a semaphore with [capacity] permits. See [lock] for the options.
     *
     *     client.semaphore("exports", capacity = 10).permits(3).withLock { export() }
     *
     * @param capacity the total number of permits, at least 1. All clients must use the same.
     */
    public fun semaphore(
        name: String,
        capacity: Int,
        ttl: Duration? = null,
        wait: Duration? = null,
        renew: Boolean? = null,
        maxHold: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        deadlockPriority: Int? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
        onUnavailable: OnUnavailable? = null,
    ): Semaphore = Semaphore(
        handle,
        lockSpec(name, ttl, wait, renew, maxHold, owner, priority, note, deadlockPriority, minHold, maxQueue, null, onUnavailable),
        capacity,
    )

    /**
     * Creates a leader election. See [lock] for the options. A campaign with an [owner] is rejected.
     *
     *     client.election("primary", ttl = 10.seconds).withLeadership("10.0.0.7:5432") { serve() }
     */
    public fun election(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        renew: Boolean? = null,
        maxHold: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        maxQueue: Int? = null,
        onUnavailable: OnUnavailable? = null,
    ): Election = Election(
        handle,
        lockSpec(name, ttl, wait, renew, maxHold, owner, priority, note, maxQueue = maxQueue, onUnavailable = onUnavailable),
    )

    /**
     * Creates a latch that opens when it has been counted down by [count], through at most about 2,000 latch objects.
     *
     *     val loaded = client.countDownLatch("loaded:run-17", count = 3)
     *
     * @param name the latch's name. Give each run its own, because a latch opens only once.
     * @param count the initial count. All clients must use the same.
     * @param retention how long the store keeps the latch after it has opened: at least a minute, by default an hour.
     */
    public fun countDownLatch(name: String, count: Long, retention: Duration? = null): CountDownLatch =
        CountDownLatch(handle.open(Protocol.openLatch(name, count, retention?.toText()), name), name)

    /**
     * Creates a double barrier for up to 100 [parties].
     *
     *     client.doubleBarrier("step", parties = 3).withBarrier { compute() }
     *
     * @param name 1 to 1,024 bytes of UTF-8.
     * @param parties the number of members that enter and leave together.
     * @param ttl how long a member that has crashed still counts as present. The default is 30 s.
     * @param note free text that [inspect] shows, at most 256 bytes.
     */
    public fun doubleBarrier(name: String, parties: Int, ttl: Duration? = null, note: String? = null): DoubleBarrier =
        DoubleBarrier(handle, lockSpec(name, ttl, note = note), parties)

    /**
     * Runs [block] while holding a lock. See [lock] for the options, and [Lock.withLock] for the behavior.
     *
     *     client.withLock("invoice:42", wait = 5.seconds) { lease -> save(row, lease.fencingToken) }
     *
     * @return the result of [block].
     * @throws LockTimeoutException if the wait expires.
     * @throws LockLostException if the lease was lost.
     * @throws InvalidInputException if the name or an option is invalid, or the block returns unfinished work.
     */
    public suspend fun <T> withLock(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        renew: Boolean? = null,
        maxHold: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        fair: Boolean? = null,
        deadlockPriority: Int? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
        onUnavailable: OnUnavailable? = null,
        block: suspend CoroutineScope.(Lease) -> T,
    ): T = lock(name, ttl, wait, renew, maxHold, owner, priority, note, fair, deadlockPriority, minHold, maxQueue, onUnavailable)
        .withLock(block)

    /**
     * Takes over the lease that [Lease.detach] turned into [ticket], and keeps its fencing token. A ticket works once.
     *
     *     val lease = client.resume(ticket)
     *     try {
     *         save(row, lease.fencingToken)
     *     } finally {
     *         lease.release()
     *     }
     *
     * @throws LockLostException if the ticket was used or has expired.
     * @throws InvalidInputException if the ticket is malformed or was altered.
     */
    public suspend fun resume(ticket: String): Lease = resumeAttempt(ticket).await()

    /**
     * Calls [resume], runs [block], and releases the lease, like [Lock.withLock].
     *
     *     client.withResumed(ticket) { lease -> save(row, lease.fencingToken) }
     */
    public suspend fun <T> withResumed(ticket: String, block: suspend CoroutineScope.(Lease) -> T): T {
        val lease = resume(ticket)
        return runWithLease(lease) { block(lease) }
    }

    /**
     * Acquires up to 1,000 locks of this client, all or none. Release the result in `finally`, or use [withLocks].
     *
     * Busy locks are awaited in name order, so overlapping calls cannot deadlock. After a failure or a cancellation, none
     * of the locks is held.
     *
     *     val leases = client.acquireAll(listOf(client.lock("account:1"), client.lock("account:2")), wait = 5.seconds)
     *     try {
     *         transfer(leases[0].fencingToken, leases[1].fencingToken)
     *     } finally {
     *         leases.release()
     *     }
     *
     * @param locks the locks, in the order of the returned leases.
     * @param wait the total wait, by default the shortest of the locks' own.
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if a name is repeated, a lock is invalid, or it belongs to another client.
     */
    public suspend fun acquireAll(locks: Iterable<Lock>, wait: Duration? = null): MultiLease =
        MultiLockSpec(handle, locks).all(wait?.toWaitText()).await()

    /**
     * Acquires all [locks] without waiting. Returns null if one is busy.
     *
     * @throws InvalidInputException if a name is repeated, a lock is invalid, or it belongs to another client.
     */
    @CheckReturnValue
    public suspend fun tryAcquireAll(locks: Iterable<Lock>): MultiLease? =
        MultiLockSpec(handle, locks).all(tryOnly = true).awaitOrNull()

    /**
     * Tries each lock independently, in one request. Returns one result per lock: its lease, null if it is busy, or a
     * [LockException].
     *
     *     val leases = client.tryAcquireEach(listOf("row:1", "row:2").map { client.lock(it) }).mapNotNull { it.getOrNull() }
     *
     * @throws InvalidInputException if a name is repeated, or a lock belongs to another client.
     */
    @CheckReturnValue
    public suspend fun tryAcquireEach(locks: Iterable<Lock>): List<Result<Lease?>> =
        MultiLockSpec(handle, locks).each().await()

    /**
     * Calls [acquireAll], runs [block], and releases the locks, like [Lock.withLock]. Losing any lease cancels it.
     *
     *     client.withLocks(listOf(client.lock("account:1"), client.lock("account:2"))) { (from, to) ->
     *         transfer(from.fencingToken, to.fencingToken)
     *     }
     *
     * @param wait the total wait, by default the shortest of the locks' own.
     * @throws LockTimeoutException if the wait expires.
     * @throws LockLostException if a lease was lost.
     */
    public suspend fun <T> withLocks(
        locks: Iterable<Lock>,
        wait: Duration? = null,
        block: suspend CoroutineScope.(MultiLease) -> T,
    ): T {
        val leases = acquireAll(locks, wait)
        return runWithLease(leases.combined) { block(leases) }
    }

    /**
     * Creates a batcher.
     *
     *     val batcher = client.batcher(flushInterval = 5.milliseconds)
     *
     * @param size the most acquires in one batch, from 1 to 1,000. The default is 100.
     * @param flushInterval the longest time for which an acquire waits for its batch to fill. The default is 2 ms.
     * @throws InvalidInputException if an argument is out of range.
     */
    public fun batcher(size: Int? = null, flushInterval: Duration? = null): Batcher =
        Batcher(handle, Protocol.openBatcher(flushInterval?.toText(), size))

    /**
     * Creates a rate limiter that admits [limit] permits per [window].
     *
     * @param algorithm the default is a sliding window.
     * @param burst how many permits a token bucket holds. The default is [limit].
     * @param failOpen whether calls are allowed during an outage instead of failing.
     */
    public fun rateLimiter(
        name: String,
        limit: Long,
        window: Duration,
        algorithm: RateAlgorithm? = null,
        burst: Long? = null,
        failOpen: Boolean = false,
    ): RateLimiter =
        RateLimiter(handle.open(Protocol.openRateLimiter(name, limit, window.toText(), algorithm?.name?.lowercase(), burst, failOpen), name), name)

    /**
     * Creates a schedule, to which [ScheduledJob.run] adds the work. Each tick starts in at most one process.
     *
     *     client.scheduled("report", cron = "0 2 * * *").run { tick -> println(tick.scheduledAt) }
     *
     * @param cron five fields, six with leading seconds, or an alias such as `@daily`. Give either this or [every].
     * @param timezone the time zone of [cron], such as `Europe/Berlin`. The default is UTC.
     * @param every the period between ticks, counted from the Unix epoch.
     * @param missed the default is to skip missed ticks.
     * @param grace how late a tick may start under [MissedTicks.SKIP]. The default is 1 minute.
     * @param maxRunTime the time after which a run loses its lease and is cancelled. The default is unlimited.
     * @param ttl the ttl of a run's lease. The default is 30 s.
     * @throws InvalidInputException if the schedule or an option is invalid.
     */
    @CheckReturnValue
    public fun scheduled(
        name: String,
        cron: String? = null,
        timezone: String? = null,
        every: Duration? = null,
        missed: MissedTicks? = null,
        grace: Duration? = null,
        maxRunTime: Duration? = null,
        ttl: Duration? = null,
    ): ScheduledJob {
        val policy = missed?.name?.lowercase()
        val spec = Protocol.openJob(name, cron, every?.toText(), grace?.toText(), maxRunTime?.toText(), policy, timezone, ttl?.toText())
        return ScheduledJob(handle, name, spec)
    }

    /**
     * Runs [block] unless a process has done so in the current [period], and returns whether it ran. Use it inside another
     * scheduler. An exception from the block is recorded and thrown, and a loss is handled as in [Lock.withLock].
     */
    @CheckReturnValue
    public suspend fun runOnce(name: String, period: Duration, block: suspend CoroutineScope.(Tick) -> Unit): Boolean =
        ScheduledJob(handle, name, Protocol.openJob(name, every = period.toText())).runOnce(block)

    /** Returns the most recent run of a job, or null if it has not run. */
    public suspend fun lastRun(name: String): JobRun? = handle.call(Protocol.jobLastRun(name), name)

    /**
     * Creates a cache whose values are fresh for [ttl], and are stored as JSON unless a [codec] is given.
     *
     * @param staleWhileRevalidate how long after its ttl a value is still served while it is reloaded. The default is zero.
     * @param absentTtl how long an absent value is cached. The default is [ttl], and zero disables it.
     * @param localCapacity how many entries are also kept in memory. The default is 0.
     * @param localTtl the longest time for which an entry stays in memory. The default is 5 s.
     * @param leaseTtl the time after which a loader that has crashed is replaced. The default is 30 s.
     * @param loadTimeout the time after which a loader or writer is cancelled. The default is unlimited.
     * @param wait how long a call waits for another loader or writer. The default is unlimited.
     * @param failOpen whether a read during an outage runs its loader instead of failing.
     */
    public inline fun <reified T : Any> cache(
        name: String,
        ttl: Duration,
        codec: Codec<T> = Codec.json<T>(),
        staleWhileRevalidate: Duration? = null,
        absentTtl: Duration? = null,
        localCapacity: Int? = null,
        localTtl: Duration? = null,
        leaseTtl: Duration? = null,
        loadTimeout: Duration? = null,
        wait: Duration? = null,
        failOpen: Boolean = false,
    ): Cache<T> = Cache(this, name, ttl, codec, staleWhileRevalidate, absentTtl, localCapacity, localTtl, leaseTtl, loadTimeout, wait, failOpen)

    /**
     * Defines a saga of [steps] from [sagaStep]. Its input is stored as JSON unless a [codec] is given.
     *
     * @param ttl the ttl of its leases. The default is 30 s.
     * @param retention how long a completed or compensated saga is kept. The default is 24 hours.
     */
    public inline fun <reified I> saga(
        name: String,
        steps: List<SagaStep<I>>,
        codec: Codec<I> = Codec.json<I>(),
        ttl: Duration? = null,
        retention: Duration? = null,
    ): Saga<I> = Saga(this, name, steps, codec, null is I, ttl, retention)

    /** Returns the registry of a service's instances, without contacting the store. */
    public fun service(name: String): Service = Service(handle, name)

    /** Returns the blocking API of this client, for Java and for Kotlin without coroutines. */
    public fun blocking(): BlockingClient = BlockingClient(this)

    /**
     * Creates a new owner, without contacting the store.
     *
     *     val owner = client.newOwner()
     *     client.withLock("a", owner = owner) { client.withLock("a", owner = owner) { println("re-entered") } }
     */
    public fun newOwner(): Owner = ownerOf(handle.callLocal(Protocol.newOwner()))

    /** Returns the counters of this client's deadlock detection. */
    public fun deadlockStats(): DeadlockStats = handle.callLocal(Protocol.getDeadlockStats())

    /**
     * Subscribes to the events from this call on. The flow ends when the client is closed. Call it once per collector.
     *
     * A subscriber never delays a lock. If it is more than 1,024 events behind, it misses the oldest, and
     * [LockEvent.dropped] of its next event has their number.
     *
     *     client.events().collect { event -> println("${event.kind} ${event.lock}") }
     */
    public fun events(): Flow<LockEvent> = EventStream(handle, Protocol.lockEvents()).asFlow()

    /** Returns the metrics in the Prometheus text format. `docs/operations/metrics.md` lists them. */
    public fun metricsText(): String = handle.callLocal(Protocol.metricsText())

    /** Returns the counts and percentiles of all locks together, and of the hottest ones. */
    public fun stats(): Stats = handle.callLocal(Protocol.getStats())

    /**
     * Checks that the store responds.
     *
     * @throws StoreUnavailableException if the store does not respond.
     * @throws StoreFailedException if the store rejects the client, for example because of a wrong password.
     */
    public suspend fun ping(): Unit = handle.call(Protocol.ping())

    /**
     * Returns a snapshot of a lock's holders and waiters.
     *
     *     val hosts = client.inspect("invoice:42").holders.map { it.client.host }
     *
     * @throws StoreUnavailableException if the store does not respond.
     */
    public suspend fun inspect(name: String): LockInfo = handle.call(Protocol.inspect(name), name)

    /** Returns whether a lock is held. The result may be out of date immediately, so use it only for diagnostics. */
    public suspend fun isLocked(name: String): Boolean = inspect(name).holderCount > 0

    /**
     * Ends a lock's leases without their holders' cooperation. A holder learns of it at its next renewal, and until then
     * only fencing stops its writes. Consider [requestRelease] first.
     *
     *     client.forceRelease("invoice:42", reason = "its host is stuck")
     *
     * @param name the lock's name.
     * @param reason is written to the audit log.
     * @param fencingToken ends only the lease with this token.
     * @param foreign on Redis, allows deleting another library's lock. Otherwise a key that leasehold did not write
     *   throws [InvalidInputException], because it may hold application data.
     * @return whether there was such a lease.
     */
    public suspend fun forceRelease(
        name: String,
        reason: String,
        fencingToken: Long? = null,
        foreign: Boolean = false,
    ): Boolean = handle.call(Protocol.forceRelease(name, reason, foreign, fencingToken), name)

    /**
     * Asks a lock's first 100 holders to release it, and waits up to [gracePeriod] for that. A holder receives the request
     * through [Lease.releaseRequests] or [Lease.onReleaseRequested], and may ignore it. If the caller is cancelled, the
     * request stays in effect until the grace period ends.
     *
     *     val result = client.requestRelease("import", reason = "a deployment", gracePeriod = 30.seconds)
     *     if (result.status == RequestReleaseStatus.STILL_HELD) println("the holder did not stop")
     *
     * @param name the lock's name.
     * @param reason is shown to the holders, and written to the audit log.
     * @param gracePeriod how long to wait for the release.
     * @param fencingToken asks only the holder with this token.
     * @throws UnsupportedException if the store does not support release requests.
     */
    @CheckReturnValue
    public suspend fun requestRelease(
        name: String,
        reason: String,
        gracePeriod: Duration,
        fencingToken: Long? = null,
    ): RequestReleaseResult =
        handle.call(Protocol.requestRelease(ReleaseRequestSpec(name, reason, gracePeriod.toText(), fencingToken)), name)

    /**
     * Returns up to [limit] locks that are held or waited for and whose names start with [prefix], in name order.
     *
     *     val names = client.list(prefix = "invoice:").map { it.name }
     *
     * @param after the last name of the previous page.
     */
    public suspend fun list(prefix: String = "", after: String? = null, limit: Int = 100): List<LockInfo> =
        handle.call(Protocol.listLocks(prefix, limit, after))

    /**
     * Closes the client after running work has finished, and returns whether every lease was released within [timeout].
     *
     * Jobs start no more runs, waiters and new acquires fail with [ShutDownException], and leaders are told to stop. Work
     * that holds a lease goes on, and may take further locks. The leases of the `withLock` blocks that enclose this call
     * are not waited for, nor, in the blocking API, those that the calling thread has acquired.
     *
     * A lease that remains is then reported as lost and no longer renewed. Its lock is freed when its holder releases it,
     * or else when it expires.
     *
     *     if (!client.close(timeout = 10.seconds)) println("some work did not finish")
     *
     * @param timeout how long to wait for running work and its releases. The default is 1 s.
     */
    public suspend fun close(timeout: Duration = DEFAULT_CLOSE_TIMEOUT): Boolean =
        (handle.withEnclosingLeases() ?: handle).call(Protocol.close(timeout.toText()))

    override fun toString(): String = "<Client of $url>"

    internal fun resumeAttempt(ticket: String): Attempt<Lease> =
        Attempt(handle, Protocol.resume(ticket), null) { Lease(it.name(), it) }
}

internal val DEFAULT_CLOSE_TIMEOUT: Duration = 1.seconds
