package leasehold

import java.time.Duration
import java.util.function.Consumer
import kotlin.time.toJavaDuration
import kotlin.time.toKotlinDuration

/**
 * The blocking API of a [Lease], which documents each member in full.
 *
 *     try (BlockingLease lease = client.acquire("import")) {
 *         lease.check(Duration.ofSeconds(5));
 *         save(row, lease.getFencingToken());
 *     }
 */
public open class BlockingLease internal constructor(internal val lease: Lease) : AutoCloseable {
    /** The lock's name. */
    public val name: String get() = lease.name

    /** A number that increases with every grant. Reading it throws [UnsupportedException] if the lease has none. */
    public val fencingToken: Long get() = lease.fencingToken

    /** Whether the lease was granted without the store. See [Lease.isDegraded]. */
    public val isDegraded: Boolean get() = lease.isDegraded

    /** The mode in which the lock is held. */
    public val mode: LockMode get() = lease.mode

    /** For a read lease, at least the previous writer's fencing token, and below the next one's. Otherwise null. */
    public val epoch: Long? get() = lease.epoch

    /** The owner with which the lock was acquired. */
    public val owner: Owner? get() = lease.owner

    /** Whether the lease is valid. Every read checks the clock. */
    public val isHeld: Boolean get() = lease.isHeld

    /** How long the lease stays valid without a renewal. */
    public val remaining: Duration get() = lease.remaining.toJavaDuration()

    /** Why the lease was lost, or null if it was not. */
    public val lostReason: LostReason? get() = lease.lostReason

    /**
     * Calls [callback] once if the lease is lost.
     *
     *     lease.onLost(reason -> System.out.println("lost the lock: " + reason));
     */
    public fun onLost(callback: Consumer<LostReason>): Unit = lease.onLost(callback::accept)

    /**
     * Calls [callback] once when the lease ends, whether it is lost, released or detached. For a leadership, that includes
     * resigning and closing the client. It runs on a background thread, or in the call that ends the lease.
     *
     *     leadership.onEnd(event -> scheduler.pause());
     */
    public fun onEnd(callback: Consumer<LeaseEvent>): Unit = lease.onEnd("end callback", callback::accept)

    /**
     * Makes a loss of the lease interrupt the calling thread, so that work which blocks stops early. If the lease has been
     * lost, the thread is interrupted immediately.
     *
     *     client.withLock("import", lease -> {
     *         lease.interruptOnLoss();
     *         return queue.take();
     *     });
     *
     * `withLock` then throws [LockLostException] in place of the `InterruptedException`. The release clears this interrupt,
     * and none arrives after it. Call this only from a thread that works under the lease until its release.
     */
    public fun interruptOnLoss(): Unit = lease.interruptOnLoss()

    /** Waits for the next release request. Returns null once the lease has ended. An interrupt loses no request. */
    @Throws(InterruptedException::class)
    public fun awaitReleaseRequest(): ReleaseRequest? = lease.requestStream.nextBlocking()

    /** Calls [callback] on a background thread with each release request. */
    public fun onReleaseRequested(callback: Consumer<ReleaseRequest>): Unit = lease.onReleaseRequested(callback::accept)

    /** Throws [LockLostException] unless the lease is valid for at least [minRemaining]. */
    @JvmOverloads
    public fun check(minRemaining: Duration = Duration.ZERO): Unit = lease.check(minRemaining.toKotlinDuration())

    /**
     * Renews the lease now for [ttl], and uses that ttl for later renewals.
     *
     * @param ttl the new ttl, from 10 ms to 365 days, counted from now.
     * @throws LockLostException if the lease has ended.
     */
    @Throws(InterruptedException::class)
    public fun extend(ttl: Duration): Unit = send(Protocol.extend(ttl.toText()))

    /**
     * Turns a write lease into a read lease.
     *
     * @throws LockLostException if the lease has ended.
     */
    @Throws(InterruptedException::class)
    public fun downgrade(): Unit = send(Protocol.downgrade())

    /**
     * Turns the only read lease into a write lease.
     *
     * @throws DeadlockException if there are other readers. The lease is then still a read lease.
     */
    @Throws(InterruptedException::class)
    public fun upgrade(): Unit = send(Protocol.upgrade())

    /** Restarts the `maxHold` timer. */
    public fun touch(): Unit = lease.touch()

    /** Makes the release free the lock immediately despite `minHold`. */
    public fun cancelMinHold(): Unit = lease.cancelMinHold()

    /**
     * Ends this lease without releasing the lock, and returns a single-use ticket for [BlockingClient.resume].
     *
     *     String ticket = client.acquire("export", new LockOptions().ttl(Duration.ofMinutes(5))).detach();
     *
     * @throws UnsupportedException if the lease is re-entered or not fair, or its `minHold` has not passed. It stays held.
     * @throws LockLostException if the lease has ended.
     */
    @Throws(InterruptedException::class)
    public fun detach(): String = lease.detachBlocking()

    /**
     * Releases the lock. It is safe to call repeatedly. It waits for the store for at most a second, even if the thread is
     * interrupted. The interrupt remains set.
     *
     * @return the outcome. Unlike [close], this returns a loss as [ReleaseStatus.LOST] instead of throwing.
     */
    public fun release(): ReleaseStatus = lease.releaseBlocking()

    /**
     * Releases the lock, like [release].
     *
     * @throws LockLostException if the lease was lost.
     */
    override fun close(): Unit = lease.closeBlocking()

    override fun toString(): String = lease.toString()

    internal fun send(request: Request<Unit>) = lease.handle.callBlocking(request, name)
}
