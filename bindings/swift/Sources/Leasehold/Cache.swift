import Foundation
internal import LeaseholdNative

/// A cache that all clients of a store share. One caller loads a missing key while the others wait.
///
/// Nil means that the source has no value. An encoded value has at most 60 KiB. Reuse the cache, because
/// it owns the local tier.
///
/// ```swift
/// let users = try client.cache("users", of: String.self, ttl: .seconds(300))
/// let name = try await users.getOrCompute("42") { "Ada" }
/// ```
public struct Cache<Value: Codable & Sendable>: Sendable {
    fileprivate let handle: Handle
    fileprivate let codec: any Codec

    /// The cache's name.
    public let name: String

    /// Returns the cached value, or else calls `loader` and caches its result. Errors are not cached.
    ///
    /// A stale value is returned immediately, and `loader` refreshes it in a background task, which has the
    /// caller's task-local values and whose error is logged. A value that cannot be decoded is loaded again. The
    /// loader runs under a lease, whose loss is handled as in ``Lock/withLock(isolation:_:)``.
    ///
    /// - Throws: The error of `loader` or the codec. ``LockError/Code/lockTimeout`` if the wait for another
    ///   loader expires, ``LockError/Code/loadFailed`` if the loader of another call of this client fails,
    ///   ``LockError/Code/deadlock`` if the caller is the key's own loader or writer, or
    ///   ``LockError/Code/invalidInput`` if the key or the value is too long.
    public func getOrCompute(_ key: String, loader: @escaping @Sendable () async throws -> Value?) async throws -> Value? {
        var entry = try await handle.call(Messages.cacheGet(key: key), lock: name)
        while true {
            var load = Messages.cacheBeginLoad()
            switch entry.map({ entry in Result { try entry.value.map(decode) } }) {
            case .success(let value):
                if entry?.stale == true { try await refresh(key, loader) }
                return value
            case .failure(let error):
                load = Messages.cacheBeginLoad(error: Thrown(error), undecodable: entry?.value)
            case nil:
                break
            }
            let miss = try handle.open(Messages.cacheOpenMiss(key: key), lock: name)
            if let lease = try await begin(load, on: miss) {
                return try await produce(under: lease, isolation: nil, loader)
            }
            entry = try await miss.call(Messages.cacheLoaded(), lock: name)
        }
    }

    /// Removes the cached value, calls `writer` to update the source, and caches and returns its result.
    ///
    /// Readers wait for the new value. If the writer fails or returns nil, the key stays invalidated. The errors
    /// are those of ``getOrCompute(_:loader:)``, and can occur after the source was updated.
    @discardableResult
    public func writeThrough(
        _ key: String, isolation: isolated (any Actor)? = #isolation, writer: () async throws -> Value?
    ) async throws -> Value? {
        let lease = try await handle.acquire(Messages.cacheBeginWrite(key: key), lock: name) { $0 }
        return try await produce(under: lease, isolation: isolation, writer)
    }

    /// Returns the cached value, even if it is stale, or nil if there is none. It does not wait for a loader.
    public func get(_ key: String) async throws -> Value? {
        try await handle.call(Messages.cacheGet(key: key), lock: name)?.value.map(decode)
    }

    /// Caches a value, or its absence. A load in progress cannot overwrite it.
    public func set(_ key: String, to value: Value?) async throws {
        try await handle.call(Messages.cacheSet(key: key, value: value.flatMap { try codec.encodeChecked($0) }), lock: name)
    }

    /// Removes a key's value. The result of a load in progress is not cached.
    public func invalidate(_ key: String) async throws {
        try await handle.call(Messages.cacheInvalidate(key: key), lock: name)
    }

    private func begin(_ message: Acquisition, on handle: Handle) async throws -> LeaseState? {
        try await handle.tryAcquire(message, lock: name) { $0 }
    }

    private func refresh(_ key: String, _ loader: @escaping @Sendable () async throws -> Value?) async throws {
        guard let lease = try await begin(Messages.cacheBeginRefresh(key: key), on: handle) else { return }
        Task {
            // No enclosing body waits for this task. The core logs its error.
            await Enclosing.$leases.withValue([]) { _ = try? await produce(under: lease, isolation: nil, loader) }
        }
    }

    private func produce(
        under lease: LeaseState, isolation: isolated (any Actor)?, _ body: () async throws -> Value?
    ) async throws -> Value? {
        var decoded: Value?
        func encode(_ value: Value?) throws -> Data? {
            let data = try value.map { try codec.encode($0) }
            decoded = try data.map(decode)
            return data
        }
        try await lease.runAndReport(isolation: isolation, encode: encode, body)
        return decoded
    }

    private func decode(_ data: Data) throws -> Value { try codec.decode(Value.self, from: data) }
}

extension Client {
    /// Creates a cache.
    ///
    /// - Parameters:
    ///   - name: The cache's name.
    ///   - type: The type of its values.
    ///   - ttl: How long a value is fresh.
    ///   - staleWhileRevalidate: How long after its ttl a value is served while it is reloaded. The default is zero.
    ///   - absentTTL: How long the absence of a value is cached. The default is `ttl`.
    ///   - localCapacity: How many entries are kept in memory. The default is 0, which disables the local tier.
    ///   - localTTL: How long an entry stays in memory at most. The default is 5 s.
    ///   - leaseTTL: The ttl of a loader's lease, after which a dead loader is replaced. The default is 30 s.
    ///   - loadTimeout: How long a loader or writer may run. The default is unlimited.
    ///   - wait: How long to wait for another loader or writer. The default is unlimited.
    ///   - failOpen: Whether a read during an outage runs its loader instead of failing.
    ///   - codec: Converts values to and from bytes.
    /// - Throws: ``LockError/Code/invalidInput`` if the name or an option is invalid.
    public func cache<Value>(
        _ name: String, of type: Value.Type = Value.self, ttl: Duration, staleWhileRevalidate: Duration? = nil,
        absentTTL: Duration? = nil, localCapacity: Int? = nil, localTTL: Duration? = nil, leaseTTL: Duration? = nil,
        loadTimeout: Duration? = nil, wait: Duration? = nil, failOpen: Bool = false, codec: any Codec = JSONCodec()
    ) throws -> Cache<Value> {
        let spec = Messages.cacheOpen(
            name: name, ttl: ttl.text, absentTTL: absentTTL?.text, failOpen: failOpen, leaseTTL: leaseTTL?.text,
            loadTimeout: loadTimeout?.text, localCapacity: localCapacity, localTTL: localTTL?.text,
            staleWhileRevalidate: staleWhileRevalidate?.text, wait: wait?.text)
        return Cache(handle: try handle.open(spec, lock: name), codec: codec, name: name)
    }
}
