package leasehold

import java.util.concurrent.atomic.AtomicLong

/**
 * A thread's lease of a [JavaLock]. It is released when the thread has undone all its acquisitions, and all transactions that
 * use it have completed. It is synchronized, because JTA may complete a transaction on another thread.
 */
internal class Hold(val lease: Lease, private val table: ThreadHolds) {
    private var acquisitions = 1L
    private var transactions = 0

    /** Whether the thread was told that the lease has ended. It may then never unlock. */
    private var isEndReported = false

    /** Whether the thread has an acquisition to undo. */
    val isLocked: Boolean
        @Synchronized get() = acquisitions > 0

    private val isUnused: Boolean get() = acquisitions == 0L && transactions == 0

    /** Returns whether the thread has the lock and its lease is valid. */
    @Synchronized
    fun reportHeld(): Boolean {
        val isHeld = lease.isHeld
        if (!isHeld) reportEnd()
        return isHeld && isLocked
    }

    /**
     * Counts another acquisition. Returns false if the thread needs a new lease instead.
     *
     * @throws LockLostException if the thread does not know yet that the lease has ended.
     */
    @Synchronized
    fun reenter(): Boolean {
        if (isUnused) return false
        if (isEndReported) {
            // The store may still have the lease, which would block the new one.
            lease.releaseInBackground()
            return false
        }
        try {
            lease.check()
        } catch (error: LockLostException) {
            reportEnd()
            throw error
        }
        acquisitions++
        return true
    }

    /** Undoes one acquisition, and throws if the lease was lost. */
    fun unlock() {
        releaseIfUnused { acquisitions-- }
        if (lease.lostReason != null) throw lease.lostError()
    }

    @Synchronized
    fun joinTransaction() {
        transactions++
    }

    /** Throws if this releases a lease that was lost. */
    fun leaveTransaction() = releaseIfUnused { transactions-- }

    private inline fun releaseIfUnused(decrement: () -> Unit) {
        val shouldRelease = synchronized(this) {
            decrement()
            isUnused
        }
        if (shouldRelease) {
            table.remove(this)
            lease.closeBlocking()
        }
    }

    private fun reportEnd() {
        isEndReported = true
        lease.interrupts.removeCaller()
    }
}

/**
 * The locks that each thread holds, by name. Each method applies to the current thread. A thread can re-enter a lock through
 * any [JavaLock] that shares this table.
 *
 * Only its thread refers to a hold. If the thread dies, the lease becomes unreachable, and is reported like any other.
 */
internal class ThreadHolds {
    private val holds = ThreadLocal<MutableMap<String, Hold>>()

    /** Makes an unlock happen-before the next acquisition, as Java's `Lock` requires. */
    private val handOffs = AtomicLong()

    operator fun get(name: String): Hold? = holds.get()?.get(name)

    fun add(lease: Lease): Hold {
        handOffs.get()
        val byName = holds.get() ?: HashMap<String, Hold>().also(holds::set)
        return Hold(lease, this).also { byName[lease.name] = it }
    }

    fun remove(hold: Hold) {
        handOffs.incrementAndGet()
        val byName = holds.get() ?: return
        byName.remove(hold.lease.name, hold)
        if (byName.isEmpty()) holds.remove()
    }
}
