package leasehold

import java.util.Optional

/**
 * The blocking API of an [Election].
 *
 *     try (BlockingLeadership leadership = client.election("primary").campaign("10.0.0.7:5432")) {
 *         leadership.interruptOnLoss();
 *         serve();
 *     }
 */
public class BlockingElection internal constructor(private val election: Election) {
    /** The election's name. */
    public val name: String get() = election.name

    /**
     * Waits to become the leader, and publishes [value]. Use the result in try-with-resources.
     *
     * @param value what observers see, at most 60 KiB.
     * @throws LockTimeoutException if the wait expires.
     */
    @Throws(InterruptedException::class)
    public fun campaign(value: ByteArray): BlockingLeadership = BlockingLeadership(election.attempt(value).block())

    /** Waits to become the leader, and publishes [value] as UTF-8. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun campaign(value: String = ""): BlockingLeadership = campaign(encodeValue(value))

    /** Becomes the leader if there is none, and returns an empty result otherwise. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryCampaign(value: ByteArray): Optional<BlockingLeadership> =
        Optional.ofNullable(election.attempt(value, tryOnly = true).blockOrNull()?.let(::BlockingLeadership))

    /** Becomes the leader if there is none, and publishes [value] as UTF-8. */
    @JvmOverloads
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryCampaign(value: String = ""): Optional<BlockingLeadership> = tryCampaign(encodeValue(value))

    /** Calls [campaign], runs [body], and resigns, like [BlockingClient.withLock]. */
    @Throws(Exception::class)
    public fun <T> withLeadership(value: String, body: LockCallback<BlockingLeadership, T>): T =
        campaign(value).runScoped(body::run)

    /** Returns the current leader, or null if there is none. */
    @Throws(InterruptedException::class)
    public fun leader(): Leader? = election.handle.callBlocking(Protocol.getLeader(name), name)

    /** Returns an observer of the leader. It does not need to be closed. */
    public fun observe(): BlockingLeaderObserver = BlockingLeaderObserver(election.changes())

    override fun toString(): String = election.toString()
}

/** The blocking API of a [Leadership]. Closing it resigns. */
public class BlockingLeadership internal constructor(leadership: Leadership) : BlockingLease(leadership) {
    /** Whether this process is still the leader. */
    public val isLeader: Boolean get() = isHeld

    /** Publishes a new [value]. See [Leadership.proclaim]. */
    @Throws(InterruptedException::class)
    public fun proclaim(value: ByteArray): Unit = send(Protocol.proclaim(value))

    /** Publishes a new [value] as UTF-8. */
    @Throws(InterruptedException::class)
    public fun proclaim(value: String): Unit = proclaim(encodeValue(value))

    /** Ends the leadership, and notifies the observers. */
    public fun resign(): ReleaseStatus = release()
}

/**
 * Reports the changes of an election's leader. See [Election.observe].
 *
 *     BlockingLeaderObserver observer = client.election("primary").observe();
 *     while (true) {
 *         Leader leader = observer.next();
 *         System.out.println(leader == null ? "no leader" : Records.getText(leader));
 *     }
 */
public class BlockingLeaderObserver internal constructor(private val changes: EventStream<Leader?>) {
    /**
     * Returns the current leader on the first call, and waits for a change on later calls. Null means that there is no
     * leader. It can be called again after an interrupt or an error, and misses nothing.
     */
    @Throws(InterruptedException::class)
    public fun next(): Leader? = changes.nextBlocking()
}
