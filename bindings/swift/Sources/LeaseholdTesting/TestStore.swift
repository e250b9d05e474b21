import Leasehold

/// An in-memory store with a virtual clock, for testing code that uses locks.
///
/// ```swift
/// let store = try TestStore()
/// let lease = try await store.client().lock("job").acquire()
/// try store.lose("job")
/// XCTAssertFalse(lease.isHeld)
/// ```
///
/// A lease's properties reflect each call immediately. Its events and the cancellation of a body follow asynchronously.
public final class TestStore: Sendable {
    private let store: NativeTestStore

    /// Creates an empty store.
    public init() throws {
        store = try NativeTestStore()
    }

    /// Creates a client. Clients of one store contend with each other, like separate processes.
    public func client() throws -> Client {
        try store.client()
    }

    /// Moves the clock forward. The renewals, expiries and timeouts within `duration` happen before it returns.
    public func advance(by duration: Duration) throws {
        try store.advance(by: duration)
    }

    /// Makes all holders of a lock lose their leases immediately, and returns whether there was one.
    @discardableResult
    public func lose(_ name: String) throws -> Bool {
        try store.lose(name)
    }

    /// Starts or ends an outage. During an outage, requests fail and leases are not renewed.
    public func setOutage(_ outage: Bool) {
        store.setOutage(outage)
    }
}
