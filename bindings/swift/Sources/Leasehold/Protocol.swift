// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.

import Foundation

/// The options of a client or a manager.
struct ClientSpec: Argument, Hashable {
    /// The name of the caller's language, which is shown when a lock is inspected.
    var language: String
    /// Buffers audit events for the topic `AuditEvents`.
    var auditEvents: Bool?
    /// Appends audit events to this file.
    var auditFile: String?
    var deadlockSearchDepth: Int?
    var metrics: MetricsSpec?
    var retry: RetrySpec?

    var json: String { object(["language": language.json, "audit_events": auditEvents?.json, "audit_file": auditFile?.json, "deadlock_search_depth": deadlockSearchDepth?.json, "metrics": metrics?.json, "retry": retry?.json]) }
}

/// The form of a configuration.
enum ConfigFormat: String, Argument {
    /// TOML text.
    case toml = "toml"
    /// The path of a TOML file.
    case file = "file"
    /// JSON text.
    case json = "json"
}

/// A label for every series.
struct LabelSpec: Argument, Hashable {
    var name: String
    var value: String

    var json: String { object(["name": name.json, "value": value.json]) }
}

/// A lock within a message.
struct LockSpec: Argument, Hashable {
    var name: String
    var options: OptionsSpec
    /// The owner's id, in hexadecimal.
    var owner: String?

    var json: String { object(["name": name.json, "options": options.json, "owner": owner?.json]) }
}

/// The type of a managed lock.
enum LockType: String, Argument {
    /// An exclusive lock.
    case exclusive = "exclusive"
    /// A read-write lock.
    case rwlock = "rwlock"
    /// A semaphore.
    case semaphore = "semaphore"
}

/// The options of metrics. A field that is absent has its default.
struct MetricsSpec: Argument, Hashable {
    var enabled: Bool?
    var groups: [String]?
    var labels: [LabelSpec]?
    var reportInterval: String?

    var json: String { object(["enabled": enabled?.json, "groups": groups?.json, "labels": labels?.json, "report_interval": reportInterval?.json]) }
}

/// A lock's mode and options. An option that is absent comes from the client or the manager.
struct OptionsSpec: Argument, Hashable {
    var capacity: Int?
    var deadlockPriority: Int?
    var fair: Bool?
    var maxHold: String?
    var maxQueue: Int?
    var minHold: String?
    var note: String?
    /// `wait`, `fail` or `local`.
    var onUnavailable: String?
    /// Requests this many permits of a semaphore with `capacity` permits.
    var permits: Int?
    var priority: Int?
    var renew: Bool?
    /// Requests a read lock.
    var shared: Bool?
    var ttl: String?
    var wait: String?

    var json: String { object(["capacity": capacity?.json, "deadlock_priority": deadlockPriority?.json, "fair": fair?.json, "max_hold": maxHold?.json, "max_queue": maxQueue?.json, "min_hold": minHold?.json, "note": note?.json, "on_unavailable": onUnavailable?.json, "permits": permits?.json, "priority": priority?.json, "renew": renew?.json, "shared": shared?.json, "ttl": ttl?.json, "wait": wait?.json]) }
}

/// The lock and the options of a release request.
struct ReleaseRequestSpec: Argument, Hashable {
    var name: String
    var reason: String
    var gracePeriod: String
    var fencingToken: Int?

    var json: String { object(["name": name.json, "reason": reason.json, "grace_period": gracePeriod.json, "fencing_token": fencingToken?.json]) }
}

/// A retry policy. A field that is absent has its default.
struct RetrySpec: Argument, Hashable {
    var breakerThreshold: Int?
    var initialDelay: String?
    var maxDelay: String?
    var probeInterval: String?

    var json: String { object(["breaker_threshold": breakerThreshold?.json, "initial_delay": initialDelay?.json, "max_delay": maxDelay?.json, "probe_interval": probeInterval?.json]) }
}

/// A retry policy. By default, an action has 3 attempts and a compensation 10, with delays that
/// double from 100 ms to 10 s.
struct SagaRetrySpec: Argument, Hashable {
    var initialDelay: String?
    var maxAttempts: Int?
    var maxDelay: String?

    var json: String { object(["initial_delay": initialDelay?.json, "max_attempts": maxAttempts?.json, "max_delay": maxDelay?.json]) }
}

/// The locks that one step requires.
struct SagaStepLocks: Argument, Hashable {
    var step: String
    var names: [String]

    var json: String { object(["step": step.json, "names": names.json]) }
}

/// One step of a saga. Its locks are given in `StartSaga`, because they can depend on the input.
struct SagaStepSpec: Argument, Hashable {
    var name: String
    /// Whether the user supplied a compensation.
    var hasCompensation: Bool
    var compensationRetry: SagaRetrySpec?
    /// How long an attempt waits for its locks. Default 60 s.
    var lockWait: String?
    /// Releases the step's locks after its action, instead of at the end of the saga.
    var releaseEarly: Bool?
    var retry: SagaRetrySpec?
    /// The time limit of one attempt. Default 60 s.
    var timeout: String?

    var json: String { object(["name": name.json, "has_compensation": hasCompensation.json, "compensation_retry": compensationRetry?.json, "lock_wait": lockWait?.json, "release_early": releaseEarly?.json, "retry": retry?.json, "timeout": timeout?.json]) }
}

