import Foundation
internal import LeaseholdNative

/// A leader election, from ``Client/election(_:ttl:wait:options:)``.
///
/// The leader holds a lock, and publishes a value of at most 60 KiB, such as its address.
///
/// ```swift
/// try await client.election("primary").withLeadership("10.0.0.7:5432") { leadership in
///     try await serve(fencingToken: leadership.fencingToken)
/// }
/// ```
public struct Election: Sendable {
    let lock: Lock

    /// The name of the election and of its lock.
    public var name: String { lock.name }

    /// Waits to become the leader, and publishes `value`. Cancellation is handled as in ``Lock/acquire()``.
    ///
    /// - Parameter value: What observers see, at most 60 KiB.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires. ``LockError/Code/invalidInput`` if
    ///   an option or the value is invalid, or the name is in use as another type.
    public func campaign(_ value: Data) async throws -> Leadership {
        try await lock.handle.acquire(Messages.campaign(lock: lock.spec, value: value), lock: name, wrap: Leadership.init)
    }

    /// Waits to become the leader, and publishes `value` as UTF-8.
    ///
    /// ```swift
    /// let leadership = try await election.campaign("10.0.0.7:5432")
    /// await leadership.resign()
    /// ```
    public func campaign(_ value: String = "") async throws -> Leadership {
        try await campaign(Data(value.utf8))
    }

    /// Becomes the leader without waiting. Returns nil if there is a leader.
    public func tryCampaign(_ value: Data) async throws -> Leadership? {
        let message = Messages.campaign(lock: lock.spec, value: value, tryOnly: true)
        return try await lock.handle.tryAcquire(message, lock: name, wrap: Leadership.init)
    }

    /// Becomes the leader without waiting, and publishes `value` as UTF-8. Returns nil if there is a leader.
    public func tryCampaign(_ value: String = "") async throws -> Leadership? {
        try await tryCampaign(Data(value.utf8))
    }

    /// Campaigns, runs `body`, and resigns. A loss is handled as in ``Lock/withLock(isolation:_:)``.
    ///
    /// - Parameters:
    ///   - value: What observers see, at most 60 KiB.
    ///   - isolation: The actor on which `body` runs. The default is the caller's.
    ///   - body: The leader's work.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires, ``LockError/Code/lockLost`` if the leadership was
    ///   lost, or the error of `body`.
    public func withLeadership<Value: Sendable>(
        _ value: Data, isolation: isolated (any Actor)? = #isolation, _ body: (Leadership) async throws -> Value
    ) async throws -> Value {
        let leadership = try await campaign(value)
        return try await leadership.state.run(isolation: isolation) { try await body(leadership) }
    }

    /// Runs `body` as the leader, and publishes `value` as UTF-8.
    public func withLeadership<Value: Sendable>(
        _ value: String = "", isolation: isolated (any Actor)? = #isolation, _ body: (Leadership) async throws -> Value
    ) async throws -> Value {
        try await withLeadership(Data(value.utf8), isolation: isolation, body)
    }

    /// Returns the current leader, or nil if there is none.
    ///
    /// ```swift
    /// print(try await election.leader()?.text ?? "no leader")
    /// ```
    ///
    /// - Throws: ``LockError/Code/storeUnavailable`` if the store does not respond.
    public func leader() async throws -> Leader? {
        try await lock.handle.call(Messages.getLeader(name: name), lock: name)
    }

    /// Emits the current leader, and then each change of the leader or its value. Nil means that there is no leader.
    ///
    /// Rapid changes may be conflated. A crashed or force-released leader is reported when its lease
    /// would have expired, or when the next one is elected. The sequence never finishes, and throws if
    /// the store is unavailable for 15 s.
    ///
    /// ```swift
    /// for try await leader in election.observe() { print(leader?.text ?? "no leader") }
    /// ```
    public func observe() -> EventStream<Leader?> {
        EventStream(lock: name) { try lock.handle.subscribe(Messages.leaderChanges(name: name), lock: name) }
    }
}

/// The lease of an election's leader. Send its fencing token with every write that only the leader may make.
public final class Leadership: Lease, @unchecked Sendable {
    /// Whether this process is still the leader. It is the same as ``Lease/isHeld``.
    public var isLeader: Bool { isHeld }

    /// Publishes a new value. After a store error, observers may see either value.
    ///
    /// - Parameter value: What observers see, at most 60 KiB.
    /// - Throws: ``LockError/Code/lockLost`` if the leadership has ended.
    public func proclaim(_ value: Data) async throws {
        try await state.handle.call(Messages.proclaim(value: value), lock: name)
    }

    /// Publishes a new value as UTF-8.
    public func proclaim(_ value: String) async throws {
        try await proclaim(Data(value.utf8))
    }

    /// Ends the leadership, and notifies the observers. It is the same as ``Lease/release()``.
    @discardableResult
    public func resign() async -> ReleaseStatus {
        await release()
    }
}
