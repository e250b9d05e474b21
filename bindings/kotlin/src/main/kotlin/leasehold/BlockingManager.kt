package leasehold

import java.time.Duration
import java.util.Optional

/**
 * The blocking API of a [Manager], which documents each member in full.
 *
 *     BlockingManager manager = Manager.fromFile(Path.of("locks.toml")).blocking();
 *     try (BlockingLease lease = manager.acquire(manager.lock("report:2031"))) {
 *         save(row, lease.getFencingToken());
 *     }
 */
public class BlockingManager internal constructor(
    /** The coroutine API of this manager. */
    public val manager: Manager,
) : AutoCloseable {
    private val handle = manager.handle

    /**
     * Creates an exclusive lock. The [options] override the configuration.
     *
     * @throws InvalidInputException if the configuration has no store for the name, or gives it another type.
     */
    @JvmOverloads
    public fun lock(name: String, options: LockOptions = LockOptions()): Lock = manager.lock(options.toSpec(name))

    /** Creates a read-write lock. */
    @JvmOverloads
    public fun rwlock(name: String, options: LockOptions = LockOptions()): RwLock =
        manager.rwlock(options.toSpecWithoutMode(name, "call read() or write() on the result"))

    /** Creates a semaphore with the configured capacity. */
    @JvmOverloads
    public fun semaphore(name: String, options: LockOptions = LockOptions()): Semaphore =
        manager.semaphore(options.toSpecWithoutMode(name, "call permits(count) on the result"))

    /**
     * Acquires [lock]. Use the lease in try-with-resources.
     *
     * @throws LockTimeoutException if the wait expires.
     */
    @Throws(InterruptedException::class)
    public fun acquire(lock: Lock): BlockingLease = BlockingLease(lock.attempt().block())

    /** Acquires [lock] if it is free, and returns an empty result if it is busy. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryAcquire(lock: Lock): Optional<BlockingLease> =
        Optional.ofNullable(lock.attempt(tryOnly = true).blockOrNull()?.let(::BlockingLease))

    /** Runs [body] while holding [lock]. See [BlockingClient.withLock]. */
    @Throws(Exception::class)
    public fun <T> withLock(lock: Lock, body: LockCallback<BlockingLease, T>): T = acquire(lock).runScoped(body::run)

    /** Changes the capacity of [semaphore]. See [Semaphore.resize]. */
    @Throws(InterruptedException::class)
    public fun resize(semaphore: Semaphore, newCapacity: Int): Long = semaphore.resizeBlocking(newCapacity)

    /** Returns whether a lock is held in any mode. */
    @Throws(InterruptedException::class)
    public fun isLocked(name: String): Boolean = holder(name) != null

    /** Returns one holder of a lock, or null if it is free. */
    @Throws(InterruptedException::class)
    public fun holder(name: String): HolderInfo? = handle.callBlocking(Protocol.getHolder(name), name)

    /** Returns a snapshot of a lock's holders and waiters. */
    @Throws(InterruptedException::class)
    public fun inspect(name: String): LockInfo = handle.callBlocking(Protocol.inspect(name), name)

    /** Lists the locks of all stores that are held or waited for. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun list(prefix: String = "", after: String? = null, limit: Int = 100): List<StoreLockInfo> =
        handle.callBlocking(Protocol.listManagedLocks(prefix, limit, after))

    /** Asks a lock's holders to release it. */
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

    /**
     * Ends a lock's leases without their holders' cooperation, if the configuration permits it.
     *
     * @throws UnsupportedException if the configuration does not permit it.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun forceRelease(name: String, reason: String, fencingToken: Long? = null, foreign: Boolean = false): Boolean =
        handle.callBlocking(Protocol.forceRelease(name, reason, foreign, fencingToken), name)

    /** Requests a release, and force-releases the leases that remain after [gracePeriod]. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun revoke(name: String, reason: String, gracePeriod: Duration, fencingToken: Long? = null): RequestReleaseResult =
        handle.callBlocking(Protocol.revoke(ReleaseRequestSpec(name, reason, gracePeriod.toText(), fencingToken)), name)

    /** Checks all stores concurrently. */
    @Throws(InterruptedException::class)
    public fun health(): List<StoreHealth> = handle.callBlocking(Protocol.checkHealth())

    /** Returns this process's use of a lock, or null if it is not in use. */
    public fun usage(name: String): LockUsage? = manager.usage(name)

    /** Returns the use of every lock that is in use, in name order. */
    public fun listUsage(): List<LockUsage> = manager.listUsage()

    /** Subscribes to the events from this call on. See [Client.events]. */
    public fun events(): BlockingLockEvents = BlockingLockEvents(EventStream(handle, Protocol.lockEvents()))

    /** Returns the metrics in the Prometheus text format. */
    public fun metricsText(): String = manager.metricsText()

    /** Returns the counts and percentiles of all locks together, and of the hottest ones. */
    public fun stats(): Stats = manager.stats()

    /** Closes the clients of all stores, and returns whether their leases were released within [timeout]. */
    @Throws(InterruptedException::class)
    public fun close(timeout: Duration): Boolean = handle.withThreadsLeases().callBlocking(Protocol.close(timeout.toText()))

    /** Closes the clients of all stores, and waits up to one second for their leases to be released. */
    override fun close() {
        handle.withThreadsLeases().callUninterruptibly(Protocol.close(DEFAULT_CLOSE_TIMEOUT.toText()))
    }

    override fun toString(): String = manager.toString()
}
