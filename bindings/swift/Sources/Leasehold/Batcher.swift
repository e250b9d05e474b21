internal import LeaseholdNative

/// Sends the acquires of concurrent tasks as one request, which saves round trips at a high rate.
///
/// If a lock is busy, its caller then waits in the lock's queue. A lock that has an owner or is not fair is
/// acquired without batching.
///
/// ```swift
/// let batcher = try client.batcher()
/// try await withThrowingTaskGroup(of: Void.self) { group in
///     for id in 1...100 {
///         group.addTask { try await batcher.withLock("order:\(id)") { _ in try await compute() } }
///     }
///     try await group.waitForAll()
/// }
/// ```
public struct Batcher: Sendable {
    fileprivate let handle: Handle

    /// Creates an exclusive lock whose acquires are batched. See ``Client/lock(_:ttl:wait:options:)``.
    public func lock(_ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()) -> Lock {
        Lock(handle: handle, spec: options.spec(name, ttl: ttl, wait: wait))
    }

    /// Runs `body` while holding a lock. See ``Client/withLock(_:ttl:wait:options:isolation:_:)``.
    public func withLock<Value: Sendable>(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init(),
        isolation: isolated (any Actor)? = #isolation, _ body: (Lease) async throws -> Value
    ) async throws -> Value {
        try await lock(name, ttl: ttl, wait: wait, options: options).withLock(isolation: isolation, body)
    }
}

extension Client {
    /// Creates a batcher. It needs no closing.
    ///
    /// - Parameters:
    ///   - size: The most requests in one batch, from 1 to 1,000. The default is 100.
    ///   - flushInterval: The longest delay between a batch's first request and its sending. The default is 2 ms.
    /// - Throws: ``LockError/Code/invalidInput`` if an argument is out of range.
    public func batcher(size: Int? = nil, flushInterval: Duration? = nil) throws -> Batcher {
        Batcher(handle: try handle.open(Messages.openBatcher(flushInterval: flushInterval?.text, size: size)))
    }
}
