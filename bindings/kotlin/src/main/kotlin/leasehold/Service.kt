package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.emitAll
import kotlinx.coroutines.flow.flow
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle

/**
 * The registry of a service's live instances, from [Client.service].
 *
 *     client.service("api").withRegistration(metadata = mapOf("address" to "10.0.0.7")) { serve() }
 */
public class Service internal constructor(
    internal val handle: Handle,
    /** The service's name. */
    public val name: String,
) {
    /**
     * Registers an instance until its lease ends. Release the result in `finally`, or use [withRegistration].
     *
     * @param id the instance's id, without a slash. The default is random.
     * @param metadata what the instance publishes, such as its address.
     * @param ttl how long an instance that has crashed stays listed. The default is 30 s.
     * @param wait how long to wait if another instance has the same id. The default is unlimited.
     * @throws LockTimeoutException if the wait expires.
     * @throws InvalidInputException if an argument is invalid, or the ids and metadata of all instances exceed 64 KiB.
     */
    public suspend fun register(
        id: String? = null,
        metadata: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        wait: Duration? = null,
    ): Registration = attempt(id, metadata, ttl?.toText(), wait?.toWaitText()).await()

    /** Calls [register], runs [block], and deregisters. A loss is handled as in [Lock.withLock]. */
    public suspend fun <T> withRegistration(
        id: String? = null,
        metadata: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        wait: Duration? = null,
        block: suspend CoroutineScope.(Registration) -> T,
    ): T {
        val registration = register(id, metadata, ttl, wait)
        return runWithLease(registration) { block(registration) }
    }

    /**
     * Returns the live instances, sorted by id.
     *
     *     val addresses = client.service("api").instances().map { it.metadataMap["address"] }
     */
    public suspend fun instances(): List<ServiceInstance> = handle.call(Protocol.serviceList(name), name)

    /**
     * Emits the live instances, and the whole list again after each change. It may conflate changes, and never completes.
     *
     *     client.service("api").watch().collect { instances -> println(instances.map { it.id }) }
     */
    public fun watch(): Flow<List<ServiceInstance>> = flow { changes().use { emitAll(it.asFlow()) } }

    override fun toString(): String = "<Service ${quote(name)}>"

    internal fun changes() = EventStream(handle, Protocol.serviceChanges(name), name)

    internal fun attempt(id: String?, metadata: Map<String, String>, ttl: String?, wait: String?): Attempt<Registration> =
        Attempt(handle, Protocol.serviceRegister(name, metadata.toInput(), id, ttl, wait), name) { Registration(it) }
}

/** The lease of a service's instance. Releasing it deregisters the instance. */
public class Registration internal constructor(native: LeaseHandle) : Lease(native.name(), native) {
    /** The instance's id. */
    public val id: String = handle.callLocal(Protocol.serviceInstanceId(), name)

    /**
     * Replaces all metadata of the instance.
     *
     * @throws LockLostException if the lease has ended.
     */
    public suspend fun setMetadata(metadata: Map<String, String>): Unit =
        handle.call(Protocol.serviceSetMetadata(metadata.toInput()), name)
}

internal fun Map<String, String>.toInput() = map { ServiceMetadataInput(it.key, it.value) }
