internal import LeaseholdNative

/// The options of a client's metrics and statistics.
public struct MetricsOptions: Sendable, Hashable {
    /// Up to 50 prefixes, or patterns with `*`. The first that matches a lock's name is its label `group`.
    ///
    /// By default, that is the part of the name up to its first colon.
    public var groups: [String]
    /// Labels that are added to every series.
    public var labels: [String: String]
    /// How often the statistics are logged at the level `info`. The default is never.
    public var reportInterval: Duration?
    /// Whether metrics and statistics are collected.
    public var enabled: Bool

    /// Creates options. See the properties for their meaning.
    public init(groups: [String] = [], labels: [String: String] = [:], reportInterval: Duration? = nil, enabled: Bool = true) {
        self.groups = groups
        self.labels = labels
        self.reportInterval = reportInterval
        self.enabled = enabled
    }

    var spec: MetricsSpec {
        MetricsSpec(
            enabled: enabled, groups: groups, labels: labels.map { LabelSpec(name: $0.key, value: $0.value) },
            reportInterval: reportInterval?.text)
    }
}

extension Handle {
    /// Subscribes immediately, so that no event is missed before the first iteration.
    func lockEvents() throws -> EventStream<LockEvent> {
        let subscription = try subscribe(Messages.lockEvents())
        return EventStream(lock: nil) { subscription }
    }
}
