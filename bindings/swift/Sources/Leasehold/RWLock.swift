/// A lock for many readers or one writer, from ``Client/rwlock(_:ttl:wait:options:)``.
///
/// Neither side starves. A new reader queues behind a waiting writer, and waiting readers are granted together.
///
/// ```swift
/// let prices = client.rwlock("prices")
/// try await prices.read.withLock { _ in try await readPrices() }
/// try await prices.write.withLock { lease in try await save(row, fencingToken: lease.fencingToken) }
/// ```
public struct RWLock: Sendable {
    /// The write lock, which is the same as an exclusive lock with this name.
    public let write: Lock

    /// The read lock.
    public var read: Lock {
        var spec = write.spec
        spec.options.shared = true
        return Lock(handle: write.handle, spec: spec)
    }

    /// The lock's name.
    public var name: String { write.name }
}