/// One entry of the metadata to publish. Of entries with the same key, the last one counts.
struct ServiceMetadataInput: Argument, Hashable {
    var key: String
    var value: String

    var json: String { object(["key": key.json, "value": value.json]) }
}

/// An error of the user's code.
struct Thrown: Argument, Hashable {
    /// The name of its class or type.
    var typeName: String
    var message: String

    var json: String { object(["type_name": typeName.json, "message": message.json]) }
}

/// Encodes the messages to the native library.
enum Messages {
    /// Creates an empty history.
    static func openAdaptiveTTL() -> Spec {
        Spec(name: "OpenAdaptiveTtl", json: object([:]))
    }

    /// Returns a history's estimate.
    static func estimate() -> Request<TTLEstimate> {
        Request(name: "Estimate", json: object([:]))
    }

    /// Adds a hold time, a wait time, or both, to a history.
    static func recordSample(hold: String? = nil, wait: String? = nil) -> Request<Empty> {
        Request(name: "RecordSample", json: object(["hold": hold?.json, "wait": wait?.json]))
    }

    /// Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
    /// with a client or a managed lock.
    static func acquireAdaptive(lock: LockSpec) -> Acquisition {
        Acquisition(name: "AcquireAdaptive", json: object(["lock": lock.json]))
    }

    /// The audit events of a client or manager that was opened with `audit_events`. It never ends. While
    /// events are buffered, `ready` finishes immediately.
    static func auditEvents() -> Topic<AuditEvent> {
        Topic(name: "AuditEvents", json: object([:]))
    }

    /// Opens a cache on a client. Keep the handle, because it owns the local tier.
    static func cacheOpen(name: String, ttl: String, absentTTL: String? = nil, failOpen: Bool? = nil, leaseTTL: String? = nil, loadTimeout: String? = nil, localCapacity: Int? = nil, localTTL: String? = nil, staleWhileRevalidate: String? = nil, wait: String? = nil) -> Spec {
        Spec(name: "CacheOpen", json: object(["name": name.json, "ttl": ttl.json, "absent_ttl": absentTTL?.json, "fail_open": failOpen?.json, "lease_ttl": leaseTTL?.json, "load_timeout": loadTimeout?.json, "local_capacity": localCapacity?.json, "local_ttl": localTTL?.json, "stale_while_revalidate": staleWhileRevalidate?.json, "wait": wait?.json]))
    }

    /// Opens a cache's handle for memoizing one function. It never gets another function's values.
    static func cacheForFunction(name: String, source: String) -> Spec {
        Spec(name: "CacheForFunction", json: object(["name": name.json, "source": source.json]))
    }

    /// Returns a key's entry, or nothing on a miss. It does not wait for a loader.
    static func cacheGet(key: String) -> Request<CacheEntry?> {
        Request(name: "CacheGet", json: object(["key": key.json]))
    }

    /// Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it.
    static func cacheSet(key: String, value: Data? = nil) -> Request<Empty> {
        Request(name: "CacheSet", json: object(["key": key.json, "value": value?.json]), bytes: value)
    }

    /// Removes a key's value. The result of a load in progress is not cached.
    static func cacheInvalidate(key: String) -> Request<Empty> {
        Request(name: "CacheInvalidate", json: object(["key": key.json]))
    }

    /// Opens one call's miss on a cache.
    static func cacheOpenMiss(key: String) -> Spec {
        Spec(name: "CacheOpenMiss", json: object(["key": key.json]))
    }

    /// Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
    /// value, which `CacheLoaded` then returns.
    static func cacheBeginLoad(error: Thrown? = nil, undecodable: Data? = nil) -> Acquisition {
        Acquisition(name: "CacheBeginLoad", json: object(["error": error?.json, "undecodable": undecodable?.json]), bytes: undecodable)
    }

    /// Returns the value of a miss for which `CacheBeginLoad` has returned no lease.
    static func cacheLoaded() -> Request<CacheEntry> {
        Request(name: "CacheLoaded", json: object([:]))
    }

    /// Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
    /// report store errors, and contacts the store at most once per second for each key.
    static func cacheBeginRefresh(key: String) -> Acquisition {
        Acquisition(name: "CacheBeginRefresh", json: object(["key": key.json]))
    }

    /// Waits for the right to update a key's source, and removes the cached value. It always returns a
    /// lease. Release the lease even if it was lost, because that invalidates the key if necessary.
    static func cacheBeginWrite(key: String) -> Acquisition {
        Acquisition(name: "CacheBeginWrite", json: object(["key": key.json]))
    }

    /// Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
    /// needs no closing.
    static func openBatcher(flushInterval: String? = nil, size: Int? = nil) -> Spec {
        Spec(name: "OpenBatcher", json: object(["flush_interval": flushInterval?.json, "size": size?.json]))
    }

    /// Creates a client.
    static func connect(url: String, client: ClientSpec) -> Spec {
        Spec(name: "Connect", json: object(["url": url.json, "client": client.json]))
    }

    /// Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file.
    static func defaultURL(ignoreEnvironment: Bool) -> Request<String> {
        Request(name: "DefaultUrl", json: object(["ignore_environment": ignoreEnvironment.json]))
    }

    /// Returns a client's URL without credentials. A client of a test store has none.
    static func clientURL() -> Request<String?> {
        Request(name: "ClientUrl", json: object([:]))
    }

