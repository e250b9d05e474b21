package leasehold

import java.time.Duration

/**
 * The immutable options of a service's instance, for the blocking API. Each method returns a changed copy.
 *
 *     RegistrationOptions options = new RegistrationOptions().id("api-1").metadata(Map.of("address", "10.0.0.7"));
 */
@CheckReturnValue
public class RegistrationOptions private constructor(private val values: Values) {
    /** Creates the default options. */
    public constructor() : this(Values())

    private data class Values(
        val id: String? = null,
        val metadata: Map<String, String> = emptyMap(),
        val ttl: String? = null,
        val wait: String? = null,
    )

    /** Sets the instance's id, without a slash. The default is random. */
    public fun id(id: String): RegistrationOptions = RegistrationOptions(values.copy(id = id))

    /** Sets what the instance publishes, such as its address. */
    public fun metadata(metadata: Map<String, String>): RegistrationOptions = RegistrationOptions(values.copy(metadata = metadata.toMap()))

    /** Sets how long an instance that has crashed stays listed. The default is 30 s. */
    public fun ttl(ttl: Duration): RegistrationOptions = RegistrationOptions(values.copy(ttl = ttl.toText()))

    /** Sets how long to wait if another instance has the same id. The default is unlimited. */
    public fun wait(wait: Duration): RegistrationOptions = RegistrationOptions(values.copy(wait = wait.toWaitText()))

    internal fun attempt(service: Service): Attempt<Registration> = with(values) { service.attempt(id, metadata, ttl, wait) }
}

/**
 * The blocking API of a [Service].
 *
 *     RegistrationOptions options = new RegistrationOptions().metadata(Map.of("address", "10.0.0.7"));
 *     try (BlockingRegistration registration = client.service("api").register(options)) {
 *         serve();
 *     }
 */
public class BlockingService internal constructor(private val service: Service) {
    /** The service's name. */
    public val name: String get() = service.name

    /**
     * Registers an instance. Use the result in try-with-resources. See [Service.register].
     *
     * @throws LockTimeoutException if another instance has the same id until the wait expires.
     * @throws InvalidInputException if an option is invalid, or the ids and metadata of all instances exceed 64 KiB.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun register(options: RegistrationOptions = RegistrationOptions()): BlockingRegistration =
        BlockingRegistration(options.attempt(service).block())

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
