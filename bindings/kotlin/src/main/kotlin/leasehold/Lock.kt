package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.CoroutineScope
import leasehold.internal.Handle
import leasehold.internal.LockCall

/**
 * A named lock and its options, from [Client.lock]. It can be acquired repeatedly, and by concurrent callers.
 *
 *     val lock = client.lock("invoice:42", wait = 5.seconds)
 *     lock.withLock { lease -> save(row, lease.fencingToken) }
 */
public class Lock internal constructor(internal val handle: Handle, internal val spec: LockSpec) {
    /** The lock's name. */
    public val name: String get() = spec.name

    private val javaLock by lazy { JavaLock(this) }

    /**
     * Acquires the lock. Release the lease in `finally`, or use [withLock].
     *
     * If the caller is cancelled, it leaves the queue, and a lease that was granted in the meantime is released. Limit the
     * wait with the `wait` option. `withTimeout { acquire() }` can discard a returned lease, which then stays held.
     *
     *     val lease = lock.acquire()
     *     try {
     *         save(row, lease.fencingToken)
     *     } finally {
     *         lease.release()
     *     }
     *
     * Limit the wait with the option `wait`. Do not return the lease from `withTimeout` or `withContext`: if they are cancelled
     * just after the grant, they discard it, and the lock stays held.
     *
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if the name or an option is invalid.
     * @throws StoreUnavailableException if the wait expires during an outage, or the store has never responded.
     * @throws QueueFullException if the lock already has `maxQueue` waiters.
     * @throws DeadlockException if the lock has an owner, and the wait is part of a cycle.
     * @throws ShutDownException if the client was closed.
     */
    public suspend fun acquire(): Lease = attempt().await()

    /**
     * Acquires the lock without waiting. Returns null if it is busy.
     *
     *     val lease = lock.tryAcquire() ?: return
     *     try {
     *         save(row, lease.fencingToken)
     *     } finally {
     *         lease.release()
     *     }
     *
     * @throws StoreUnavailableException if the store does not respond, which never counts as busy.
     * @throws InvalidInputException if the name or an option is invalid.
     */
    @CheckReturnValue
    public suspend fun tryAcquire(): Lease? = attempt(tryOnly = true).awaitOrNull()

    /**
     * Acquires the lock, runs [block], and releases the lock.
     *
     * If the lease is lost, the block is cancelled and this function throws [LockLostException]. An exception from the
     * block is never masked by a loss or by the release.
     *
     *     lock.withLock { lease -> save(row, lease.fencingToken) }
     *
     * @param block the work. The coroutines that it launches in its scope finish before the release.
     * @return the result of [block].
     * @throws LockTimeoutException if the wait expires. See [acquire] for its other exceptions.
     * @throws LockLostException if the lease was lost.
     * @throws InvalidInputException if the block returns work that would run after the release: a `Flow`, `Sequence`, `Stream`
     *   or `Publisher`, or a future, thread or outside coroutine that is still running.
     */
    public suspend fun <T> withLock(block: suspend CoroutineScope.(Lease) -> T): T {
        val lease = acquire()
        return runWithLease(lease) { block(lease) }
    }

    /**
     * Returns this lock as a `java.util.concurrent.locks.Lock`. Every call returns the same view.
     *
     * @throws InvalidInputException if the lock has an owner, because all threads would share that identity.
     */
    public fun asJavaLock(): JavaLock = javaLock

    override fun toString(): String = "<Lock ${quote(name)}>"

    internal fun specFor(client: Handle): LockSpec {
        if (handle !== client) {
            throw invalidInput("lock ${quote(name)} belongs to another client or to a manager")
        }
        return spec
    }

    /** [wait] replaces the lock's own. */
    internal fun attempt(tryOnly: Boolean = false, wait: String? = null): Attempt<Lease> {
        val call = LockCall(requireUnicode("name", name), ParsedOptions.of(spec), spec.owner, wait, tryOnly)
        return Attempt(handle, { it.lock(call) }, name) { Lease(name, it) }
    }
}

internal fun lockSpec(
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
    fair: Boolean? = null,
    onUnavailable: OnUnavailable? = null,
) = LockSpec(
    name = name,
    owner = owner?.toHex(),
    options = OptionsSpec(
        ttl = ttl?.toText(),
        wait = wait?.toWaitText(),
        renew = renew,
        maxHold = maxHold?.toText(),
        priority = priority,
        note = note,
        deadlockPriority = deadlockPriority,
        minHold = minHold?.toText(),
        maxQueue = maxQueue,
        fair = fair,
        onUnavailable = onUnavailable?.toText(),
    ),
)

/** Replaces the lock mode. The default is exclusive. */
internal fun LockSpec.withMode(shared: Boolean? = null, permits: Int? = null, capacity: Int? = null) =
    copy(options = options.copy(shared = shared, permits = permits, capacity = capacity))
