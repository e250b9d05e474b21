package leasehold

import java.time.Duration

/**
 * The options of a client's metrics and statistics.
 *
 * @property groups up to 50 prefixes, or patterns with a star. The first that matches a lock's name is its label `group`.
 *   By default, that is the part of the name up to its first colon.
 * @property labels labels that are added to every series.
 * @property reportInterval how often the statistics are logged at the level `INFO`. The default is never.
 * @property enabled whether metrics and statistics are collected.
 */
public data class MetricsOptions @JvmOverloads constructor(
    val groups: List<String> = emptyList(),
    val labels: Map<String, String> = emptyMap(),
    val reportInterval: Duration? = null,
    val enabled: Boolean = true,
)

internal fun MetricsOptions.toSpec(): MetricsSpec = MetricsSpec(
    enabled = enabled,
    groups = groups,
    labels = labels.map { LabelSpec(it.key, it.value) },
    reportInterval = reportInterval?.toText(),
)

/** The events of a client or a manager, for Java. See [Client.events]. It does not need to be closed. */
public class BlockingLockEvents internal constructor(private val events: EventStream<LockEvent>) {
    /** Waits for the next event. Returns null once the client is closed. An interrupt loses no event. */
    @Throws(InterruptedException::class)
    public fun next(): LockEvent? = events.nextBlocking()
}
