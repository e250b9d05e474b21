internal import LeaseholdNative

/// Estimates a ttl and a wait from recent hold and wait times in this process.
///
/// Use one per lock, or per group of similar locks.
///
/// ```swift
/// let reports = AdaptiveTTL()
/// try await reports.wrap(client.lock("report")).withLock { lease in try await build(lease.fencingToken) }
/// print(reports.estimate.summary)
/// ```
public final class AdaptiveTTL: Sendable {
    private let handle = try! Handle.root.open(Messages.openAdaptiveTTL())

    /// Creates an empty history.
    public init() {}

    /// The current estimate.
    public var estimate: TTLEstimate { handle.callInfallible(Messages.estimate()) }

    /// Returns the lock with the estimated ttl and wait instead of its own. Its wait and hold times are recorded.
    public func wrap(_ lock: Lock) -> AdaptiveLock {
        AdaptiveLock(lock: Lock(handle: lock.handle.join(other: handle), spec: lock.spec))
    }

    /// Records the hold time, the wait time, or both, of a lock that is not wrapped.
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if a duration is negative.
    public func record(hold: Duration? = nil, wait: Duration? = nil) throws {
        try handle.callLocal(Messages.recordSample(hold: hold?.text, wait: wait?.text))
    }
}

/// A lock with an estimated ttl and wait, from ``AdaptiveTTL/wrap(_:)``.
public struct AdaptiveLock: Sendable {
    fileprivate let lock: Lock

    /// The lock's name.
    public var name: String { lock.name }

    /// Acquires the lock. See ``Lock/acquire()``.
    ///
    /// - Throws: ``LockError/Code/lockTimeout`` if the estimated wait expires.
    public func acquire() async throws -> Lease {
        try await lock.handle.acquire(Messages.acquireAdaptive(lock: lock.spec), lock: name, wrap: Lease.init)
    }

    /// Runs `body` while holding the lock. See ``Lock/withLock(isolation:_:)``.
    public func withLock<Value: Sendable>(
        isolation: isolated (any Actor)? = #isolation, _ body: (Lease) async throws -> Value
    ) async throws -> Value {
        let lease = try await acquire()
        return try await lease.state.run(isolation: isolation) { try await body(lease) }
    }
}
