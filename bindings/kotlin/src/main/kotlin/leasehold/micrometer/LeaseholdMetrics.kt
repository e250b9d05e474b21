package leasehold.micrometer

import io.micrometer.core.instrument.Counter
import io.micrometer.core.instrument.Gauge
import io.micrometer.core.instrument.MeterRegistry
import io.micrometer.core.instrument.Tag
import io.micrometer.core.instrument.Timer
import io.micrometer.core.instrument.binder.MeterBinder
import java.time.Duration
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicReference
import kotlinx.coroutines.Job
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import leasehold.Client
import leasehold.Dispatcher
import leasehold.Log
import leasehold.Manager
import leasehold.MetricFamily
import leasehold.MetricKind
import leasehold.MetricSeries
import leasehold.Protocol
import leasehold.callLocal
import leasehold.internal.Handle

private val REFRESH_INTERVAL = Duration.ofSeconds(5)

/**
 * Exports the metrics of a client or a manager through Micrometer, which the application must depend on.
 *
 *     LeaseholdMetrics(client).bindTo(registry)
 *
 * Micrometer cannot read a histogram from elsewhere, so the meters are updated every 5 s, until [close]. A Prometheus
 * registry has the same names, buckets and sums as [Client.metricsText]. A timer's maximum is only an estimate.
 */
public class LeaseholdMetrics private constructor(private val handle: Handle) : MeterBinder, AutoCloseable {
    public constructor(client: Client) : this(client.handle)

    public constructor(manager: Manager) : this(manager.handle)

    private val bindings = mutableListOf<Binding>()
    private var refresher: Job? = null

    @Synchronized
    override fun bindTo(registry: MeterRegistry) {
        bindings += Binding(registry)
        refresh()
        refresher = refresher ?: Dispatcher.scope.launch {
            while (true) {
                delay(REFRESH_INTERVAL.toMillis())
                runCatching(::refresh).onFailure { Log.warn("cannot update the Micrometer meters", it) }
            }
        }
    }

    /** Updates the meters now. */
    @Synchronized
    public fun refresh() {
        for (family in handle.callLocal(Protocol.collectMetrics())) {
            for (series in family.series) bindings.forEach { it.update(family, series) }
        }
    }

    /** Updates the meters for the last time. They stay in their registries. */
    @Synchronized
    override fun close() {
        refresher?.cancel()
        refresher = null
        refresh()
        bindings.clear()
    }
}

/** The meters in one registry. */
private class Binding(private val registry: MeterRegistry) {
    /** The values at the last update. Gauges read them. */
    private val latest = HashMap<Pair<String, List<String>>, AtomicReference<MetricSeries>>()

    fun update(family: MetricFamily, series: MetricSeries) {
        val name = family.name.replace('_', '.')
        val tags = series.labelNames.zip(series.labelValues) { key, value -> Tag.of(key, value) }
        val current = latest.getOrPut(name to series.labelValues) { AtomicReference() }
        val previous: MetricSeries? = current.getAndSet(series)
        val increase = series.value - (previous?.value ?: 0.0)
        when (family.kind) {
            MetricKind.GAUGE -> if (previous == null) {
                Gauge.builder(name, current) { it.get().value }.description(family.help).tags(tags)
                    .strongReference(true).register(registry)
            }
            MetricKind.COUNTER ->
                Counter.builder(name).description(family.help).tags(tags).register(registry).increment(increase)
            MetricKind.HISTOGRAM -> {
                val bounds = family.bounds.map { Math.round(it * 1e9) }
                val timer = Timer.builder(name.removeSuffix(".seconds")).description(family.help).tags(tags)
                    .serviceLevelObjectives(*bounds.map(Duration::ofNanos).toTypedArray()).register(registry)
                val counts = series.buckets.mapIndexed { index, count -> count - (previous?.buckets?.get(index) ?: 0) }
                replay(timer, bounds, counts, increase * 1e9)
            }
        }
    }
}

/**
 * Records `counts[i]` durations in each bucket. All are at the same fraction of their bucket's width, which is chosen so
 * that they add up to [sum]. Times are in nanoseconds.
 */
private fun replay(timer: Timer, bounds: List<Long>, counts: List<Long>, sum: Double) {
    val starts = listOf(0.0) + bounds.map { it + 1.0 }
    val widths = bounds.zip(starts) { end, start -> end - start } + sum
    fun weighted(values: List<Double>) = counts.zip(values) { count, value -> count * value }.sum()
    val fraction = ((sum - weighted(starts)) / weighted(widths).coerceAtLeast(1.0)).coerceIn(0.0, 1.0)
    counts.forEachIndexed { index, count ->
        val duration = Math.round(starts[index] + fraction * widths[index])
        for (sample in 0 until count) timer.record(duration, TimeUnit.NANOSECONDS)
    }
}
