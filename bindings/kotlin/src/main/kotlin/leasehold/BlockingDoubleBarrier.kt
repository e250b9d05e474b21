package leasehold

import java.time.Duration

/**
 * The blocking API of a [DoubleBarrier]. Every wait is unlimited by default.
 *
 *     try (BlockingBarrierGuard guard = client.doubleBarrier("step", 3).enter(Duration.ofMinutes(1))) {
 *         compute();
 *         guard.leave();
 *     }
 */
public class BlockingDoubleBarrier internal constructor(private val barrier: DoubleBarrier) {
    /** The barrier's name. */
    public val name: String get() = barrier.name

    /**
     * Waits until all parties have arrived.
     *
     * @throws LockTimeoutException if [wait] expires.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun enter(wait: Duration? = null): BlockingBarrierGuard =
        BlockingBarrierGuard(barrier.attempt(wait?.toWaitText()).block())

    /** Enters the barrier, runs [body], and leaves. See [DoubleBarrier.withBarrier]. */
    @JvmOverloads
    @Throws(Exception::class)
    public fun <T> withBarrier(wait: Duration? = null, body: LockCallback<BlockingBarrierGuard, T>): T =
        enter(wait).runScoped { guard -> body.run(guard).also { guard.leave(wait) } }

    override fun toString(): String = barrier.toString()
}

/** The blocking API of a [BarrierGuard]. Closing it leaves without waiting for the other members. */
public class BlockingBarrierGuard internal constructor(private val guard: BarrierGuard) : BlockingLease(guard) {
    /** Leaves the barrier, and waits until all members have left. See [BarrierGuard.leave]. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun leave(wait: Duration? = null): Unit = guard.leaveBlocking(wait?.toWaitText())
}