    /// Returns the id of a new owner, as 32 hexadecimal digits.
    static func newOwner() -> Request<String> {
        Request(name: "NewOwner", json: object([:]))
    }

    /// Checks that a client's store responds.
    static func ping() -> Request<Empty> {
        Request(name: "Ping", json: object([:]))
    }

    /// Closes a client or a manager, and returns whether its leases were released in time. It does not
    /// wait for the leases of the handle, which are the caller's own.
    static func close(timeout: String) -> Request<Bool> {
        Request(name: "Close", json: object(["timeout": timeout.json]))
    }

    /// Returns a client's deadlock counters.
    static func getDeadlockStats() -> Request<DeadlockStats> {
        Request(name: "GetDeadlockStats", json: object([:]))
    }

    /// Returns every error code, for the test that each has an exception.
    static func errorCodes() -> Request<[String]> {
        Request(name: "ErrorCodes", json: object([:]))
    }

    /// Opens a latch on a client. Keep the handle to count down more than once.
    static func openLatch(name: String, count: Int, retention: String? = nil) -> Spec {
        Spec(name: "OpenLatch", json: object(["name": name.json, "count": count.json, "retention": retention?.json]))
    }

    /// Counts a latch down, and returns the remaining count.
    static func countDown(count: Int) -> Request<Int> {
        Request(name: "CountDown", json: object(["count": count.json]))
    }

    /// Returns a latch's remaining count.
    static func latchCount() -> Request<Int> {
        Request(name: "LatchCount", json: object([:]))
    }

    /// Waits until a latch is open.
    static func awaitLatch(wait: String? = nil) -> Request<Empty> {
        Request(name: "AwaitLatch", json: object(["wait": wait?.json]))
    }

    /// Creates a channel. The client that is opened from it gets its credentials through the channel.
    static func openCredentialsChannel() -> Spec {
        Spec(name: "OpenCredentialsChannel", json: object([:]))
    }

    /// The requests of a channel, until its client is closed or dropped.
    static func credentialsRequests() -> Topic<CredentialsRequest> {
        Topic(name: "CredentialsRequests", json: object([:]))
    }

    /// Responds to a request with the provider's result.
    static func provideCredentials(id: Int, password: String, username: String? = nil) -> Request<Empty> {
        Request(name: "ProvideCredentials", json: object(["id": id.json, "password": password.json, "username": username?.json]))
    }

    /// Responds to a request with the type of the provider's exception, whose message may contain a secret.
    static func failCredentials(id: Int, errorType: String) -> Request<Empty> {
        Request(name: "FailCredentials", json: object(["id": id.json, "error_type": errorType.json]))
    }

    /// Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note.
    static func enterBarrier(lock: LockSpec, parties: Int) -> Acquisition {
        Acquisition(name: "EnterBarrier", json: object(["lock": lock.json, "parties": parties.json]))
    }

    /// Leaves a barrier, and waits until all members have. If it is cancelled, release the lease.
    static func leaveBarrier(wait: String? = nil) -> Request<Empty> {
        Request(name: "LeaveBarrier", json: object(["wait": wait?.json]))
    }

    /// Becomes the leader of the election with the lock's name.
    static func campaign(lock: LockSpec, value: Data, tryOnly: Bool? = nil) -> Acquisition {
        Acquisition(name: "Campaign", json: object(["lock": lock.json, "value": value.json, "try_only": tryOnly?.json]), bytes: value)
    }

    /// Publishes a new value under a leadership lease.
    static func proclaim(value: Data) -> Request<Empty> {
        Request(name: "Proclaim", json: object(["value": value.json]), bytes: value)
    }

    /// Returns an election's leader, if it has one.
    static func getLeader(name: String) -> Request<Leader?> {
        Request(name: "GetLeader", json: object(["name": name.json]))
    }

    /// An election's current leader, and then each change. It never ends.
    static func leaderChanges(name: String) -> Topic<Leader?> {
        Topic(name: "LeaderChanges", json: object(["name": name.json]))
    }

    /// The events of a client or a manager from now on, until it is closed.
    static func lockEvents() -> Topic<LockEvent> {
        Topic(name: "LockEvents", json: object([:]))
    }

    /// Returns the statements for a table.
    static func fencingTableSQL(vendor: String, name: String, paramStyle: String) -> Request<TableSQL> {
        Request(name: "FencingTableSql", json: object(["vendor": vendor.json, "name": name.json, "param_style": paramStyle.json]))
    }

    /// Returns the fragments for a column. `placeholder` stands for the token.
    static func fencingColumnSQL(vendor: String, name: String, placeholder: String) -> Request<ColumnSQL> {
        Request(name: "FencingColumnSql", json: object(["vendor": vendor.json, "name": name.json, "placeholder": placeholder.json]))
    }

    /// Returns the value of the HTTP header.
    static func formatHeader(lock: String, fencingToken: Int) -> Request<String> {
        Request(name: "FormatHeader", json: object(["lock": lock.json, "fencing_token": fencingToken.json]))
    }

    /// Parses the value of the HTTP header.
    static func parseHeader(value: String) -> Request<FencingHeader> {
        Request(name: "ParseHeader", json: object(["value": value.json]))
    }

