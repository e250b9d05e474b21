package leasehold

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.emitAll
import kotlinx.coroutines.flow.flow
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle

/**
 * A leader election, from [Client.election]. The leader holds a lock, and publishes a value such as its address.
 *
 *     val election = client.election("primary", ttl = 10.seconds)
 *     election.withLeadership("10.0.0.7:5432") { leadership -> save(row, leadership.fencingToken) }
 */
public class Election internal constructor(internal val handle: Handle, private val spec: LockSpec) {
    /** The name of the election and of its lock. */
    public val name: String get() = spec.name

    /**
     * Waits to become the leader, and publishes [value]. Call [Leadership.resign] in `finally`, or use [withLeadership].
     * Cancellation is handled as in [Lock.acquire].
     *
     * @param value what observers see, at most 60 KiB.
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if an option or the value is invalid, or the name is in use as another type.
     */
    public suspend fun campaign(value: ByteArray): Leadership = attempt(value).await()

    /**
     * Waits to become the leader, and publishes [value] as UTF-8.
     *
     *     val leadership = election.campaign("10.0.0.7:5432")
     *     try {
     *         serve()
     *     } finally {
     *         leadership.resign()
     *     }
     */
    public suspend fun campaign(value: String = ""): Leadership = campaign(encodeValue(value))

    /** Becomes the leader without waiting. Returns null if there is a leader. */
    @CheckReturnValue
    public suspend fun tryCampaign(value: ByteArray): Leadership? = attempt(value, tryOnly = true).awaitOrNull()

    /** Becomes the leader without waiting, and publishes [value] as UTF-8. Returns null if there is a leader. */
    @CheckReturnValue
    public suspend fun tryCampaign(value: String = ""): Leadership? = tryCampaign(encodeValue(value))

    /**
     * Calls [campaign], runs [block], and resigns. A loss is handled as in [Lock.withLock].
     *
     * @param value what observers see, at most 60 KiB.
     * @throws LockTimeoutException if the wait expires.
     * @throws LockLostException if the leadership was lost.
     */
    public suspend fun <T> withLeadership(value: ByteArray, block: suspend CoroutineScope.(Leadership) -> T): T {
        val leadership = campaign(value)
        return runWithLease(leadership) { block(leadership) }
    }

    /** Runs [block] as the leader, and publishes [value] as UTF-8. */
    public suspend fun <T> withLeadership(value: String = "", block: suspend CoroutineScope.(Leadership) -> T): T =
        withLeadership(encodeValue(value), block)

    /**
     * Returns the current leader, or null if there is none.
     *
     *     println(election.leader()?.text)
     */
    public suspend fun leader(): Leader? = handle.call(Protocol.getLeader(name), name)

    /**
     * Emits the current leader, and then each change of the leader or its value. Null means that there is no leader.
     *
     * Rapid changes may be conflated. A crashed or force-released leader is reported when its lease would have expired, or
     * when the next one is elected. The flow never completes, and throws if the store is unavailable for 15 s.
     *
     *     election.observe().collect { leader -> println(leader?.text ?: "no leader") }
     */
    public fun observe(): Flow<Leader?> = flow { changes().use { emitAll(it.asFlow()) } }

    override fun toString(): String = "<Election ${quote(name)}>"

    internal fun changes() = EventStream(handle, Protocol.leaderChanges(name), name)

    internal fun attempt(value: ByteArray, tryOnly: Boolean? = null): Attempt<Leadership> =
        Attempt(handle, Protocol.campaign(spec, value, tryOnly), name) { Leadership(name, it) }
}

/** The lease of an election's leader. Send its [fencingToken] with every write that only the leader may make. */
public class Leadership internal constructor(name: String, native: LeaseHandle) : Lease(name, native) {
    /** Whether this process is still the leader. It is the same as [isHeld]. */
    public val isLeader: Boolean get() = isHeld

    /**
     * Publishes a new [value] of at most 60 KiB. After a store error, observers may see either value.
     *
     * @throws LockLostException if the leadership has ended.
     */
    public suspend fun proclaim(value: ByteArray): Unit = handle.call(Protocol.proclaim(value), name)

    /** Publishes a new [value] as UTF-8. */
    public suspend fun proclaim(value: String): Unit = proclaim(encodeValue(value))

    /** Ends the leadership, and notifies the observers. It is the same as [release]. */
    public suspend fun resign(): ReleaseStatus = release()
}

internal fun encodeValue(value: String): ByteArray = requireUnicode("value", value).encodeToByteArray()
