internal import LeaseholdNative

/// Recommends a store and its settings, and explains requirements that contradict each other. It does no I/O.
///
/// ```swift
/// print(try advise(concurrency: 500, consistency: .strong).text)
/// ```
///
/// - Parameters:
///   - concurrency: The peak number of acquires per second. The default is 100.
///   - consistency: What an overlap of holders does. The default is `session`.
///   - criticality: How important the workload is. The default is `normal`.
///   - geography: Where the clients run. The default is `singleDC`.
///   - latency: The target for the 99th percentile of an uncontended acquire.
///   - failureTolerance: The downtime that a failed server may cause. The default is `acceptable`.
///   - compliance: The regulations that apply.
///   - cost: The budget. The default is `medium`.
///   - holders: How many callers may hold one lock together. The default is 1.
///   - readMostly: Whether most callers only read the resource. The default is false.
/// - Throws: ``LockError/Code/invalidInput`` if a number is out of range.
public func advise(
    concurrency: Int? = nil, consistency: Advice.Consistency? = nil, criticality: Advice.Criticality? = nil,
    geography: Advice.Geography? = nil, latency: Duration? = nil, failureTolerance: Advice.FailureTolerance? = nil,
    compliance: [Advice.Compliance] = [], cost: Advice.Cost? = nil, holders: Int? = nil, readMostly: Bool? = nil
) throws -> Advice {
    try Handle.root.callLocal(
        Messages.advise(
            compliance: compliance.map(\.rawValue), concurrency: concurrency, consistency: consistency?.rawValue,
            cost: cost?.rawValue, criticality: criticality?.rawValue, failureTolerance: failureTolerance?.rawValue,
            geography: geography?.rawValue, holders: holders, latency: latency?.text, readMostly: readMostly))
}

extension Advice {
    /// An overlap of holders repeats work (`eventual`), is stopped by fencing tokens (`session`), or damages data (`strong`).
    public enum Consistency: String, Sendable, CaseIterable {
        case eventual, session, strong
    }

    /// How important the workload is.
    public enum Criticality: String, Sendable, CaseIterable {
        case normal, important, missionCritical = "mission-critical"
    }

    /// Where the clients run: on one host, in one or several data centres, or worldwide.
    public enum Geography: String, Sendable, CaseIterable {
        case singleHost = "single-host", singleDC = "single-dc", multiDC = "multi-dc", global
    }

    /// The downtime that a failed server may cause.
    public enum FailureTolerance: String, Sendable, CaseIterable {
        case acceptable, minimal, zeroDowntime = "zero-downtime"
    }

    /// A regulation that applies to the application.
    public enum Compliance: String, Sendable, CaseIterable {
        case sox, pciDSS = "pci-dss", gdpr
    }

    /// The budget: one server (`low`), up to nine (`medium`), or more (`high`).
    public enum Cost: String, Sendable, CaseIterable {
        case low, medium, high
    }
}
