package leasehold

import java.nio.file.Path
import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow
import leasehold.internal.Handle

/**
 * Creates locks by name. One configuration sets each name's store, type and options; `docs/how-to/manager.md` lists its keys.
 * A manager is safe to share between threads, and connects to a store when it is first used.
 *
 *     val manager = Manager.fromFile(Path.of("locks.toml"))
 *     manager.lock("report:2031").withLock { lease -> build(lease.fencingToken) }
 */
public class Manager private constructor(internal val handle: Handle) {
    /**
     * Creates an exclusive lock. The options are those of [Client.lock], and override the configuration.
     *
     *     manager.lock("report:2031", wait = 5.seconds).withLock { compute() }
     *
     * @throws InvalidInputException if the configuration has no store for the name, or gives it another type.
     */
    public fun lock(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
    ): Lock = lock(lockSpec(name, ttl, wait, null, null, owner, priority, note, null, minHold, maxQueue))

    /** Creates a read-write lock. See [lock]. */
    public fun rwlock(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
    ): RwLock = rwlock(lockSpec(name, ttl, wait, null, null, owner, priority, note, null, minHold, maxQueue))

    /** Creates a semaphore with the configured capacity. See [lock]. */
    public fun semaphore(
        name: String,
        ttl: Duration? = null,
        wait: Duration? = null,
        owner: Owner? = null,
        priority: Int? = null,
        note: String? = null,
        minHold: Duration? = null,
        maxQueue: Int? = null,
    ): Semaphore = semaphore(lockSpec(name, ttl, wait, null, null, owner, priority, note, null, minHold, maxQueue))

    /** Returns whether a lock is held in any mode. Use the result only for diagnostics. */
    public suspend fun isLocked(name: String): Boolean = holder(name) != null

    /** Returns one holder of a lock, or null if it is free. */
    public suspend fun holder(name: String): HolderInfo? = handle.call(Protocol.getHolder(name), name)

    /** Returns a snapshot of a lock's holders and waiters. */
    public suspend fun inspect(name: String): LockInfo = handle.call(Protocol.inspect(name), name)

    /** Lists the locks of all stores, like [Client.list]. It omits names that the configuration routes elsewhere. */
    public suspend fun list(prefix: String = "", after: String? = null, limit: Int = 100): List<StoreLockInfo> =
        handle.call(Protocol.listManagedLocks(prefix, limit, after))

    /** Asks a lock's holders to release it. See [Client.requestRelease]. */
    @CheckReturnValue
    public suspend fun requestRelease(
        name: String,
        reason: String,
        gracePeriod: Duration,
        fencingToken: Long? = null,
    ): RequestReleaseResult =
        handle.call(Protocol.requestRelease(ReleaseRequestSpec(name, reason, gracePeriod.toText(), fencingToken)), name)

    /**
     * Ends a lock's leases without their holders' cooperation. See [Client.forceRelease].
     *
     * @throws UnsupportedException if the configuration does not permit it.
     */
    public suspend fun forceRelease(
        name: String,
        reason: String,
        fencingToken: Long? = null,
        foreign: Boolean = false,
    ): Boolean = handle.call(Protocol.forceRelease(name, reason, foreign, fencingToken), name)

    /**
     * Requests a release, and force-releases the leases that remain after [gracePeriod]. Cancelling the caller stops it.
     *
     *     manager.revoke("report:2031", reason = "a deployment", gracePeriod = 30.seconds)
     *
     * @param name the lock's name.
     * @param reason is shown to the holders, and written to the audit log.
     * @param gracePeriod how long the holders have to release the lock.
     * @param fencingToken affects only the holder with this token.
     * @throws UnsupportedException before the request is sent, if the configuration does not permit a force release.
     */
    public suspend fun revoke(
        name: String,
        reason: String,
        gracePeriod: Duration,
        fencingToken: Long? = null,
    ): RequestReleaseResult =
        handle.call(Protocol.revoke(ReleaseRequestSpec(name, reason, gracePeriod.toText(), fencingToken)), name)

    /**
     * Checks all stores concurrently, for at most 5 s. Returns the results, including failures, in name order.
     *
     *     val unreachable = manager.health().filterNot { it.isReachable }.map { it.store }
     */
    public suspend fun health(): List<StoreHealth> = handle.call(Protocol.checkHealth())

    /** Returns this process's use of a lock through this manager, or null if it is not in use. */
    public fun usage(name: String): LockUsage? = handle.callLocal(Protocol.getUsage(name), name)

    /** Returns the use of every lock that is in use, in name order. */
    public fun listUsage(): List<LockUsage> = handle.callLocal(Protocol.listUsage())

    /** Subscribes to the events of all stores. See [Client.events]. */
    public fun events(): Flow<LockEvent> = EventStream(handle, Protocol.lockEvents()).asFlow()

    /** Returns the metrics of all stores together, in the Prometheus text format. */
    public fun metricsText(): String = handle.callLocal(Protocol.metricsText())

    /** Returns the statistics of all stores together. */
    public fun stats(): Stats = handle.callLocal(Protocol.getStats())

    /**
     * Closes the clients of all stores. See [Client.close].
     *
     * @param timeout how long to wait for running work and its releases. The default is 1 s.
     * @return whether every lease was released in time.
     */
    public suspend fun close(timeout: Duration = DEFAULT_CLOSE_TIMEOUT): Boolean =
        (handle.withEnclosingLeases() ?: handle).call(Protocol.close(timeout.toText()))

    /** Returns the blocking API of this manager, for Java and for Kotlin without coroutines. */
    public fun blocking(): BlockingManager = BlockingManager(this)

    override fun toString(): String = "<Manager of ${listUsage().size} names in use>"

    internal fun lock(spec: LockSpec) = Lock(resolve(spec, LockType.EXCLUSIVE), spec)

    internal fun rwlock(spec: LockSpec) = RwLock(resolve(spec, LockType.RWLOCK), spec)

    internal fun semaphore(spec: LockSpec): Semaphore {
        val semaphore = resolve(spec, LockType.SEMAPHORE)
        return Semaphore(semaphore, spec, semaphore.callLocal(Protocol.managedCapacity()))
    }

    private fun resolve(spec: LockSpec, type: LockType) = handle.open(Protocol.openManagedLock(spec.name, type), spec.name)

    public companion object {
        /**
         * Creates a manager from TOML text. See [Leasehold.connect] for the other parameters.
         *
         *     val manager = Manager.fromToml(Path.of("locks.toml").readText())
         *
         * @throws InvalidInputException if the configuration is invalid.
         */
        @JvmStatic
        @JvmOverloads
        public fun fromToml(config: String, deadlockSearchDepth: Int? = null, audit: Path? = null): Manager =
            Manager(rootHandle.open(Protocol.openManager(ConfigFormat.TOML, config, clientSpec(deadlockSearchDepth, audit))))

        /**
         * Creates a manager from a TOML file. See [fromToml].
         *
         * @throws StoreFailedException if the file cannot be read.
         */
        @JvmStatic
        @JvmOverloads
        public fun fromFile(path: Path, deadlockSearchDepth: Int? = null, audit: Path? = null): Manager =
            Manager(rootHandle.open(Protocol.openManager(ConfigFormat.FILE, "$path", clientSpec(deadlockSearchDepth, audit))))
    }
}
