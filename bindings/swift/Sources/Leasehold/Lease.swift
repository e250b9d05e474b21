internal import LeaseholdNative

/// One grant of a lock, from its acquisition until its release or loss.
///
/// A holder can be paused between checking ``isHeld`` and writing, so send the ``fencingToken`` with
/// every write.
///
/// Deinitializing a lease never releases it, because Swift may do that while the critical section is
/// still running. An unreachable lease stays held and renewed, and a warning is logged.
///
/// ```swift
/// try await client.withLock("import") { lease in
///     try lease.check(minRemaining: .seconds(5))
///     try await save(row, fencingToken: lease.fencingToken)
/// }
/// ```
public class Lease: @unchecked Sendable, CustomStringConvertible {
    // The conformance is unchecked only because the class has subclasses. None has mutable state.
    let state: LeaseState

    init(_ state: LeaseState) {
        self.state = state
    }

    /// The lock's name.
    public var name: String { state.name }

    /// A number that increases with every grant of the lock, up to 2^53 - 1.
    ///
    /// Only ``upgrade()`` changes it. Do not use the token of permits for writes.
    ///
    /// - Throws: ``LockError/Code/unsupported`` if the lease is a read lease, is degraded, or is from ShedLock's table.
    public var fencingToken: Int {
        get throws { Int(try mapFailure(lock: name, state.native.fencingToken)) }
    }

    /// Whether the lease was granted without the store, under ``OnUnavailable/local``.
    ///
    /// It then excludes only this client's leases, has no fencing token, and is lost when the store returns.
    public var isDegraded: Bool { details.degraded }

    /// The mode in which the lock is held.
    public var mode: LockMode { details.mode }

    /// For a read lease, at least the previous writer's fencing token, and below the next one's. Otherwise nil.
    public var epoch: Int? { details.epoch }

    /// The owner with which the lock was acquired.
    public var owner: Owner? { details.owner.flatMap(Owner.init) }

    /// Whether the lease is valid. Every read checks the clock, so it is correct after a pause.
    public var isHeld: Bool { state.native.isHeld() }

    /// How long the lease stays valid without a renewal. It is zero after the lease has ended.
    public var remaining: Duration { .seconds(state.native.remainingSeconds()) }

    /// Why the lease was lost, or nil if it was not.
    public var lostReason: LostReason? { state.lostReason }

    /// Emits one event when the lease ends, or immediately if it has ended, and then finishes.
    ///
    /// ```swift
    /// for await case .lost(let reason) in lease.events { print("lost the lock: \(reason)") }
    /// ```
    public var events: AsyncStream<LeaseEvent> { state.events() }

    /// Emits the requests to release this lease, and finishes when the lease ends.
    ///
    /// It includes earlier requests that are still in effect. The holder decides whether to release.
    /// Each request goes to one consumer. Iterating adds a read of the store to every renewal, and
    /// throws ``LockError/Code/unsupported`` if the store does not support release requests.
    ///
    /// ```swift
    /// for try await request in lease.releaseRequests { print("stopping because of \(request.reason)") }
    /// ```
    public var releaseRequests: EventStream<ReleaseRequest> {
        EventStream(lock: name, subscribe: state.releaseRequests)
    }

    /// Checks that the lease is valid for at least `minRemaining`.
    ///
    /// ```swift
    /// try lease.check(minRemaining: .seconds(5))  // before a step that takes up to 5 s
    /// ```
    ///
    /// - Parameter minRemaining: How long the lease must stay valid without a renewal.
    /// - Throws: ``LockError/Code/lockLost`` if it is not.
    public func check(minRemaining: Duration = .zero) throws {
        try state.handle.callLocal(Messages.check(minRemaining: minRemaining.text), lock: name)
    }

