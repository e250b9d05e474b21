internal import LeaseholdNative

/// The leases from ``Client/acquireAll(_:wait:)``, in the order of the locks. Each has its own fencing token.
///
/// ```swift
/// try await client.withLocks([client.lock("a"), client.lock("b")]) { leases in
///     print(try leases.map { try $0.fencingToken })
/// }
/// ```
public struct MultiLease: Sendable, RandomAccessCollection {
    fileprivate let combined: Lease
    private let leases: [Lease]

    fileprivate init(_ state: LeaseState) {
        combined = Lease(state)
        leases = state.split()
    }

    public var startIndex: Int { 0 }
    public var endIndex: Int { leases.count }
    public subscript(index: Int) -> Lease { leases[index] }

    /// Whether all leases are valid.
    public var isHeld: Bool { combined.isHeld }

    /// How long all leases stay valid without a renewal, or nil if there are none.
    public var remaining: Duration? { isEmpty ? nil : combined.remaining }

    /// Why a lease was lost, or nil if none was.
    public var lostReason: LostReason? { combined.lostReason }

    /// Emits the first loss, or the release of all leases. See ``Lease/events``.
    public var events: AsyncStream<LeaseEvent> { combined.events }

    /// Calls ``Lease/check(minRemaining:)`` on each lease.
    public func check(minRemaining: Duration = .zero) throws { try combined.check(minRemaining: minRemaining) }

    /// Calls ``Lease/extend(ttl:)`` on each lease.
    public func extend(ttl: Duration) async throws { try await combined.extend(ttl: ttl) }

    /// Calls ``Lease/touch()`` on each lease.
    public func touch() throws { try combined.touch() }

    /// Calls ``Lease/cancelMinHold()`` on each lease.
    public func cancelMinHold() { combined.cancelMinHold() }

    /// Releases all leases in one request. Returns ``ReleaseStatus/lost`` if any was lost.
    @discardableResult
    public func release() async -> ReleaseStatus { await combined.release() }
}

extension Client {
    /// Acquires up to 1,000 locks of this client, all or none.
    ///
    /// Busy locks are awaited in name order, so overlapping calls cannot deadlock. After a failure or a
    /// cancellation, none of the locks is held.
    ///
    /// ```swift
    /// let leases = try await client.acquireAll([client.lock("account:1"), client.lock("account:2")], wait: .seconds(5))
    /// await leases.release()
    /// ```
    ///
    /// - Parameters:
    ///   - locks: The locks.
    ///   - wait: The total wait. The default is the shortest of the locks' own.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires. ``LockError/Code/invalidInput`` if
    ///   a name is repeated, a lock is invalid, or it belongs to another client.
    public func acquireAll(_ locks: [Lock], wait: Duration? = nil) async throws -> MultiLease {
        let message = Messages.acquireAll(locks: try specs(of: locks), wait: wait?.text)
        return try await handle.acquire(message, lock: names(of: locks), wrap: MultiLease.init)
    }

    /// Acquires all locks without waiting. Returns nil if one is busy.
    ///
    /// - Parameter locks: Up to 1,000 locks of this client.
    /// - Throws: ``LockError/Code/invalidInput`` if a name is repeated, a lock is invalid, or it belongs to another
    ///   client.
    public func tryAcquireAll(_ locks: [Lock]) async throws -> MultiLease? {
        let message = Messages.acquireAll(locks: try specs(of: locks), tryOnly: true)
        return try await handle.tryAcquire(message, lock: names(of: locks), wrap: MultiLease.init)
    }

    /// Tries each lock independently, in one request.
    ///
    /// ```swift
    /// for case .success(let lease?) in try await client.tryAcquireEach([client.lock("row:1"), client.lock("row:2")]) {
    ///     await lease.release()
    /// }
    /// ```
    ///
    /// - Parameter locks: Locks of this client.
    /// - Returns: One result per lock: its lease, nil if it is busy, or an error.
    /// - Throws: ``LockError/Code/invalidInput`` if a name is repeated, or a lock belongs to another client.
    public func tryAcquireEach(_ locks: [Lock]) async throws -> [Result<Lease?, LockError>] {
        try await handle.acquire(Messages.tryAcquireEach(locks: specs(of: locks)), lock: names(of: locks)) { state in
            let leases = state.split()
            return zip(try state.handle.callLocal(Messages.eachResults()), locks).map { result, lock in
                result.error.map { .failure($0.forLock(lock.name)) } ?? .success(result.part.map { leases[$0] })
            }
        }
    }

    /// Acquires all locks, runs `body`, and releases them, like ``Lock/withLock(isolation:_:)``.
    ///
    /// Losing any of the leases cancels the body.
    ///
    /// ```swift
    /// try await client.withLocks([client.lock("account:1"), client.lock("account:2")]) { leases in
    ///     try await transfer(leases[0].fencingToken, leases[1].fencingToken)
    /// }
    /// ```
    ///
    /// - Parameters:
    ///   - locks: Up to 1,000 locks of this client, in the order of the leases.
    ///   - wait: The total wait. The default is the shortest of the locks' own.
    ///   - isolation: The actor on which `body` runs. The default is the caller's.
    ///   - body: The work.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires, ``LockError/Code/lockLost`` if a lease was lost,
    ///   or the error of `body`.
    public func withLocks<Value: Sendable>(
        _ locks: [Lock], wait: Duration? = nil, isolation: isolated (any Actor)? = #isolation,
        _ body: (MultiLease) async throws -> Value
    ) async throws -> Value {
        let leases = try await acquireAll(locks, wait: wait)
        return try await leases.combined.state.run(isolation: isolation) { try await body(leases) }
    }

    private func specs(of locks: [Lock]) throws -> [LockSpec] {
        if let foreign = locks.first(where: { $0.handle !== handle }) {
            throw LockError(.invalidInput, "lock \(foreign.name.debugDescription) belongs to another client, a batcher or a manager")
        }
        return locks.map(\.spec)
    }

    private func names(of locks: [Lock]) -> String {
        locks.map(\.name).joined(separator: ", ")
    }
}