    /// Returns the condition of a single lease.
    static func getEtcdCondition() -> Request<EtcdCondition> {
        Request(name: "GetEtcdCondition", json: object([:]))
    }

    /// Returns the constants.
    static func getFencingConstants() -> Request<FencingConstants> {
        Request(name: "GetFencingConstants", json: object([:]))
    }

    /// Creates an in-process record of the highest token of each resource.
    static func openValidator() -> Spec {
        Spec(name: "OpenValidator", json: object([:]))
    }

    /// Fails if a validator has seen a higher token for the resource.
    static func validateToken(resource: String, fencingToken: Int) -> Request<Empty> {
        Request(name: "ValidateToken", json: object(["resource": resource.json, "fencing_token": fencingToken.json]))
    }

    /// Removes a resource from a validator.
    static func removeResource(resource: String) -> Request<Empty> {
        Request(name: "RemoveResource", json: object(["resource": resource.json]))
    }

    /// Returns a snapshot of a lock, through a client or a manager.
    static func inspect(name: String) -> Request<LockInfo> {
        Request(name: "Inspect", json: object(["name": name.json]))
    }

    /// Returns a page of a client's locks that are held or waited for.
    static func listLocks(prefix: String, limit: Int, after: String? = nil) -> Request<[LockInfo]> {
        Request(name: "ListLocks", json: object(["prefix": prefix.json, "limit": limit.json, "after": after?.json]))
    }

    /// Ends leases without their holders' cooperation, through a client or a manager. Returns whether
    /// there was one.
    static func forceRelease(name: String, reason: String, foreign: Bool, fencingToken: Int? = nil) -> Request<Bool> {
        Request(name: "ForceRelease", json: object(["name": name.json, "reason": reason.json, "foreign": foreign.json, "fencing_token": fencingToken?.json]))
    }

    /// Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`.
    static func openJob(name: String, cron: String? = nil, every: String? = nil, grace: String? = nil, maxRunTime: String? = nil, missed: String? = nil, timezone: String? = nil, ttl: String? = nil) -> Spec {
        Spec(name: "OpenJob", json: object(["name": name.json, "cron": cron?.json, "every": every?.json, "grace": grace?.json, "max_run_time": maxRunTime?.json, "missed": missed?.json, "timezone": timezone?.json, "ttl": ttl?.json]))
    }

    /// Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
    /// once the job is stopped or the client is closed. An error is permanent.
    static func jobNextTick() -> Acquisition {
        Acquisition(name: "JobNextTick", json: object([:]))
    }

    /// Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress.
    static func jobTryTick() -> Acquisition {
        Acquisition(name: "JobTryTick", json: object([:]))
    }

    /// Returns the scheduled time of a tick, through its lease. It does not contact the store.
    static func jobDescribeTick() -> Request<Date> {
        Request(name: "JobDescribeTick", json: object([:]))
    }

    /// Ends a job's schedule, and lets a run in progress finish. It does not contact the store.
    static func jobStop() -> Request<Empty> {
        Request(name: "JobStop", json: object([:]))
    }

    /// Like `JobStop`, but a run in progress is told that its lease is lost.
    static func jobCancel() -> Request<Empty> {
        Request(name: "JobCancel", json: object([:]))
    }

    /// Returns the most recent run of a job, if it has run, through a client or a job.
    static func jobLastRun(name: String) -> Request<JobRun?> {
        Request(name: "JobLastRun", json: object(["name": name.json]))
    }

    /// Describes a single lease.
    static func describeLease() -> Request<LeaseDetails> {
        Request(name: "DescribeLease", json: object([:]))
    }

    /// Fails unless the leases are held and have at least `min_remaining` left.
    static func check(minRemaining: String) -> Request<Empty> {
        Request(name: "Check", json: object(["min_remaining": minRemaining.json]))
    }

    /// Returns the error that reports the loss of a lease, if one was lost.
    static func lostError() -> Request<LockError?> {
        Request(name: "LostError", json: object([:]))
    }

    /// Renews the leases now for `ttl`, which later renewals also use.
    static func extend(ttl: String) -> Request<Empty> {
        Request(name: "Extend", json: object(["ttl": ttl.json]))
    }

    /// Restarts the `max_hold` timer.
    static func touch() -> Request<Empty> {
        Request(name: "Touch", json: object([:]))
    }

    /// Makes a release free the locks immediately, despite `min_hold`.
    static func cancelMinHold() -> Request<Empty> {
        Request(name: "CancelMinHold", json: object([:]))
    }

    /// Turns a write lease into a read lease.
    static func downgrade() -> Request<Empty> {
        Request(name: "Downgrade", json: object([:]))
    }

    /// Turns the only read lease into a write lease, with a new fencing token.
    static func upgrade() -> Request<Empty> {
        Request(name: "Upgrade", json: object([:]))
    }

    /// Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
    /// it has finished releases the lock.
    static func detach() -> Request<String> {
        Request(name: "Detach", json: object([:]))
    }

    /// Parses options for any number of acquires. The handle refers to no client, so all can share it.
    static func parseOptions(options: OptionsSpec) -> Spec {
        Spec(name: "ParseOptions", json: object(["options": options.json]))
    }

    /// Takes over a detached lease, through a client.
    static func resume(ticket: String) -> Acquisition {
        Acquisition(name: "Resume", json: object(["ticket": ticket.json]))
    }