    /// Renews the lease now for `ttl`, and uses that ttl for later renewals.
    ///
    /// This also works for a non-renewing lease. It never shortens the current deadline.
    ///
    /// ```swift
    /// try await lease.extend(ttl: .seconds(300))
    /// ```
    ///
    /// - Parameter ttl: The new ttl, from 10 ms to 365 days, counted from now.
    /// - Throws: ``LockError/Code/lockLost`` if the lease has ended.
    public func extend(ttl: Duration) async throws {
        try await state.handle.call(Messages.extend(ttl: ttl.text), lock: name)
    }

    /// Turns a write lease into a read lease, with no other writer in between.
    ///
    /// After a store error it is a read lease that may exclude other readers until it is released or
    /// downgraded again.
    ///
    /// ```swift
    /// try await client.rwlock("prices").write.withLock { lease in
    ///     try await save(row, fencingToken: lease.fencingToken)
    ///     try await lease.downgrade()
    ///     try await readPrices()
    /// }
    /// ```
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if the lease holds permits, or
    ///   ``LockError/Code/lockLost`` if it has ended.
    public func downgrade() async throws {
        try await state.handle.call(Messages.downgrade(), lock: name)
    }

    /// Turns the only read lease into a write lease, with a new fencing token.
    ///
    /// ```swift
    /// try await client.rwlock("prices").read.withLock { lease in
    ///     try await lease.upgrade()
    ///     try await save(row, fencingToken: lease.fencingToken)
    /// }
    /// ```
    ///
    /// - Throws: ``LockError/Code/deadlock`` if there are other readers, because two upgrades would
    ///   wait for each other forever. The lease is then still a read lease.
    public func upgrade() async throws {
        try await state.handle.call(Messages.upgrade(), lock: name)
    }

    /// Restarts the ``LockOptions/maxHold`` timer.
    ///
    /// ```swift
    /// for row in rows {
    ///     try await save(row, fencingToken: lease.fencingToken)
    ///     try lease.touch()
    /// }
    /// ```
    public func touch() throws {
        try state.handle.callLocal(Messages.touch(), lock: name)
    }

    /// Makes the release free the lock despite ``LockOptions/minHold``, so that a failed job can be retried.
    public func cancelMinHold() {
        state.handle.callInfallible(Messages.cancelMinHold())
    }

    /// Ends this lease without releasing the lock, and returns a single-use ticket for ``Client/resume(_:)``.
    ///
    /// The lock stays held for one ttl, so call ``extend(ttl:)`` first if the ticket may wait longer.
    /// Leaving a `withLock` body afterwards does nothing. After a store error or a cancellation, the
    /// lock is released or expires.
    ///
    /// ```swift
    /// let ticket = try await client.lock("export", ttl: .seconds(300)).acquire().detach()
    /// ```
    ///
    /// - Throws: ``LockError/Code/lockLost`` if the lease has ended. ``LockError/Code/unsupported`` if
    ///   it is re-entered or not fair, or its `minHold` has not passed; it then stays held.
    public func detach() async throws -> String {
        do {
            let ticket = try await state.handle.call(Messages.detach(), lock: name)
            state.end(with: .detached)
            state.finish(.released)
            return ticket
        } catch {
            if !isHeld { state.finish(.pending) }
            throw error
        }
    }

    /// Releases the lock, even if the current task is cancelled.
    ///
    /// It is safe to call repeatedly, and never affects another holder's lease. If the store does not
    /// respond within one second, the release continues in the background.
    ///
    /// ```swift
    /// if await lease.release() == .lost { print("another holder may have overlapped") }
    /// ```
    ///
    /// - Returns: The outcome, which is ``ReleaseStatus/lost`` if the lease had been lost.
    @discardableResult
    public func release() async -> ReleaseStatus {
        await state.release()
    }

    /// The lock's name, the fencing token, and whether the lease is held.
    public var description: String {
        let token = (try? fencingToken).map { ", fencing token \($0)" } ?? ""
        return "\(Self.self)(\(name.debugDescription)\(token), \(state.summary))"
    }

    private var details: LeaseDetails { state.handle.callInfallible(Messages.describeLease()) }
}
