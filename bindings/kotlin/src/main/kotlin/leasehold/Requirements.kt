package leasehold

import java.time.Duration

/**
 * What a system needs from its locks, for [Leasehold.advise]. A property that is null has its default. From Java, use the
 * setters.
 *
 * @property concurrency the peak number of acquires per second. The default is 100.
 * @property consistency `eventual`, `session` (the default) or `strong`.
 * @property criticality `normal` (the default), `important` or `mission-critical`.
 * @property geography `single-host`, `single-dc` (the default), `multi-dc` or `global`.
 * @property latency the target for the 99th percentile of an uncontended acquire.
 * @property failureTolerance `acceptable` (the default), `minimal` or `zero-downtime`.
 * @property compliance any of `sox`, `pci-dss` and `gdpr`.
 * @property cost `low`, `medium` (the default) or `high`.
 * @property holders how many callers may hold one lock together. The default is 1.
 * @property readMostly whether most callers only read the resource. The default is false.
 */
public data class Requirements(
    var concurrency: Int? = null,
    var consistency: String? = null,
    var criticality: String? = null,
    var geography: String? = null,
    var latency: Duration? = null,
    var failureTolerance: String? = null,
    var compliance: List<String> = emptyList(),
    var cost: String? = null,
    var holders: Int? = null,
    var readMostly: Boolean? = null,
)

internal fun Requirements.toRequest(): Request<Advice> =
    Protocol.advise(compliance, concurrency, consistency, cost, criticality, failureTolerance, geography, holders, latency?.toText(), readMostly)