    /// Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version.
    static func resize(name: String, newCapacity: Int, capacity: Int? = nil) -> Request<Int> {
        Request(name: "Resize", json: object(["name": name.json, "new_capacity": newCapacity.json, "capacity": capacity?.json]))
    }

    /// The log events of this process from now on. It never ends. A forked child must subscribe again.
    static func logs() -> Topic<LogEvent> {
        Topic(name: "Logs", json: object([:]))
    }

    /// Passes all losses so far to the subscriptions, for a process that exits. It blocks for at most a second.
    static func flushLogs() -> Request<Empty> {
        Request(name: "FlushLogs", json: object([:]))
    }

    /// Creates a manager.
    static func openManager(format: ConfigFormat, config: String, client: ClientSpec) -> Spec {
        Spec(name: "OpenManager", json: object(["format": format.json, "config": config.json, "client": client.json]))
    }

    /// Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`.
    static func openManagedLock(name: String, lockType: LockType) -> Spec {
        Spec(name: "OpenManagedLock", json: object(["name": name.json, "lock_type": lockType.json]))
    }

    /// Returns the configured capacity of a managed semaphore.
    static func managedCapacity() -> Request<Int> {
        Request(name: "ManagedCapacity", json: object([:]))
    }

    /// Returns one holder of a manager's lock, if it is held.
    static func getHolder(name: String) -> Request<HolderInfo?> {
        Request(name: "GetHolder", json: object(["name": name.json]))
    }

    /// Returns a page of the locks in all of a manager's stores.
    static func listManagedLocks(prefix: String, limit: Int, after: String? = nil) -> Request<[StoreLockInfo]> {
        Request(name: "ListManagedLocks", json: object(["prefix": prefix.json, "limit": limit.json, "after": after?.json]))
    }

    /// Checks all of a manager's stores concurrently.
    static func checkHealth() -> Request<[StoreHealth]> {
        Request(name: "CheckHealth", json: object([:]))
    }

    /// Returns the use of one lock, if this process uses it.
    static func getUsage(name: String) -> Request<LockUsage?> {
        Request(name: "GetUsage", json: object(["name": name.json]))
    }

    /// Returns the use of every lock that this process uses, by name.
    static func listUsage() -> Request<[LockUsage]> {
        Request(name: "ListUsage", json: object([:]))
    }

    /// Returns the metrics in the Prometheus text format.
    static func metricsText() -> Request<String> {
        Request(name: "MetricsText", json: object([:]))
    }

    /// Returns the metrics, for a language's own metrics library.
    static func collectMetrics() -> Request<[MetricFamily]> {
        Request(name: "CollectMetrics", json: object([:]))
    }

    /// Returns the statistics.
    static func getStats() -> Request<Stats> {
        Request(name: "GetStats", json: object([:]))
    }

    /// Acquires all locks or none. The default `wait` is the shortest of their own.
    static func acquireAll(locks: [LockSpec], tryOnly: Bool? = nil, wait: String? = nil) -> Acquisition {
        Acquisition(name: "AcquireAll", json: object(["locks": locks.json, "try_only": tryOnly?.json, "wait": wait?.json]))
    }

    /// Tries each lock independently. The lease has a part for each lock that was acquired.
    static func tryAcquireEach(locks: [LockSpec]) -> Acquisition {
        Acquisition(name: "TryAcquireEach", json: object(["locks": locks.json]))
    }

    /// Returns one result per requested lock, for the lease of `TryAcquireEach`.
    static func eachResults() -> Request<[EachResult]> {
        Request(name: "EachResults", json: object([:]))
    }

    /// Reports that the function returned, even if its lease was lost or its caller cancelled meanwhile.
    static func reportValue(value: Data? = nil) -> Request<Empty> {
        Request(name: "ReportValue", json: object(["value": value?.json]), bytes: value)
    }

    /// Reports that the function failed.
    static func reportError(error: Thrown, permanent: Bool) -> Request<Empty> {
        Request(name: "ReportError", json: object(["error": error.json, "permanent": permanent.json]))
    }

    /// Reports that the function returned a value that cannot be encoded.
    static func reportUnencodable(error: Thrown) -> Request<Empty> {
        Request(name: "ReportUnencodable", json: object(["error": error.json]))
    }

    /// Reports that a stored value that the function needs cannot be decoded.
    static func reportUndecodable(error: Thrown) -> Request<Empty> {
        Request(name: "ReportUndecodable", json: object(["error": error.json]))
    }

    /// Reports that the function ended early, because its caller was cancelled or its lease was lost.
    static func reportCancelled() -> Request<Empty> {
        Request(name: "ReportCancelled", json: object([:]))
    }

    /// Opens a rate limiter on a client. It admits `limit` permits per `window`.
    static func openRateLimiter(name: String, limit: Int, window: String, algorithm: String? = nil, burst: Int? = nil, failOpen: Bool? = nil) -> Spec {
        Spec(name: "OpenRateLimiter", json: object(["name": name.json, "limit": limit.json, "window": window.json, "algorithm": algorithm?.json, "burst": burst?.json, "fail_open": failOpen?.json]))
    }

    /// Takes `weight` permits if they are all available, without waiting for them.
    static func rateLimiterTryAcquire(weight: Int) -> Request<RateDecision> {
        Request(name: "RateLimiterTryAcquire", json: object(["weight": weight.json]))
    }

