package leasehold

import java.time.Duration
import java.util.Optional
import java.util.function.Consumer

/** The result for one lock of [BlockingClient.tryAcquireEach]. If it has neither a lease nor an error, the lock is busy. */
public class TryAcquireResult internal constructor(
    /** The lease, if the lock was acquired. It is never null, which try-with-resources would accept. */
    public val lease: Optional<BlockingLease>,
    /** The error, if the attempt failed. */
    public val error: LockException?,
)

/**
 * The blocking API of a [MultiLease].
 *
 *     try (BlockingMultiLease leases = client.acquireAll(List.of(client.lock("a"), client.lock("b")))) {
 *         save(row, leases.get(0).getFencingToken());
 *     }
 */
public class BlockingMultiLease internal constructor(private val leases: MultiLease) :
    AbstractList<BlockingLease>(),
    AutoCloseable {
    internal val combined = BlockingLease(leases.combined)
    private val parts = leases.map(::BlockingLease)

    override val size: Int get() = parts.size

    override fun get(index: Int): BlockingLease = parts[index]

    /** Whether all leases are valid. */
    public val isHeld: Boolean get() = combined.isHeld

    /** How long all leases stay valid without a renewal. */
    public val remaining: Duration get() = combined.remaining

    /** Why a lease was lost, or null if none was. */
    public val lostReason: LostReason? get() = combined.lostReason

    /** Calls [callback] once if any lease is lost. */
    public fun onLost(callback: Consumer<LostReason>): Unit = combined.onLost(callback)

    /** Makes the loss of any lease interrupt the calling thread. See [BlockingLease.interruptOnLoss]. */
    public fun interruptOnLoss(): Unit = combined.interruptOnLoss()

    /** Calls [BlockingLease.check] on each lease. */
    @JvmOverloads
    public fun check(minRemaining: Duration = Duration.ZERO): Unit = combined.check(minRemaining)

    /** Calls [BlockingLease.extend] on each lease. */
    @Throws(InterruptedException::class)
    public fun extend(ttl: Duration): Unit = combined.extend(ttl)

    /** Calls [BlockingLease.touch] on each lease. */
    public fun touch(): Unit = combined.touch()

    /** Calls [BlockingLease.cancelMinHold] on each lease. */
    public fun cancelMinHold(): Unit = combined.cancelMinHold()

    /** Releases all leases in one request. Returns [ReleaseStatus.LOST] if any was lost. */
    public fun release(): ReleaseStatus = combined.release()

    /** Releases all leases, and throws [LockLostException] if any was lost. See [BlockingLease.close]. */
    override fun close(): Unit = combined.close()

    override fun toString(): String = leases.toString()
}
