package leasehold

import kotlin.time.Duration
import kotlin.time.toKotlinDuration
import kotlinx.coroutines.CoroutineScope
import leasehold.internal.Handle

/**
 * Estimates a ttl and a wait from recent hold and wait times in this process. Use one per lock, or per group of similar
 * locks.
 *
 *     val reports = AdaptiveTtl()
 *     reports.wrap(client.lock("report")).withLock { lease -> build(lease.fencingToken) }
 *     println(reports.estimate().summary)
 */
public class AdaptiveTtl {
    private val handle = rootHandle.open(Protocol.openAdaptiveTtl())

    /** Returns [lock] with the estimated ttl and wait instead of its own. Its wait and hold times are recorded. */
    public fun wrap(lock: Lock): AdaptiveLock = AdaptiveLock(lock.handle.join(handle), lock.spec)

    /** Records the hold time of a lock that is not wrapped. */
    public fun recordHold(duration: Duration): Unit = handle.callLocal(Protocol.recordSample(hold = duration.toText()))

    /** Records the hold time of a lock that is not wrapped. */
    public fun recordHold(duration: java.time.Duration): Unit = recordHold(duration.toKotlinDuration())

    /** Records the wait time of a lock that is not wrapped. */
    public fun recordWait(duration: Duration): Unit = handle.callLocal(Protocol.recordSample(wait = duration.toText()))

    /** Records the wait time of a lock that is not wrapped. */
    public fun recordWait(duration: java.time.Duration): Unit = recordWait(duration.toKotlinDuration())

    /** Returns the current estimate. */
    public fun estimate(): TtlEstimate = handle.callLocal(Protocol.estimate())

    override fun toString(): String = "<AdaptiveTtl: ${estimate().summary}>"
}

/** A lock with an estimated ttl and wait, from [AdaptiveTtl.wrap]. */
public class AdaptiveLock internal constructor(private val handle: Handle, private val spec: LockSpec) {
    /** The lock's name. */
    public val name: String get() = spec.name

    /**
     * Acquires the lock. See [Lock.acquire].
     *
     * @throws LockTimeoutException if the estimated wait expires.
     */
    public suspend fun acquire(): Lease = attempt().await()

    /** Runs [block] while holding the lock. See [Lock.withLock]. */
    public suspend fun <T> withLock(block: suspend CoroutineScope.(Lease) -> T): T {
        val lease = acquire()
        return runWithLease(lease) { block(lease) }
    }

    /** Returns the blocking API of this lock, for Java and for Kotlin without coroutines. */
    public fun blocking(): BlockingAdaptiveLock = BlockingAdaptiveLock(this)

    override fun toString(): String = "<AdaptiveLock ${quote(name)}>"

    internal fun attempt(): Attempt<Lease> = Attempt(handle, Protocol.acquireAdaptive(spec), name) { Lease(name, it) }
}

/** The blocking API of an [AdaptiveLock]. */
public class BlockingAdaptiveLock internal constructor(private val lock: AdaptiveLock) {
    /** The lock's name. */
    public val name: String get() = lock.name

    /** Acquires the lock. Use the lease in try-with-resources. */
    @Throws(InterruptedException::class)
    public fun acquire(): BlockingLease = BlockingLease(lock.attempt().block())

    /** Runs [body] while holding the lock. See [BlockingClient.withLock]. */
    @Throws(Exception::class)
    public fun <T> withLock(body: LockCallback<BlockingLease, T>): T = acquire().runScoped(body::run)

    override fun toString(): String = lock.toString()
}