    /// Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
    /// available within `wait`. Without `wait`, it waits forever.
    static func rateLimiterAcquire(weight: Int, wait: String? = nil) -> Request<RateDecision> {
        Request(name: "RateLimiterAcquire", json: object(["weight": weight.json, "wait": wait?.json]))
    }

    /// Returns whether `weight` permits are available, without taking any.
    static func rateLimiterPeek(weight: Int) -> Request<RateDecision> {
        Request(name: "RateLimiterPeek", json: object(["weight": weight.json]))
    }

    /// Frees all permits of a rate limiter.
    static func rateLimiterReset() -> Request<Empty> {
        Request(name: "RateLimiterReset", json: object([:]))
    }

    /// Registers an instance of a service, and always returns a lease. Releasing it deregisters.
    static func serviceRegister(name: String, metadata: [ServiceMetadataInput], id: String? = nil, ttl: String? = nil, wait: String? = nil) -> Acquisition {
        Acquisition(name: "ServiceRegister", json: object(["name": name.json, "metadata": metadata.json, "id": id?.json, "ttl": ttl?.json, "wait": wait?.json]))
    }

    /// Returns the id of the instance that a lease registers, without contacting the store.
    static func serviceInstanceId() -> Request<String> {
        Request(name: "ServiceInstanceId", json: object([:]))
    }

    /// Replaces all metadata of the instance that a lease registers.
    static func serviceSetMetadata(metadata: [ServiceMetadataInput]) -> Request<Empty> {
        Request(name: "ServiceSetMetadata", json: object(["metadata": metadata.json]))
    }

    /// Returns a service's live instances, sorted by id.
    static func serviceList(name: String) -> Request<[ServiceInstance]> {
        Request(name: "ServiceList", json: object(["name": name.json]))
    }

    /// A service's live instances, sorted by id, and then the whole list again after each change. It
    /// never ends.
    static func serviceChanges(name: String) -> Topic<[ServiceInstance]> {
        Topic(name: "ServiceChanges", json: object(["name": name.json]))
    }

    /// Asks a lock's holders to release it and waits for them, through a client or a manager.
    static func requestRelease(request: ReleaseRequestSpec) -> Request<RequestReleaseResult> {
        Request(name: "RequestRelease", json: object(["request": request.json]))
    }

    /// Requests a release through a manager, and force-releases the leases that remain.
    static func revoke(request: ReleaseRequestSpec) -> Request<RequestReleaseResult> {
        Request(name: "Revoke", json: object(["request": request.json]))
    }

    /// The release requests for a single lease, until it ends. Each request goes to one subscription, so
    /// a lease's listeners should share one.
    static func releaseRequests() -> Topic<ReleaseRequest> {
        Topic(name: "ReleaseRequests", json: object([:]))
    }

    /// Opens the definition of a saga on a client. Inspecting sagas requires no steps.
    static func openSaga(name: String, steps: [SagaStepSpec], retention: String? = nil, ttl: String? = nil) -> Spec {
        Spec(name: "OpenSaga", json: object(["name": name.json, "steps": steps.json, "retention": retention?.json, "ttl": ttl?.json]))
    }

    /// Starts a saga through its definition, and always returns the lease of its run. If the id exists,
    /// it waits until no other process runs that saga, and continues it.
    static func startSaga(id: String, locks: [SagaStepLocks], input: Data? = nil) -> Acquisition {
        Acquisition(name: "StartSaga", json: object(["id": id.json, "locks": locks.json, "input": input?.json]), bytes: input)
    }

    /// Takes over a saga through its definition. Returns the lease of its run, or no lease if another
    /// process runs it.
    static func resumeSaga(id: String) -> Acquisition {
        Acquisition(name: "ResumeSaga", json: object(["id": id.json]))
    }

    /// Continues a failed saga through its definition, and always returns the lease of its run.
    static func retrySaga(id: String) -> Acquisition {
        Acquisition(name: "RetrySaga", json: object(["id": id.json]))
    }

    /// Returns the status of a saga of a definition, if it exists.
    static func getSagaStatus(id: String) -> Request<SagaStatus?> {
        Request(name: "GetSagaStatus", json: object(["id": id.json]))
    }

    /// Returns all sagas of a definition, sorted by id.
    static func listSagas() -> Request<[SagaStatus]> {
        Request(name: "ListSagas", json: object([:]))
    }

    /// Opens one pass over the unfinished sagas of a definition.
    static func openSagaRecovery() -> Spec {
        Spec(name: "OpenSagaRecovery", json: object([:]))
    }

    /// Takes over the next saga of a recovery. Returns the lease of its run, or no lease after the last.
    static func nextRecoveredSaga() -> Acquisition {
        Acquisition(name: "NextRecoveredSaga", json: object([:]))
    }

    /// Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
    /// previous task's function must have ended, and its lease must have been released. The last parts of the lease are the context's `locks`.
    /// 
    /// The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
    /// error: release it and request the next task, which fails if the run cannot continue.
    static func nextSagaTask() -> Acquisition {
        Acquisition(name: "NextSagaTask", json: object([:]))
    }

