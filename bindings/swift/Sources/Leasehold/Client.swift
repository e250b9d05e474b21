internal import LeaseholdNative

/// A connection to one store. It is the entry point of leasehold, a distributed lock with fencing tokens.
///
/// ```swift
/// let client = try Client(url: "redis://localhost")
/// try await client.withLock("invoice:42", ttl: .seconds(30), wait: .seconds(5)) { lease in
///     try await save(row, fencingToken: lease.fencingToken)
/// }
/// ```
public final class Client: Sendable {
    let handle: Handle

    /// Creates a client. It connects on the first request; use ``ping()`` to check the store earlier.
    ///
    /// ```swift
    /// let client = try Client(url: "redis://localhost", retry: RetryPolicy(breakerThreshold: 5))
    /// ```
    ///
    /// - Parameters:
    ///   - url: A URL such as `redis://host`, `postgres://user@host/database`, `etcd://host`,
    ///     `sqlite:///path`, `memory://` (private to the client) or `memory://name` (shared within the
    ///     process). It is not optional, so that an unset variable cannot select the default store.
    ///   - deadlockSearchDepth: The longest chain of waits that deadlock detection follows, from 1 to
    ///     10,000. The default is 64. Clients that wait for each other should use the same value.
    ///   - auditFile: The path of a file to which each force release and release request is appended as
    ///     JSON, before and after it runs. If the entry cannot be written, the action fails.
    ///   - retry: The delays between retries, and the settings of the circuit breaker.
    ///   - metrics: The groups and labels of the metrics, and the periodic report.
    ///   - credentials: Supplies the user and password of each new connection to Redis or a SQL database.
    /// - Throws: ``LockError/Code/invalidInput`` if the URL is invalid, or ``LockError/Code/unsupported``
    ///   if this build does not include the store, or the store cannot use `credentials`.
    public init(
        url: String, deadlockSearchDepth: Int? = nil, auditFile: String? = nil, retry: RetryPolicy? = nil,
        metrics: MetricsOptions? = nil,
        credentials: CredentialsProvider? = nil
    ) throws {
        let spec = ClientSpec.swift(deadlockSearchDepth: deadlockSearchDepth, auditFile: auditFile, retry: retry, metrics: metrics)
        let connect = Messages.connect(url: url, client: spec)
        handle = try credentials.map { try Handle.root.open(connect, credentials: $0) } ?? Handle.root.open(connect)
    }

    /// Creates a client of `LEASEHOLD_URL`, or else of the user's SQLite file, which excludes no other host.
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if `LEASEHOLD_URL` is empty or invalid.
    public convenience init(
        deadlockSearchDepth: Int? = nil, auditFile: String? = nil, retry: RetryPolicy? = nil,
        metrics: MetricsOptions? = nil,
        credentials: CredentialsProvider? = nil
    ) throws {
        let url: String = try Handle.root.callLocal(Messages.defaultURL(ignoreEnvironment: false))
        try self.init(
            url: url, deadlockSearchDepth: deadlockSearchDepth, auditFile: auditFile, retry: retry, metrics: metrics,
            credentials: credentials)
    }

    init(handle: Handle) {
        self.handle = handle
    }

    /// The store's URL without credentials, or `test://` for a test store.
    public var url: String { handle.callInfallible(Messages.clientURL()) ?? "test://" }

    // MARK: Locks

    /// Creates an exclusive lock. The store is not contacted, and nothing is validated, until it is acquired.
    ///
    /// ```swift
    /// let lock = client.lock("invoice:42", ttl: .seconds(10), wait: .seconds(5))
    /// try await lock.withLock { lease in try await save(row, fencingToken: lease.fencingToken) }
    /// ```
    ///
    /// - Parameters:
    ///   - name: 1 to 1,024 bytes of UTF-8.
    ///   - ttl: How long the lease lasts without a renewal, from 10 ms to 365 days. The default is 30 s.
    ///   - wait: How long an acquire waits, from zero to 365 days. The default is unlimited.
    ///   - options: The less common options.
    public func lock(_ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()) -> Lock {
        Lock(handle: handle, spec: options.spec(name, ttl: ttl, wait: wait))
    }

