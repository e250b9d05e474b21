package leasehold

import java.nio.file.Path

/**
 * Immutable client options, for Java. Each method returns a changed copy. See [Leasehold.connect] for the details.
 *
 *     ClientOptions options = new ClientOptions().audit(Path.of("audit.jsonl")).retry(new RetryPolicy().breakerThreshold(5));
 *     BlockingClient client = Leasehold.connect("redis://localhost", options).blocking();
 */
@CheckReturnValue
public class ClientOptions private constructor(private val values: Values) {
    /** Creates the default options. */
    public constructor() : this(Values())

    private data class Values(
        val deadlockSearchDepth: Int? = null,
        val audit: Path? = null,
        val retry: RetryPolicy? = null,
        val metrics: MetricsOptions? = null,
        val credentials: CredentialsProvider? = null,
    )

    /** Sets the longest chain of waits that deadlock detection follows, from 1 to 10,000. The default is 64. */
    public fun deadlockSearchDepth(depth: Int): ClientOptions = ClientOptions(values.copy(deadlockSearchDepth = depth))

    /** Sets the file to which each force release and release request is appended as JSON. */
    public fun audit(file: Path): ClientOptions = ClientOptions(values.copy(audit = file))

    /** Sets the delays between retries, and the settings of the circuit breaker. */
    public fun retry(policy: RetryPolicy): ClientOptions = ClientOptions(values.copy(retry = policy))

    /** Sets the groups and labels of the metrics, and the periodic report. */
    public fun metrics(options: MetricsOptions): ClientOptions = ClientOptions(values.copy(metrics = options))

    /** Sets the source of the user and password of each new connection to Redis or a SQL database. */
    public fun credentials(provider: CredentialsProvider): ClientOptions = ClientOptions(values.copy(credentials = provider))

    internal fun connect(url: String?): Client =
        with(values) { Leasehold.connect(url, deadlockSearchDepth, audit, retry, metrics, credentials) }
}
