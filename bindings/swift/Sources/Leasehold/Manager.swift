internal import LeaseholdNative

/// Creates locks by name. One configuration sets each name's store, type and options.
///
/// `docs/how-to/manager.md` lists the keys of the configuration. A manager connects to a store when it is first used.
///
/// ```swift
/// let manager = try Manager(file: "locks.toml")
/// try await manager.lock("report:2031").withLock { lease in try await build(lease.fencingToken) }
/// ```
public final class Manager: Sendable {
    private let handle: Handle

    /// Creates a manager from TOML text. See ``Client/init(url:deadlockSearchDepth:auditFile:retry:metrics:credentials:)`` for the other parameters.
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if the configuration is invalid.
    public init(toml: String, deadlockSearchDepth: Int? = nil, auditFile: String? = nil) throws {
        let client = ClientSpec.swift(deadlockSearchDepth: deadlockSearchDepth, auditFile: auditFile)
        handle = try Handle.root.open(Messages.openManager(format: .toml, config: toml, client: client))
    }

    /// Creates a manager from the TOML file at a path.
    ///
    /// - Throws: ``LockError/Code/storeFailed`` if the file cannot be read.
    public init(file: String, deadlockSearchDepth: Int? = nil, auditFile: String? = nil) throws {
        let client = ClientSpec.swift(deadlockSearchDepth: deadlockSearchDepth, auditFile: auditFile)
        handle = try Handle.root.open(Messages.openManager(format: .file, config: file, client: client))
    }

    /// Creates an exclusive lock. The parameters are those of ``Client/lock(_:ttl:wait:options:)``, and
    /// override the configuration.
    ///
    /// ```swift
    /// try await manager.lock("report:2031", wait: .seconds(5)).withLock { _ in try await compute() }
    /// ```
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if the configuration has no store for the name, or gives it another type.
    public func lock(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()
    ) throws -> Lock {
        try resolve(options.spec(name, ttl: ttl, wait: wait), as: .exclusive)
    }

    /// Creates a read-write lock. See ``lock(_:ttl:wait:options:)``.
    public func rwlock(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()
    ) throws -> RWLock {
        RWLock(write: try resolve(options.spec(name, ttl: ttl, wait: wait), as: .rwlock))
    }

    /// Creates a semaphore with the configured capacity. See ``lock(_:ttl:wait:options:)``.
    public func semaphore(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()
    ) throws -> Semaphore {
        let lock = try resolve(options.spec(name, ttl: ttl, wait: wait), as: .semaphore)
        return Semaphore(lock: lock, capacity: try lock.handle.callLocal(Messages.managedCapacity()))
    }

    /// Returns whether a lock is held in any mode. Use the result only for diagnostics.
    public func isLocked(_ name: String) async throws -> Bool {
        try await holder(of: name) != nil
    }

    /// Returns one holder of a lock, or nil if it is free.
    public func holder(of name: String) async throws -> HolderInfo? {
        try await handle.call(Messages.getHolder(name: name), lock: name)
    }

    /// Returns a snapshot of a lock's holders and waiters.
    public func inspect(_ name: String) async throws -> LockInfo {
        try await handle.call(Messages.inspect(name: name), lock: name)
    }

    /// Lists the locks of all stores, like ``Client/list(prefix:after:limit:)``.
    ///
    /// It omits names that the configuration routes elsewhere.
    public func list(prefix: String = "", after: String? = nil, limit: Int = 100) async throws -> [StoreLockInfo] {
        try await handle.call(Messages.listManagedLocks(prefix: prefix, limit: limit, after: after))
    }

    /// Asks a lock's holders to release it. See ``Client/requestRelease(_:reason:gracePeriod:fencingToken:)``.
    public func requestRelease(
        _ name: String, reason: String, gracePeriod: Duration, fencingToken: Int? = nil
    ) async throws -> RequestReleaseResult {
        let spec = ReleaseRequestSpec(name: name, reason: reason, gracePeriod: gracePeriod.text, fencingToken: fencingToken)
        return try await handle.call(Messages.requestRelease(request: spec), lock: name)
    }

    /// Ends a lock's leases without their holders' cooperation. See ``Client/forceRelease(_:reason:fencingToken:foreign:)``.
    ///
    /// - Throws: ``LockError/Code/unsupported`` if the configuration does not permit it.
    @discardableResult
    public func forceRelease(
        _ name: String, reason: String, fencingToken: Int? = nil, foreign: Bool = false
    ) async throws -> Bool {
        let request = Messages.forceRelease(name: name, reason: reason, foreign: foreign, fencingToken: fencingToken)
        return try await handle.call(request, lock: name)
    }

    /// Requests a release, and force-releases the leases that remain after `gracePeriod`. Cancelling the task stops it.
    ///
    /// ```swift
    /// try await manager.revoke("report:2031", reason: "a deployment", gracePeriod: .seconds(30))
    /// ```
    ///
    /// - Parameters:
    ///   - name: The lock's name.
    ///   - reason: The text for the holders and the audit log.
    ///   - gracePeriod: How long the holders have to release the lock.
    ///   - fencingToken: Affects only the holder with this token.
    /// - Throws: ``LockError/Code/unsupported`` before the request is sent, if the configuration does not
    ///   permit a force release.
    @discardableResult
    public func revoke(
        _ name: String, reason: String, gracePeriod: Duration, fencingToken: Int? = nil
    ) async throws -> RequestReleaseResult {
        let spec = ReleaseRequestSpec(name: name, reason: reason, gracePeriod: gracePeriod.text, fencingToken: fencingToken)
        return try await handle.call(Messages.revoke(request: spec), lock: name)
    }

    /// Checks all stores concurrently, for at most 5 s. Returns the results, including failures, in name order.
    ///
    /// ```swift
    /// let unreachable = try await manager.health().filter { !$0.isReachable }.map(\.store)
    /// ```
    public func health() async throws -> [StoreHealth] {
        try await handle.call(Messages.checkHealth())
    }

    /// Returns this process's use of a lock through this manager, or nil if it is not in use.
    public func usage(of name: String) throws -> LockUsage? {
        try handle.callLocal(Messages.getUsage(name: name), lock: name)
    }

    /// Returns the use of every lock that is in use, in name order.
    public func listUsage() -> [LockUsage] {
        handle.callInfallible(Messages.listUsage())
    }

    /// Subscribes to the events of all stores. See ``Client/events()``.
    public func events() throws -> EventStream<LockEvent> { try handle.lockEvents() }

    /// Returns the metrics of all stores together, in the Prometheus text format.
    public func metricsText() throws -> String { try handle.callLocal(Messages.metricsText()) }

    /// Returns the statistics of all stores together.
    public func stats() throws -> Stats { try handle.callLocal(Messages.getStats()) }

    /// Closes the clients of all stores. See ``Client/close(timeout:)``.
    ///
    /// - Parameter timeout: How long to wait for running work and its releases.
    /// - Returns: Whether every lease was released in time.
    @discardableResult
    public func close(timeout: Duration = .seconds(1)) async throws -> Bool {
        try await handle.withEnclosingLeases().call(Messages.close(timeout: timeout.text), cancellable: false)
    }

    private func resolve(_ spec: LockSpec, as type: LockType) throws -> Lock {
        Lock(handle: try handle.open(Messages.openManagedLock(name: spec.name, lockType: type), lock: spec.name), spec: spec)
    }
}
