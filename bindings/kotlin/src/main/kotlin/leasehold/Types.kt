/** The value types that are not generated, and extensions of those that are. */
@file:JvmName("Records")

package leasehold

import java.math.BigInteger

/** The stable code, such as `store_unreachable`, which is the same in every language. */
public val LostReason.code: String get() = name.lowercase()

/** The leader's value, decoded as UTF-8. */
public val Leader.text: String get() = value.decodeToString()

/** The instance's metadata, by key. */
public val ServiceInstance.metadataMap: Map<String, String> get() = metadata.associate { it.key to it.value }

/** Returns the result of the action of [step], or null if it has not succeeded. */
public fun <R> SagaStatus.result(step: String, codec: Codec<R>): R? = results.decode(step, codec)

/** Returns the result of the action of [step], decoded from JSON, or null if it has not succeeded. */
public inline fun <reified R> SagaStatus.result(step: String): R? = result(step, Codec.json<R?>())

/** Whether the store responded. */
public val StoreHealth.isReachable: Boolean get() = roundTrip != null

/** The end of a lease, from [Lease.events]. */
public sealed interface LeaseEvent {
    /** The lease was released, with the given [status]. */
    public data class Released(val status: ReleaseStatus) : LeaseEvent

    /** The lease ended before its release. */
    public data class Lost(val reason: LostReason) : LeaseEvent

    /** The lease was [detached][Lease.detach], and the lock is still held. */
    public data object Detached : LeaseEvent
}

/**
 * An identity for the locks of one unit of work, from [Client.newOwner]. Reentrancy and deadlock detection use it instead
 * of the thread or coroutine.
 *
 * @property id an unsigned 128-bit number, which may be passed to another process.
 */
public class Owner(public val id: BigInteger) {
    init {
        if (id.signum() < 0 || id.bitLength() > 128) {
            throw invalidInput("the owner id is $id: expected an unsigned number of at most 128 bits")
        }
    }

    override fun equals(other: Any?): Boolean = other is Owner && other.id == id

    override fun hashCode(): Int = id.hashCode()

    override fun toString(): String = "Owner($id)"
}

internal fun Owner.toHex(): String = id.toString(16)

internal fun ownerOf(hex: String): Owner = Owner(hex.toBigInteger(16))
