package leasehold

import java.util.Collections
import java.util.WeakHashMap

/**
 * A thread's lease of a [JavaLock]. It is released when the thread has undone all its acquisitions, and all transactions that
 * use it have completed. It is synchronized, because JTA may complete a transaction on another thread.
 */
internal class Hold(val lease: Lease, private val table: ThreadHolds) {
    val thread: Thread = Thread.currentThread()

    private var acquisitions = 1L
    private var transactions = 0

    /** The number of running blocks that end with an unlock. */
    private var blocks = 0

    /** Whether the thread was told that the lease has ended. */
    private var isEndReported = false

    /** Whether the thread may never unlock. Outside a block, the lease must then not fail its later transactions. */
    private var isGivenUp = false

    /** Whether the thread has an acquisition to undo. */
    val isLocked: Boolean
        @Synchronized get() = acquisitions > 0

    /** Whether the thread may be working under the lease. */
    val isInUse: Boolean
        @Synchronized get() = blocks > 0 || transactions > 0 || (isLocked && !isGivenUp)

    private val isUnused: Boolean get() = acquisitions == 0L && transactions == 0

    /** Returns whether the thread has the lock and its lease is valid. */
    @Synchronized
    fun reportHeld(): Boolean {
        val isHeld = lease.isHeld
        if (!isHeld) {
            reportEnd()
            giveUp()
        }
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
    fun giveUp() {
        isGivenUp = true
    }

    /** Runs [body] as work under the lease, even if the thread learns of a loss meanwhile. */
    fun <T> runBlock(body: () -> T): T {
        synchronized(this) { blocks++ }
        try {
            return body()
        } finally {
            synchronized(this) { blocks-- }
        }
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

/** The locks that each thread holds, by name. A thread can re-enter a lock through any [JavaLock] that shares this table. */
internal class ThreadHolds {
    /** Its monitor also makes an unlock happen-before the next acquisition, as Java's `Lock` requires. */
    private val holds = Collections.synchronizedMap(HashMap<Pair<Thread, String>, Hold>())

    /** Returns the current thread's hold. */
    operator fun get(name: String): Hold? = holds[Thread.currentThread() to name]

    /** Records a lease of the current thread. */
    fun add(lease: Lease): Hold {
        val hold = Hold(lease, this)
        val replaced = holds.put(hold.thread to lease.name, hold)
        replaced?.giveUp()
        EXIT_WATCH.get().holds.add(hold)
        UsedLeases.add(lease)
        return hold
    }

    fun remove(hold: Hold) {
        holds.remove(hold.thread to hold.lease.name, hold)
    }
}

/** Returns the leases of all [JavaLock]s under which the current thread may be working. */
internal fun lockedLeases(): List<Lease> {
    val holds = EXIT_WATCH.get().holds
    return synchronized(holds) { holds.toList() }.filter { it.isInUse }.map { it.lease }
}

private val EXIT_WATCH: ThreadLocal<ExitWatch> = ThreadLocal.withInitial(::ExitWatch)

/** Warns of the locks that a thread left locked. It becomes unreachable when the thread ends, which clears its thread locals. */
private class ExitWatch {
    /** Weak, so that the lease of an unreachable [JavaLock] is still detected. */
    val holds: MutableSet<Hold> = Collections.synchronizedSet(Collections.newSetFromMap(WeakHashMap()))

    init {
        warnWhenUnreachable(this, holds)
    }
}

private fun warnWhenUnreachable(watch: ExitWatch, holds: Set<Hold>) = CLEANER.register(watch) {
    val remaining = synchronized(holds) { holds.filter { it.isLocked && it.lease.isHeld } }
    for (hold in remaining) {
        Log.warn(
            "thread ${quote(hold.thread.name)} ended without unlocking lock ${quote(hold.lease.name)}; " +
                "the lock stays held until maxHold or the end of the process",
        )
    }
}
