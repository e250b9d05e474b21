package leasehold

import java.time.Duration

/** The blocking API of a [Service]. */
public class BlockingService internal constructor(private val service: Service) {
    /** The service's name. */
    public val name: String get() = service.name

    /** Registers an instance. Use the result in try-with-resources. See [Service.register]. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun register(
        id: String? = null,
        metadata: Map<String, String> = emptyMap(),
        ttl: Duration? = null,
        wait: Duration? = null,
    ): BlockingRegistration = BlockingRegistration(service.attempt(id, metadata, ttl?.toText(), wait?.toWaitText()).block())

    /** Returns the live instances, sorted by id. */
    @Throws(InterruptedException::class)
    public fun instances(): List<ServiceInstance> = service.handle.callBlocking(Protocol.serviceList(name), name)

    /** Returns a watcher of the instances. It does not need to be closed. */
    public fun watch(): BlockingServiceWatcher = BlockingServiceWatcher(service.changes())

    override fun toString(): String = service.toString()
}

/** The blocking API of a [Registration]. Closing it deregisters the instance. */
public class BlockingRegistration internal constructor(registration: Registration) : BlockingLease(registration) {
    /** The instance's id. */
    public val id: String = registration.id

    /** Replaces all metadata of the instance. */
    @Throws(InterruptedException::class)
    public fun setMetadata(metadata: Map<String, String>): Unit = send(Protocol.serviceSetMetadata(metadata.toInput()))
}

/** Reports the changes of a service's instances. See [Service.watch]. */
public class BlockingServiceWatcher internal constructor(private val changes: EventStream<List<ServiceInstance>>) {
    /** Returns the live instances on the first call, and waits for a change on later calls. */
    @Throws(InterruptedException::class)
    public fun next(): List<ServiceInstance> = checkNotNull(changes.nextBlocking())
}