    /// Returns the status of a run that has no more tasks, without contacting the store. It is absent only
    /// if a recovery has skipped the saga.
    static func getSagaOutcome() -> Request<SagaStatus?> {
        Request(name: "GetSagaOutcome", json: object([:]))
    }

    /// Describes a task, without contacting the store.
    static func describeSagaTask() -> Request<SagaContext> {
        Request(name: "DescribeSagaTask", json: object([:]))
    }

    /// Creates a tracer.
    static func openTracer() -> Spec {
        Spec(name: "OpenTracer", json: object([:]))
    }

    /// The spans of a tracer. It never ends.
    static func spans() -> Topic<FinishedSpan> {
        Topic(name: "Spans", json: object([:]))
    }

    /// Creates an empty test store.
    static func openTestStore() -> Spec {
        Spec(name: "OpenTestStore", json: object([:]))
    }

    /// Creates a client of a test store.
    static func connectTestStore(client: ClientSpec) -> Spec {
        Spec(name: "ConnectTestStore", json: object(["client": client.json]))
    }

    /// Skips time in a test store. The renewals and expiries in between happen before it finishes.
    static func advance(duration: String) -> Request<Empty> {
        Request(name: "Advance", json: object(["duration": duration.json]))
    }

    /// Ends all leases of a lock in a test store immediately, and returns whether there was one.
    static func lose(name: String) -> Request<Bool> {
        Request(name: "Lose", json: object(["name": name.json]))
    }

    /// Starts or ends an outage of a test store.
    static func setOutage(outage: Bool) -> Request<Empty> {
        Request(name: "SetOutage", json: object(["outage": outage.json]))
    }
}

extension AuditAction: Response {}

extension AuditEvent: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        at = try fields.decode("at")
        actor = try fields.decode("actor")
        action = try fields.decode("action")
        store = try fields.decode("store")
        lock = try fields.decode("lock")
        fencingToken = try fields.decode("fencing_token")
        reason = try fields.decode("reason")
        holder = try fields.decode("holder")
        outcome = try fields.decode("outcome")
        error = try fields.decode("error")
    }
}

extension AuditOutcome: Response {}

extension CacheEntry: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        value = try fields.decode("value")
        stale = try fields.decode("stale")
    }
}

extension ClientInfo: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        host = try fields.decode("host")
        pid = try fields.decode("pid")
        language = try fields.decode("language")
        since = try fields.decode("since")
        note = try fields.decode("note")
    }
}

extension ColumnSQL: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        definitionSQL = try fields.decode("definition_sql")
        setSQL = try fields.decode("set_sql")
        whereSQL = try fields.decode("where_sql")
    }
}

extension CredentialsRequest: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        id = try fields.decode("id")
    }
}

extension DeadlockStats: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        checks = try fields.decode("checks")
        cyclesFound = try fields.decode("cycles_found")
        victims = try fields.decode("victims")
        maxCycleLen = try fields.decode("max_cycle_len")
        maxChainLen = try fields.decode("max_chain_len")
        maxBlockedWaiters = try fields.decode("max_blocked_waiters")
        truncatedChecks = try fields.decode("truncated_checks")
    }
}

extension Distribution: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        count = try fields.decode("count")
        total = try fields.decode("total")
        p50 = try fields.decode("p50")
        p95 = try fields.decode("p95")
        p99 = try fields.decode("p99")
        max = try fields.decode("max")
    }
}

extension EachResult: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        part = try fields.decode("part")
        error = try fields.decode("error")
    }
}

extension EtcdCondition: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        key = try fields.decode("key")
        createRevision = try fields.decode("create_revision")
    }
}

extension FencingConstants: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        httpHeader = try fields.decode("http_header")
        httpStaleStatus = try fields.decode("http_stale_status")
        redisScript = try fields.decode("redis_script")
        redisStaleError = try fields.decode("redis_stale_error")
    }
}

extension FencingHeader: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        lock = try fields.decode("lock")
        fencingToken = try fields.decode("fencing_token")
    }
}

extension FinishedSpan: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        name = try fields.decode("name")
        parent = try fields.decode("parent")
        blocker = try fields.decode("blocker")
        startUs = try fields.decode("start_us")
        endUs = try fields.decode("end_us")
        lock = try fields.decode("lock")
        outcome = try fields.decode("outcome")
        fencingToken = try fields.decode("fencing_token")
        error = try fields.decode("error")
    }
}

extension HolderInfo: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        mode = try fields.decode("mode")
        permits = try fields.decode("permits")
        fencingToken = try fields.decode("fencing_token")
        remainingTTL = try fields.decode("remaining_ttl")
        storeTTL = try fields.decode("store_ttl")
        client = try fields.decode("client")
    }
}

extension JobRun: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        scheduledAt = try fields.decode("scheduled_at")
        startedAt = try fields.decode("started_at")
        finishedAt = try fields.decode("finished_at")
        status = try fields.decode("status")
        error = try fields.decode("error")
        fencingToken = try fields.decode("fencing_token")
        client = try fields.decode("client")
    }
}

extension JobStatus: Response {}

extension Leader: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        fencingToken = try fields.decode("fencing_token")
        value = try fields.decode("value")
        client = try fields.decode("client")
    }
}

extension LeaseDetails: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        mode = try fields.decode("mode")
        epoch = try fields.decode("epoch")
        owner = try fields.decode("owner")
        degraded = try fields.decode("degraded")
    }
}

