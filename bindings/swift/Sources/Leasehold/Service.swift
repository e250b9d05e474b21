internal import LeaseholdNative

/// The registry of a service's instances. An instance is listed until it deregisters or its lease ends.
///
/// ```swift
/// try await client.service("api").withRegistration(metadata: ["address": "10.0.0.7"]) { _ in try await compute() }
/// ```
public struct Service: Sendable {
    fileprivate let handle: Handle

    /// The service's name.
    public let name: String

    /// Registers an instance. Release the registration on every path, or use
    /// ``withRegistration(id:metadata:ttl:wait:isolation:_:)``. A lost registration is not restored.
    ///
    /// - Parameters:
    ///   - id: Unique among the live instances, and without a slash. The default is random.
    ///   - metadata: What the instance publishes, such as its address.
    ///   - ttl: How long a crashed instance stays listed. The default is 30 s.
    ///   - wait: How long to wait if another instance has the same id. The default is unlimited.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires. ``LockError/Code/invalidInput`` if an
    ///   argument is invalid, or the ids and metadata of all instances exceed 64 KiB.
    public func register(
        id: String? = nil, metadata: [String: String] = [:], ttl: Duration? = nil, wait: Duration? = nil
    ) async throws -> Registration {
        let message = Messages.serviceRegister(
            name: name, metadata: metadata.map(ServiceMetadataInput.init), id: id, ttl: ttl?.text, wait: wait?.text)
        return try await handle.acquire(message, lock: nil, wrap: Registration.init)
    }

    /// Registers an instance, runs `body`, and deregisters. A loss is handled as in ``Lock/withLock(isolation:_:)``.
    public func withRegistration<Value: Sendable>(
        id: String? = nil, metadata: [String: String] = [:], ttl: Duration? = nil, wait: Duration? = nil,
        isolation: isolated (any Actor)? = #isolation, _ body: (Registration) async throws -> Value
    ) async throws -> Value {
        let registration = try await register(id: id, metadata: metadata, ttl: ttl, wait: wait)
        return try await registration.state.run(isolation: isolation) { try await body(registration) }
    }

    /// Returns the live instances, sorted by id.
    ///
    /// ```swift
    /// let addresses = try await client.service("api").instances().compactMap { $0["address"] }
    /// ```
    ///
    /// - Throws: ``LockError/Code/storeUnavailable`` if the store does not respond.
    public func instances() async throws -> [ServiceInstance] {
        try await handle.call(Messages.serviceList(name: name), lock: name)
    }

    /// Emits the live instances, and then the whole list again after each change.
    ///
    /// Rapid changes may be conflated. The sequence never finishes.
    ///
    /// ```swift
    /// for try await instances in client.service("api").watch() { print(instances.map(\.id)) }
    /// ```
    public func watch() -> EventStream<[ServiceInstance]> {
        EventStream(lock: name) { try handle.subscribe(Messages.serviceChanges(name: name), lock: name) }
    }
}

/// The lease of a service's instance. Releasing it deregisters the instance.
public final class Registration: Lease, @unchecked Sendable {
    /// The instance's id.
    public var id: String { state.handle.callInfallible(Messages.serviceInstanceId()) }

    /// Replaces all metadata of the instance.
    ///
    /// - Throws: ``LockError/Code/lockLost`` if the registration has ended.
    public func setMetadata(_ metadata: [String: String]) async throws {
        try await state.handle.call(Messages.serviceSetMetadata(metadata: metadata.map(ServiceMetadataInput.init)), lock: name)
    }
}

extension ServiceInstance {
    /// The value of a key of the metadata, or nil if there is none.
    public subscript(key: String) -> String? { metadata.first { $0.key == key }?.value }
}

extension Client {
    /// Creates a handle on the registry of a service, without contacting the store.
    public func service(_ name: String) -> Service {
        Service(handle: handle, name: name)
    }
}
