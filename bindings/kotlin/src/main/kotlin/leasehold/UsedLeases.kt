package leasehold

import java.util.WeakHashMap

/** Records the leases that a thread has at any time during a transaction, including those that end before the commit. */
internal object UsedLeases {
    /** Weak, because a failing listener can keep the end of a transaction from being reported. */
    private val open = ThreadLocal<MutableMap<Any, MutableSet<Lease>>>()

    fun begin(transaction: Any) {
        if (open.get() == null) open.set(WeakHashMap())
        open.get()[transaction] = (lockedLeases() + enclosingLeases()).toMutableSet()
    }

    /** Adds [lease] to all transactions of the thread, because it can write to an outer one of another manager. */
    fun add(lease: Lease) {
        open.get()?.values?.forEach { it.add(lease) }
    }

    fun of(transaction: Any): Set<Lease> = open.get()?.get(transaction).orEmpty()

    fun end(transaction: Any) {
        open.get()?.remove(transaction)
    }
}