extension LockEvent: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        kind = try fields.decode("kind")
        at = try fields.decode("at")
        lock = try fields.decode("lock")
        fencingToken = try fields.decode("fencing_token")
        duration = try fields.decode("duration")
        lostReason = try fields.decode("lost_reason")
        detail = try fields.decode("detail")
        dropped = try fields.decode("dropped")
    }
}

extension LockEventKind: Response {}

extension LockInfo: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        name = try fields.decode("name")
        holders = try fields.decode("holders")
        holderCount = try fields.decode("holder_count")
        waiters = try fields.decode("waiters")
        waiterCount = try fields.decode("waiter_count")
    }
}

extension LockMode: Response {}

extension LockStats: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        name = try fields.decode("name")
        calls = try fields.decode("calls")
        acquires = try fields.decode("acquires")
        busy = try fields.decode("busy")
        timeouts = try fields.decode("timeouts")
        deadlocks = try fields.decode("deadlocks")
        failures = try fields.decode("failures")
        losses = try fields.decode("losses")
        held = try fields.decode("held")
        waiting = try fields.decode("waiting")
        acquireTime = try fields.decode("acquire_time")
        waitTime = try fields.decode("wait_time")
        holdTime = try fields.decode("hold_time")
    }
}

extension LockUsage: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        name = try fields.decode("name")
        held = try fields.decode("held")
        waiting = try fields.decode("waiting")
        idle = try fields.decode("idle")
        lastUsed = try fields.decode("last_used")
    }
}

extension LogEvent: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        level = try fields.decode("level")
        message = try fields.decode("message")
    }
}

extension LogLevel: Response {}

extension LostReason: Response {}

extension MetricFamily: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        name = try fields.decode("name")
        help = try fields.decode("help")
        kind = try fields.decode("kind")
        bounds = try fields.decode("bounds")
        series = try fields.decode("series")
    }
}

extension MetricKind: Response {}

extension MetricSeries: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        labelNames = try fields.decode("label_names")
        labelValues = try fields.decode("label_values")
        value = try fields.decode("value")
        buckets = try fields.decode("buckets")
    }
}

extension RateDecision: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        allowed = try fields.decode("allowed")
        remaining = try fields.decode("remaining")
        retryAfter = try fields.decode("retry_after")
    }
}

extension ReleaseRequest: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        requester = try fields.decode("requester")
        reason = try fields.decode("reason")
        gracePeriod = try fields.decode("grace_period")
    }
}

extension ReleaseStatus: Response {}

extension RequestReleaseResult: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        status = try fields.decode("status")
        fencingToken = try fields.decode("fencing_token")
        holder = try fields.decode("holder")
        others = try fields.decode("others")
    }
}

extension RequestReleaseStatus: Response {}

extension SagaContext: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        sagaId = try fields.decode("saga_id")
        step = try fields.decode("step")
        isCompensation = try fields.decode("is_compensation")
        attempt = try fields.decode("attempt")
        idempotencyKey = try fields.decode("idempotency_key")
        actionKey = try fields.decode("action_key")
        fencingToken = try fields.decode("fencing_token")
        input = try fields.decode("input")
        results = try fields.decode("results")
        locks = try fields.decode("locks")
    }
}

extension SagaLock: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        name = try fields.decode("name")
        fencingToken = try fields.decode("fencing_token")
    }
}

extension SagaState: Response {}

extension SagaStatus: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        id = try fields.decode("id")
        state = try fields.decode("state")
        step = try fields.decode("step")
        attempts = try fields.decode("attempts")
        input = try fields.decode("input")
        results = try fields.decode("results")
        failedStep = try fields.decode("failed_step")
        cause = try fields.decode("cause")
        lastError = try fields.decode("last_error")
    }
}

extension SagaStepResult: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        step = try fields.decode("step")
        value = try fields.decode("value")
    }
}

extension ServiceInstance: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        id = try fields.decode("id")
        metadata = try fields.decode("metadata")
        fencingToken = try fields.decode("fencing_token")
        client = try fields.decode("client")
    }
}

extension ServiceMetadataEntry: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        key = try fields.decode("key")
        value = try fields.decode("value")
    }
}

extension Stats: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        total = try fields.decode("total")
        locks = try fields.decode("locks")
    }
}

extension StoreHealth: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        store = try fields.decode("store")
        url = try fields.decode("url")
        roundTrip = try fields.decode("round_trip")
        error = try fields.decode("error")
        held = try fields.decode("held")
        waiting = try fields.decode("waiting")
    }
}

extension StoreLockInfo: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        store = try fields.decode("store")
        lock = try fields.decode("lock")
    }
}

extension TableSQL: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        create = try fields.decode("create")
        validate = try fields.decode("validate")
        remove = try fields.decode("remove")
    }
}

extension TTLEstimate: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        ttl = try fields.decode("ttl")
        wait = try fields.decode("wait")
        samples = try fields.decode("samples")
        holdP95 = try fields.decode("hold_p95")
        waitP95 = try fields.decode("wait_p95")
        contention = try fields.decode("contention")
        summary = try fields.decode("summary")
    }
}

extension WaiterInfo: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        mode = try fields.decode("mode")
        permits = try fields.decode("permits")
        client = try fields.decode("client")
    }
}
