package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.flow.Flow
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle

/**
 * The leases from [Client.acquireAll], in the order in which the locks were given. Each has its own fencing token.
 *
 *     client.withLocks(listOf(client.lock("a"), client.lock("b"))) { leases -> println(leases.map { it.fencingToken }) }
 */
public class MultiLease internal constructor(internal val combined: Lease) : AbstractList<Lease>() {
    override val size: Int get() = combined.parts.size

    override fun get(index: Int): Lease = combined.parts[index]

    /** Whether all leases are valid. */
    public val isHeld: Boolean get() = combined.isHeld

    /** How long all leases stay valid without a renewal. It is infinite for an empty list. */
    public val remaining: Duration get() = combined.remaining

    /** Why a lease was lost, or null if none was. */
    public val lostReason: LostReason? get() = combined.lostReason

    /** Emits the first loss, or the release of all leases. See [Lease.events]. */
    public val events: Flow<LeaseEvent> get() = combined.events

    /** Calls [callback] once if any lease is lost. See [Lease.onLost]. */
    public fun onLost(callback: (LostReason) -> Unit): Unit = combined.onLost(callback)

    /** Calls [Lease.check] on each lease. */
    public fun check(minRemaining: Duration = Duration.ZERO): Unit = combined.check(minRemaining)

    /** Calls [Lease.extend] on each lease. */
    public suspend fun extend(ttl: Duration): Unit = combined.extend(ttl)

    /** Calls [Lease.touch] on each lease. */
    public fun touch(): Unit = combined.touch()

    /** Calls [Lease.cancelMinHold] on each lease. */
    public fun cancelMinHold(): Unit = combined.cancelMinHold()

    /** Releases all leases in one request. Returns [ReleaseStatus.LOST] if any was lost. */
    public suspend fun release(): ReleaseStatus = combined.release()

    override fun toString(): String = "<MultiLease of ${quote(combined.name)}, ${combined.describeState()}>"
}

/** Locks of one client that are requested together. */
internal class MultiLockSpec(private val client: Handle, locks: Iterable<Lock>) {
    private val specs = locks.map { it.specFor(client) }
    private val name = specs.joinToString(", ") { it.name }

    fun all(wait: String? = null, tryOnly: Boolean? = null): Attempt<MultiLease> =
        Attempt(client, Protocol.acquireAll(specs, tryOnly, wait), name) { MultiLease(combine(it)) }

    fun each(): Attempt<List<Result<Lease?>>> = Attempt(client, Protocol.tryAcquireEach(specs), name) { native ->
        val combined = combine(native)
        combined.handle.callLocal(Protocol.eachResults()).zip(specs) { (part, error), spec ->
            if (error != null) Result.failure(error.forLock(spec.name)) else Result.success(part?.let(combined.parts::get))
        }
    }

    private fun combine(native: LeaseHandle): Lease =
        Lease(name, native).also { combined -> combined.parts = native.parts().map { Lease(it.name(), it, combined) } }
}