    /// Runs `body` while holding a lock, and cancels it if the lease is lost.
    ///
    /// See ``Lock/withLock(isolation:_:)`` for the details.
    ///
    /// ```swift
    /// try await client.withLock("invoice:42", wait: .seconds(5)) { lease in
    ///     try await save(row, fencingToken: lease.fencingToken)
    /// }
    /// ```
    ///
    /// - Parameters:
    ///   - name: 1 to 1,024 bytes of UTF-8.
    ///   - ttl: How long the lease lasts without a renewal, from 10 ms to 365 days. The default is 30 s.
    ///   - wait: How long an acquire waits, from zero to 365 days. The default is unlimited.
    ///   - options: The less common options.
    ///   - isolation: The actor on which `body` runs. The default is the caller's.
    ///   - body: The work.
    /// - Returns: The result of `body`.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires, ``LockError/Code/lockLost`` if the lease was lost,
    ///   or the error of `body`.
    public func withLock<Value: Sendable>(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init(),
        isolation: isolated (any Actor)? = #isolation, _ body: (Lease) async throws -> Value
    ) async throws -> Value {
        try await lock(name, ttl: ttl, wait: wait, options: options).withLock(isolation: isolation, body)
    }

    /// Creates a read-write lock. See ``lock(_:ttl:wait:options:)`` for the parameters.
    ///
    /// ```swift
    /// try await client.rwlock("prices").read.withLock { _ in try await readPrices() }
    /// ```
    public func rwlock(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()
    ) -> RWLock {
        RWLock(write: lock(name, ttl: ttl, wait: wait, options: options))
    }

    /// Creates a semaphore with `capacity` permits. See ``lock(_:ttl:wait:options:)`` for the other parameters.
    ///
    /// ```swift
    /// try await client.semaphore("exports", capacity: 10).permits(3).withLock { _ in try await export() }
    /// ```
    public func semaphore(
        _ name: String, capacity: Int, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()
    ) -> Semaphore {
        Semaphore(lock: lock(name, ttl: ttl, wait: wait, options: options), capacity: capacity)
    }

    /// Takes over the lease that ``Lease/detach()`` turned into a ticket, and keeps its fencing token.
    ///
    /// ```swift
    /// let lease = try await client.resume(ticket)
    /// await lease.release()
    /// ```
    ///
    /// - Parameter ticket: The result of ``Lease/detach()``, from any process. It works once.
    /// - Throws: ``LockError/Code/lockLost`` if the ticket was used or has expired, or
    ///   ``LockError/Code/invalidInput`` if it is malformed or was altered.
    public func resume(_ ticket: String) async throws -> Lease {
        try await handle.acquire(Messages.resume(ticket: ticket), lock: nil, wrap: Lease.init)
    }

    /// Calls ``resume(_:)``, runs `body`, and releases the lease, like ``Lock/withLock(isolation:_:)``.
    ///
    /// ```swift
    /// try await client.withResumed(ticket) { lease in try await save(row, fencingToken: lease.fencingToken) }
    /// ```
    public func withResumed<Value: Sendable>(
        _ ticket: String, isolation: isolated (any Actor)? = #isolation, _ body: (Lease) async throws -> Value
    ) async throws -> Value {
        let lease = try await resume(ticket)
        return try await lease.state.run(isolation: isolation) { try await body(lease) }
    }

    /// Creates a new owner, without contacting the store.
    ///
    /// ```swift
    /// let options = LockOptions(owner: client.newOwner())
    /// try await client.withLock("a", options: options) { _ in
    ///     try await client.withLock("a", options: options) { _ in print("re-entered") }
    /// }
    /// ```
    public func newOwner() -> Owner {
        Owner(handle.callInfallible(Messages.newOwner()))!
    }

    // MARK: Coordination

    /// Creates a leader election. See ``lock(_:ttl:wait:options:)``. A campaign with an owner is rejected.
    ///
    /// ```swift
    /// let election = client.election("primary", ttl: .seconds(10))
    /// ```
    public func election(
        _ name: String, ttl: Duration? = nil, wait: Duration? = nil, options: LockOptions = .init()
    ) -> Election {
        Election(lock: lock(name, ttl: ttl, wait: wait, options: options))
    }

