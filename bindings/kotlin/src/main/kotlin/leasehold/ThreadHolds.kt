package leasehold

import java.util.Collections

/** A thread's lease, and the number of its acquisitions that have not been undone. */
internal class Hold(val lease: Lease, var count: Long = 1)

/**
 * The locks that each thread holds, by name. Each method applies to the current thread. A thread can re-enter a lock through
 * any [JavaLock] that shares this table. A lock has an entry only while it is held.
 */
internal class ThreadHolds {
    /** Its monitor also makes an unlock happen-before the next acquisition, as Java's `Lock` requires. */
    private val holds = Collections.synchronizedMap(HashMap<Pair<Thread, String>, Hold>())

    operator fun get(name: String): Hold? = holds[Thread.currentThread() to name]

    operator fun set(name: String, hold: Hold) {
        holds[Thread.currentThread() to name] = hold
    }

    fun remove(name: String) {
        holds.remove(Thread.currentThread() to name)
    }
}
