/// A counting semaphore whose permits are leased, from ``Client/semaphore(_:capacity:ttl:wait:options:)``.
///
/// While it has holders or waiters, a request with a different capacity throws
/// ``LockError/Code/invalidInput``. Use ``resize(to:)`` to change the capacity.
///
/// ```swift
/// let exports = client.semaphore("exports", capacity: 10)
/// try await exports.permits().withLock { _ in try await export() }
/// ```
public struct Semaphore: Sendable {
    let lock: Lock

    /// The total number of permits.
    public let capacity: Int

    /// The semaphore's name.
    public var name: String { lock.name }

    /// Returns a lock on `count` permits, from 1 to the capacity.
    ///
    /// Requests are granted in arrival order, so one that does not fit blocks those behind it.
    public func permits(_ count: Int = 1) -> Lock {
        var spec = lock.spec
        spec.options.permits = count
        spec.options.capacity = capacity
        return Lock(handle: lock.handle, spec: spec)
    }

    /// Changes the capacity, and returns the version number of the change.
    ///
    /// Holders keep their permits. Waiters for more than `newCapacity` permits fail. Clients still
    /// configured with the old capacity use the new one. The store forgets the old value after 12 to 24
    /// hours without use.
    ///
    /// ```swift
    /// try await client.semaphore("exports", capacity: 10).resize(to: 20)
    /// ```
    ///
    /// - Parameter newCapacity: The new number of permits, at least 1.
    /// - Throws: ``LockError/Code/invalidInput`` if the current capacity is not ``capacity``.
    ///   ``LockError/Code/storeUnavailable`` if the outcome is unknown; it is then safe to retry.
    @discardableResult
    public func resize(to newCapacity: Int) async throws -> Int {
        try await lock.handle.call(Messages.resize(name: name, newCapacity: newCapacity, capacity: capacity), lock: name)
    }
}
