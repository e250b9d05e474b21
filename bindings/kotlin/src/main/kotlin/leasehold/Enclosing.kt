/**
 * The leases under which the caller runs.
 *
 * A closing client lets the work under a lease take further locks, and does not wait for the leases of the code that
 * closes it. A recipe's function must not wait for its own lock. The core decides both, from the leases that a message's
 * handle has.
 */
package leasehold

import kotlinx.coroutines.asContextElement
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle
import java.util.Collections
import java.util.WeakHashMap
import kotlin.coroutines.CoroutineContext

/** The leases of the enclosing `withLock` calls and their like. */
private val ENCLOSING: ThreadLocal<List<Lease>> = ThreadLocal.withInitial(::emptyList)

/** The leases that this thread has acquired with a blocking call. */
private val ACQUIRED: ThreadLocal<MutableSet<LeaseHandle>> = ThreadLocal.withInitial { Collections.newSetFromMap(WeakHashMap()) }

private fun enter(lease: Lease): List<Lease> {
    lease.native.setScoped()
    UsedLeases.add(lease)
    return ENCLOSING.get() + lease
}

internal fun enclosingLeases(): List<Lease> = ENCLOSING.get()

/** Returns the context for the coroutine that [lease] protects. */
internal fun contextUnder(lease: Lease): CoroutineContext = ENCLOSING.asContextElement(enter(lease))

/** Returns the context for background work, for which no enclosing block waits. */
internal fun contextOutsideLeases(): CoroutineContext = ENCLOSING.asContextElement(emptyList())

/** Runs [body] as the work that this lease protects, and then closes the lease. */
internal fun <L : BlockingLease, T> L.runScoped(body: (L) -> T): T = use { runUnder(lease) { body(this) } }

internal fun <T> BlockingMultiLease.runScoped(body: (BlockingMultiLease) -> T): T =
    use { runUnder(combined.lease) { body(this) } }

private inline fun <T> runUnder(lease: Lease, body: () -> T): T {
    val outer = ENCLOSING.get()
    ENCLOSING.set(enter(lease))
    try {
        return requireFinished(lease.name, body())
    } catch (error: InterruptedException) {
        throw if (lease.interrupts.hasInterruptedCaller) lease.lostError().apply { addSuppressed(error) } else error
    } finally {
        ENCLOSING.set(outer)
    }
}

internal fun recordBlockingAcquire(lease: LeaseHandle) {
    ACQUIRED.get().add(lease)
}

/** Returns a new handle that also has the enclosing leases, or null if there are none. */
internal fun Handle.withEnclosingLeases(): Handle? = withLeases(enclosingLeases().map(Lease::native))

/** Returns a handle that also has the enclosing leases, and those that this thread has acquired. */
internal fun Handle.withThreadsLeases(): Handle = withLeases(enclosingLeases().map(Lease::native) + ACQUIRED.get()) ?: this

private fun Handle.withLeases(leases: List<LeaseHandle>): Handle? = if (leases.isEmpty()) null else under(leases)
