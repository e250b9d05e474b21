/// What an acquire does while the store is unavailable. It never applies to a busy lock or a wrong password.
public enum OnUnavailable: String, Sendable, CaseIterable {
    /// Retries until the wait expires. This is the default.
    case wait
    /// Throws ``LockError/Code/storeUnavailable``, however long the wait is.
    case fail
    /// Grants a lease for which ``Lease/isDegraded`` is true. **Other processes can hold the lock at the same time.**
    ///
    /// It requires a single, fair, exclusive lock, and a client that has reached its store before.
    case local
}

/// How a client retries failed requests, and when its circuit breaker opens. A property that is nil has its default.
public struct RetryPolicy: Sendable, Hashable {
    /// The delay before the first retry, which then doubles. The default is 50 ms.
    public var initialDelay: Duration?
    /// The longest delay between retries. The default is 500 ms.
    public var maxDelay: Duration?
    /// The number of probe intervals without a successful ping that opens the breaker. The default is 3.
    public var breakerThreshold: Int?
    /// How often a store that has stopped responding is pinged. The default is 1 s.
    public var probeInterval: Duration?

    /// Creates a policy. See the properties for their meaning.
    public init(
        initialDelay: Duration? = nil, maxDelay: Duration? = nil, breakerThreshold: Int? = nil,
        probeInterval: Duration? = nil
    ) {
        self.initialDelay = initialDelay
        self.maxDelay = maxDelay
        self.breakerThreshold = breakerThreshold
        self.probeInterval = probeInterval
    }

    var spec: RetrySpec {
        RetrySpec(
            breakerThreshold: breakerThreshold, initialDelay: initialDelay?.text, maxDelay: maxDelay?.text,
            probeInterval: probeInterval?.text)
    }
}