    /// Creates a latch that opens when it has been counted down by `count`, through at most about 2,000 latch values.
    ///
    /// ```swift
    /// let loaded = try client.countDownLatch("loaded:run-17", count: 3)
    /// ```
    ///
    /// - Parameters:
    ///   - name: The latch's name. Give each run its own, because a latch opens only once.
    ///   - count: The initial count. All clients must use the same.
    ///   - retention: How long the store keeps the latch after it has opened: at least a minute, by default an hour.
    /// - Throws: ``LockError/Code/invalidInput`` if a number is negative.
    public func countDownLatch(_ name: String, count: Int, retention: Duration? = nil) throws -> CountDownLatch {
        let spec = Messages.openLatch(name: name, count: count, retention: retention?.text)
        return CountDownLatch(handle: try handle.open(spec, lock: name), name: name)
    }

    /// Creates a double barrier for up to 100 parties.
    ///
    /// ```swift
    /// let barrier = client.doubleBarrier("step", parties: 3)
    /// ```
    ///
    /// - Parameters:
    ///   - name: 1 to 1,024 bytes of UTF-8.
    ///   - parties: The number of members that enter and leave together.
    ///   - ttl: How long a member that has crashed still counts as present. The default is 30 s.
    ///   - note: Free text that ``inspect(_:)`` shows, at most 256 bytes.
    public func doubleBarrier(_ name: String, parties: Int, ttl: Duration? = nil, note: String? = nil) -> DoubleBarrier {
        DoubleBarrier(lock: lock(name, ttl: ttl, options: LockOptions(note: note)), parties: parties)
    }

    // MARK: Monitoring

    /// Subscribes to the events from this call on. The stream ends when the client is closed. Call it once per consumer.
    ///
    /// A subscriber never delays a lock. If it is more than 1,024 events behind, it misses the oldest, and
    /// ``LockEvent/dropped`` of its next event has their number.
    ///
    /// ```swift
    /// for try await event in try client.events() { print(event.kind, event.lock ?? "") }
    /// ```
    public func events() throws -> EventStream<LockEvent> { try handle.lockEvents() }

    /// Returns the metrics in the Prometheus text format. `docs/operations/metrics.md` lists them.
    public func metricsText() throws -> String { try handle.callLocal(Messages.metricsText()) }

    /// Returns the counts and percentiles of all locks together, and of the hottest ones.
    public func stats() throws -> Stats { try handle.callLocal(Messages.getStats()) }

    // MARK: Administration

    /// The counters of this client's deadlock detection.
    public var deadlockStats: DeadlockStats { handle.callInfallible(Messages.getDeadlockStats()) }

    /// Checks that the store responds.
    ///
    /// - Throws: ``LockError/Code/storeUnavailable`` if it does not, or ``LockError/Code/storeFailed`` if it rejects
    ///   the client, for example because of a wrong password.
    public func ping() async throws {
        try await handle.call(Messages.ping())
    }

    /// Returns a snapshot of a lock's holders and waiters.
    ///
    /// ```swift
    /// let hosts = try await client.inspect("invoice:42").holders.map(\.client.host)
    /// ```
    ///
    /// - Parameter name: The lock's name.
    /// - Throws: ``LockError/Code/storeUnavailable`` if the store does not respond.
    public func inspect(_ name: String) async throws -> LockInfo {
        try await handle.call(Messages.inspect(name: name), lock: name)
    }

    /// Returns whether a lock is held. The result may be out of date immediately, so use it only for diagnostics.
    public func isLocked(_ name: String) async throws -> Bool {
        try await inspect(name).holderCount > 0
    }

    /// Returns up to `limit` locks that are held or waited for and whose names start with `prefix`, in name order.
    ///
    /// ```swift
    /// let names = try await client.list(prefix: "invoice:").map(\.name)
    /// ```
    ///
    /// - Parameters:
    ///   - prefix: The start of the names. The default matches all.
    ///   - after: The last name of the previous page.
    ///   - limit: The most locks in the result.
    /// - Throws: ``LockError/Code/storeUnavailable`` if the store does not respond.
    public func list(prefix: String = "", after: String? = nil, limit: Int = 100) async throws -> [LockInfo] {
        try await handle.call(Messages.listLocks(prefix: prefix, limit: limit, after: after))
    }

