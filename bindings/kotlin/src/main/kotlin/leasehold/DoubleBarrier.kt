package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.CoroutineScope
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle

/**
 * A reusable barrier that its parties enter together and leave together, from [Client.doubleBarrier].
 *
 *     client.doubleBarrier("step", parties = 3).withBarrier(wait = 1.minutes) { compute() }
 */
public class DoubleBarrier internal constructor(
    private val handle: Handle,
    private val spec: LockSpec,
    /** The number of members that the barrier waits for. */
    public val parties: Int,
) {
    /** The barrier's name. */
    public val name: String get() = spec.name

    /**
     * Waits until all parties have arrived. Call [BarrierGuard.leave] afterwards, or use [withBarrier]. A cancelled caller
     * withdraws from the barrier.
     *
     *     val guard = client.doubleBarrier("step", parties = 3).enter()
     *     try {
     *         compute()
     *         guard.leave()
     *     } finally {
     *         guard.release()
     *     }
     *
     * @param wait the longest wait, by default unlimited.
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if an option is invalid, or the name is in use with other parties or as another type.
     */
    public suspend fun enter(wait: Duration? = null): BarrierGuard = attempt(wait?.toWaitText()).await()

    /**
     * Enters the barrier, runs [block], and leaves. Entering and leaving each take at most [wait]. If the block throws, it
     * leaves without waiting for the other members. A loss is handled as in [Lock.withLock].
     *
     * @param wait the longest wait, by default unlimited.
     * @throws LockTimeoutException if a wait expires.
     * @throws LockLostException if the lease was lost.
     */
    public suspend fun <T> withBarrier(wait: Duration? = null, block: suspend CoroutineScope.(BarrierGuard) -> T): T {
        val guard = enter(wait)
        return runWithLease(guard) { block(guard).also { guard.leave(wait) } }
    }

    override fun toString(): String = "<DoubleBarrier ${quote(name)} of $parties>"

    internal fun attempt(wait: String?): Attempt<BarrierGuard> =
        Attempt(handle, Protocol.enterBarrier(spec.copy(options = spec.options.copy(wait = wait)), parties), name) { BarrierGuard(name, it) }
}

/** Membership of a [DoubleBarrier]. [leave] waits for the other members, and [release] does not. */
public class BarrierGuard internal constructor(name: String, native: LeaseHandle) : Lease(name, native) {
    /**
     * Leaves the barrier, and waits until all members have left or their leases have expired. The member has left even
     * after a timeout or a cancellation. Call it again to continue waiting.
     *
     * @param wait the longest wait, by default unlimited.
     * @throws LockTimeoutException if the wait expires.
     * @throws LockLostException if the lease was lost, so the other members may have continued without this one.
     */
    public suspend fun leave(wait: Duration? = null): Unit =
        leaveWith { handle.call(Protocol.leaveBarrier(wait?.toWaitText()), name) }

    internal fun leaveBlocking(wait: String?) = leaveWith { handle.callBlocking(Protocol.leaveBarrier(wait), name) }

    private inline fun leaveWith(send: () -> Unit) {
        val error = runCatching(send).exceptionOrNull()
        if (error?.isCancellation() == true) {
            releaseInBackground()
        } else if (!isHeld) {
            // If only the store knew of the loss, the error is its only sign.
            finish(if (lostReason != null || error is LockLostException) ReleaseStatus.LOST else ReleaseStatus.RELEASED)
        }
        if (error != null) throw error
    }
}
