package leasehold

import java.time.Duration

/**
 * The options of a client's metrics and statistics.
 *
 *     MetricsOptions options = new MetricsOptions().labels(Map.of("region", "eu")).reportInterval(Duration.ofMinutes(5));
 *
 * @property groups up to 50 prefixes, or patterns with a star. The first that matches a lock's name is its label `group`.
 *   By default, that is the part of the name up to its first colon.
 * @property labels labels that are added to every series.
 * @property reportInterval how often the statistics are logged at the level `INFO`. The default is never.
 * @property enabled whether metrics and statistics are collected.
 */
public data class MetricsOptions(
    val groups: List<String> = emptyList(),
    val labels: Map<String, String> = emptyMap(),
    val reportInterval: Duration? = null,
    val enabled: Boolean = true,
) {
    /** Returns a copy with these [groups], for Java. */
    @CheckReturnValue
    public fun groups(groups: List<String>): MetricsOptions = copy(groups = groups)

    /** Returns a copy with these [labels], for Java. */
    @CheckReturnValue
    public fun labels(labels: Map<String, String>): MetricsOptions = copy(labels = labels)

    /** Returns a copy with this [reportInterval], for Java. */
    @CheckReturnValue
    public fun reportInterval(reportInterval: Duration): MetricsOptions = copy(reportInterval = reportInterval)

    /** Returns a copy that is [enabled] or not, for Java. */
    @CheckReturnValue
    public fun enabled(enabled: Boolean): MetricsOptions = copy(enabled = enabled)
}

internal fun MetricsOptions.toSpec(): MetricsSpec = MetricsSpec(
    enabled = enabled,
    groups = groups,
    labels = labels.map { LabelSpec(it.key, it.value) },
    reportInterval = reportInterval?.toText(),
)

/**
 * The events of a client or a manager, for Java. See [Client.events]. It does not need to be closed.
 *
 *     BlockingLockEvents events = client.events();
 *     for (LockEvent event = events.next(); event != null; event = events.next()) {
 *         System.out.println(event.getKind() + " " + event.getLock());
 *     }
 */
public class BlockingLockEvents internal constructor(private val events: EventStream<LockEvent>) {
    /** Waits for the next event. Returns null once the client is closed. An interrupt loses no event. */
    @Throws(InterruptedException::class)
    public fun next(): LockEvent? = events.nextBlocking()
}
