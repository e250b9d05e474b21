package leasehold

import leasehold.internal.Handle

/**
 * A lock for many readers or one writer, from [Client.rwlock].
 *
 * Neither side starves. A new reader queues behind a waiting writer, and waiting readers are granted together.
 *
 *     val prices = client.rwlock("prices")
 *     prices.read().withLock { readPrices() }
 *     prices.write().withLock { lease -> save(row, lease.fencingToken) }
 */
public class RwLock internal constructor(private val handle: Handle, private val spec: LockSpec) {
    /** The lock's name. */
    public val name: String get() = spec.name

    /** Returns the read lock. */
    public fun read(): Lock = Lock(handle, spec.withMode(shared = true))

    /** Returns the write lock, which is the same as [Client.lock] with this name. */
    public fun write(): Lock = Lock(handle, spec.withMode())

    override fun toString(): String = "<RwLock ${quote(name)}>"
}
