package leasehold

import java.nio.file.Path

/**
 * The entry point of leasehold, a distributed lock with fencing tokens.
 *
 *     val client = Leasehold.connect("redis://localhost")
 *     client.withLock("invoice:42", ttl = 30.seconds, wait = 5.seconds) { lease ->
 *         save(row, lease.fencingToken)
 *     }
 *
 * From Java, or from Kotlin without coroutines, use [Client.blocking].
 */
public object Leasehold {
    /**
     * Creates a client. It connects on the first request; use [Client.ping] to check the store earlier.
     *
     *     val client = Leasehold.connect("redis://localhost", retry = RetryPolicy(breakerThreshold = 5))
     *
     * @param url a URL such as `redis://host`, `postgres://user@host/database`, `etcd://host`, `sqlite:///path`,
     *   `memory://` (private to the client) or `memory://name` (shared within the process). The default is
     *   `LEASEHOLD_URL`, or else the user's SQLite file `~/.local/state/leasehold/locks.db`. An explicit `null` is an error, so
     *   that an unset variable cannot select a store that excludes no other host.
     * @param deadlockSearchDepth the longest chain of waits that deadlock detection follows, from 1 to 10,000. The default
     *   is 64. Clients that wait for each other should use the same value.
     * @param audit a file to which each force release and release request is appended as JSON, before and after it runs.
     *   If the entry cannot be written, the action fails.
     * @param retry the delays between retries, and the settings of the circuit breaker.
     * @param metrics the groups and labels of the metrics, and the periodic report.
     * @param credentials supplies the user and password of each new connection to Redis or a SQL database.
     * @throws InvalidInputException if the URL is invalid.
     * @throws UnsupportedException if this build does not include the store, or the store cannot use [credentials].
     */
    @JvmSynthetic
    public fun connect(
        url: String? = defaultUrl(),
        deadlockSearchDepth: Int? = null,
        audit: Path? = null,
        retry: RetryPolicy? = null,
        metrics: MetricsOptions? = null,
        credentials: CredentialsProvider? = null,
    ): Client {
        val spec = clientSpec(deadlockSearchDepth, audit, retry).copy(metrics = metrics?.toSpec())
        val storeUrl = url ?: throw invalidInput("the store URL is null: pass a URL, or no argument for the default store")
        val connect = Protocol.connect(storeUrl, spec)
        return Client(if (credentials == null) rootHandle.open(connect) else openWithCredentials(connect, credentials))
    }

    /** Creates a client of the default store, for Java. */
    @JvmStatic
    public fun connect(): Client = connect(defaultUrl())

    /** Creates a client of the store at [url] with the default options, for Java. */
    @JvmStatic
    public fun connect(url: String?): Client = connect(url, ClientOptions())

    /**
     * Creates a client of the store at [url] with [options], for Java.
     *
     *     BlockingClient client = Leasehold.connect("redis://localhost", new ClientOptions().deadlockSearchDepth(100)).blocking();
     *
     * @throws InvalidInputException if the URL is null or invalid, or an option is invalid.
     * @throws UnsupportedException if this build does not include the store.
     */
    @JvmStatic
    public fun connect(url: String?, options: ClientOptions): Client = options.connect(url)

    /**
     * Returns the URL that [connect] uses by default, so that Java can combine it with other arguments.
     *
     * @throws InvalidInputException if `LEASEHOLD_URL` is empty.
     */
    @JvmStatic
    public fun defaultUrl(): String {
        // The core logs its choice of the SQLite file.
        Log.forwardCoreEvents()
        return rootHandle.callLocal(Protocol.defaultUrl(ignoreEnvironment = false))
    }
}

/** Returns the options for a new client or manager, and makes sure that its log events are forwarded. */
internal fun clientSpec(deadlockSearchDepth: Int? = null, audit: Path? = null, retry: RetryPolicy? = null): ClientSpec {
    Log.forwardCoreEvents()
    return ClientSpec("kotlin", auditFile = audit?.toString(), deadlockSearchDepth = deadlockSearchDepth, retry = retry?.toSpec())
}