    /// Ends a lock's leases without their holders' cooperation.
    ///
    /// A holder learns of it at its next renewal, and until then only fencing stops its writes. Consider
    /// ``requestRelease(_:reason:gracePeriod:fencingToken:)`` first.
    ///
    /// ```swift
    /// try await client.forceRelease("invoice:42", reason: "its host is stuck")
    /// ```
    ///
    /// - Parameters:
    ///   - name: The lock's name.
    ///   - reason: The text for the audit log.
    ///   - fencingToken: Ends only the lease with this token.
    ///   - foreign: On Redis, allows deleting another library's lock. Otherwise a key that leasehold did
    ///     not write throws ``LockError/Code/invalidInput``, because it may hold application data.
    /// - Returns: Whether there was such a lease.
    /// - Throws: ``LockError/Code/storeUnavailable`` if the store does not respond.
    @discardableResult
    public func forceRelease(
        _ name: String, reason: String, fencingToken: Int? = nil, foreign: Bool = false
    ) async throws -> Bool {
        let request = Messages.forceRelease(name: name, reason: reason, foreign: foreign, fencingToken: fencingToken)
        return try await handle.call(request, lock: name)
    }

    /// Asks a lock's first 100 holders, or the one with `fencingToken`, to release it, and waits up to `gracePeriod`.
    ///
    /// A holder receives the request through ``Lease/releaseRequests``, and may ignore it. If the task is
    /// cancelled, the request stays in effect until the grace period ends.
    ///
    /// ```swift
    /// let result = try await client.requestRelease("import", reason: "a deployment", gracePeriod: .seconds(30))
    /// if result.status == .stillHeld { print("the holder did not stop") }
    /// ```
    ///
    /// - Parameters:
    ///   - name: The lock's name.
    ///   - reason: The text for the holders and the audit log.
    ///   - gracePeriod: How long to wait for the release.
    ///   - fencingToken: Asks only the holder with this token.
    /// - Throws: ``LockError/Code/unsupported`` if the store does not support release requests.
    public func requestRelease(
        _ name: String, reason: String, gracePeriod: Duration, fencingToken: Int? = nil
    ) async throws -> RequestReleaseResult {
        let spec = ReleaseRequestSpec(name: name, reason: reason, gracePeriod: gracePeriod.text, fencingToken: fencingToken)
        return try await handle.call(Messages.requestRelease(request: spec), lock: name)
    }

    /// Closes the client after running work has finished, even if the task is cancelled. Returns whether every lease was
    /// released within `timeout`.
    ///
    /// Jobs start no more runs, waiters and new acquires fail, and leaders are told to stop. Work that holds a lease goes
    /// on, and may take further locks. The leases of the `withLock` bodies that enclose this call are not waited for.
    ///
    /// A lease that remains is then reported as lost and no longer renewed. Its lock is freed when its holder releases
    /// it, or else when it expires.
    ///
    /// ```swift
    /// if try await !client.close(timeout: .seconds(10)) { print("some work did not finish") }
    /// ```
    ///
    /// - Parameter timeout: How long to wait for running work and its releases.
    /// - Throws: ``LockError/Code/invalidInput`` if the timeout is negative.
    @discardableResult
    public func close(timeout: Duration = .seconds(1)) async throws -> Bool {
        try await handle.withEnclosingLeases().call(Messages.close(timeout: timeout.text), cancellable: false)
    }
}

extension ClientSpec {
    /// Returns the options of a new client or manager, and makes sure that its log events are forwarded.
    static func swift(
        deadlockSearchDepth: Int? = nil, auditFile: String? = nil, retry: RetryPolicy? = nil, metrics: MetricsOptions? = nil
    ) -> ClientSpec {
        LeaseholdLog.forwardCoreEvents()
        return ClientSpec(
            language: "swift", auditFile: auditFile, deadlockSearchDepth: deadlockSearchDepth, metrics: metrics?.spec,
            retry: retry?.spec)
    }
}
