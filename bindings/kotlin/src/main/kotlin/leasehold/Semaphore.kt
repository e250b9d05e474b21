package leasehold

import leasehold.internal.Handle

/**
 * A counting semaphore whose permits are leased, from [Client.semaphore].
 *
 * While it has holders or waiters, a request with a different capacity throws [InvalidInputException]. Use [resize] to
 * change the capacity.
 *
 *     val exports = client.semaphore("exports", capacity = 10)
 *     exports.permits().withLock { export() }
 */
public class Semaphore internal constructor(
    private val handle: Handle,
    private val spec: LockSpec,
    /** The total number of permits. */
    public val capacity: Int,
) {
    /** The semaphore's name. */
    public val name: String get() = spec.name

    /**
     * Returns a lock on [count] permits, from 1 to the capacity. Requests are granted in arrival order, so one that does
     * not fit blocks those behind it.
     */
    public fun permits(count: Int = 1): Lock = Lock(handle, spec.withMode(permits = count, capacity = capacity))

    /**
     * Changes the capacity, and returns the version number of the change.
     *
     * Holders keep their permits. Waiters for more than [newCapacity] permits fail. Clients still configured with the old
     * capacity use the new one. The store forgets the old value after 12 to 24 hours without use.
     *
     *     client.semaphore("exports", capacity = 10).resize(20)
     *
     * @param newCapacity the new number of permits, at least 1.
     * @throws InvalidInputException if the current capacity is not [capacity], for example after a concurrent resize.
     * @throws StoreUnavailableException if the outcome is unknown. It is safe to retry.
     */
    public suspend fun resize(newCapacity: Int): Long = handle.call(Protocol.resize(name, newCapacity, capacity), name)

    override fun toString(): String = "<Semaphore ${quote(name)} of $capacity>"

    internal fun resizeBlocking(newCapacity: Int): Long =
        handle.callBlocking(Protocol.resize(name, newCapacity, capacity), name)
}
