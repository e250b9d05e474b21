internal import LeaseholdNative

/// A named lock and its options, from ``Client/lock(_:ttl:wait:options:)``.
///
/// It can be acquired repeatedly, and by concurrent tasks.
///
/// ```swift
/// let lock = client.lock("invoice:42", wait: .seconds(5))
/// try await lock.withLock { lease in try await save(row, fencingToken: lease.fencingToken) }
/// ```
public struct Lock: Sendable {
    let handle: Handle
    let spec: LockSpec

    /// The lock's name.
    public var name: String { spec.name }

    /// Acquires the lock. Release the lease on every path, or use ``withLock(isolation:_:)``.
    ///
    /// If the task is cancelled, it leaves the queue, and a lease that was granted in the meantime is
    /// released. Limit the wait with the lock's `wait`. A race against a timer in a task group can
    /// discard a returned lease, which then stays held.
    ///
    /// ```swift
    /// let lease = try await lock.acquire()
    /// do {
    ///     try await save(row, fencingToken: lease.fencingToken)
    /// } catch {
    ///     await lease.release()
    ///     throw error
    /// }
    /// await lease.release()
    /// ```
    ///
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires, ``LockError/Code/invalidInput`` if
    ///   the name or an option is invalid, or `CancellationError`.
    public func acquire() async throws -> Lease {
        try await handle.acquire(LockAttempt(lock: spec, tryOnly: false), lock: name, wrap: Lease.init)
    }

    /// Acquires the lock without waiting. Returns nil if it is busy.
    ///
    /// ```swift
    /// guard let lease = try await lock.tryAcquire() else { return }
    /// await lease.release()
    /// ```
    ///
    /// - Throws: ``LockError/Code/storeUnavailable`` if the store does not respond, which never counts as busy.
    ///   ``LockError/Code/invalidInput`` if the name or an option is invalid.
    public func tryAcquire() async throws -> Lease? {
        try await handle.tryAcquire(LockAttempt(lock: spec, tryOnly: true), lock: name, wrap: Lease.init)
    }

    /// Acquires the lock, runs `body`, and releases the lock.
    ///
    /// The body runs in a child task, with the caller's actor isolation. If the lease is lost, that task
    /// is cancelled. The lock is released only after the body has returned, even if the caller is cancelled.
    ///
    /// ```swift
    /// try await lock.withLock { lease in try await save(row, fencingToken: lease.fencingToken) }
    /// ```
    ///
    /// - Parameters:
    ///   - isolation: The actor on which `body` runs. The default is the caller's.
    ///   - body: The work. It must not return a `Task`, an `AsyncSequence` or a lazy sequence, which would run after
    ///     the release. That throws ``LockError/Code/invalidInput``.
    /// - Returns: The result of `body`.
    /// - Throws: The errors of ``acquire()``. ``LockError/Code/lockLost`` if the lease was lost and the
    ///   body returned or threw `CancellationError`. Any other error from the body is rethrown unchanged.
    public func withLock<Value: Sendable>(
        isolation: isolated (any Actor)? = #isolation, _ body: (Lease) async throws -> Value
    ) async throws -> Value {
        let lease = try await acquire()
        return try await lease.state.run(isolation: isolation) { try await body(lease) }
    }
}
