// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.

import Foundation

/// An administrative action on another holder's lease.
public enum AuditAction: String, Sendable, CaseIterable {
    /// The lease is ended without its holder's cooperation.
    case forceRelease = "force_release"
    /// The holder is asked to release the lease.
    case requestRelease = "request_release"
}

/// One entry of the audit log. It contains no credentials.
public struct AuditEvent: Sendable, Hashable {
    /// When it happened.
    public let at: Date
    /// The process that performs the action.
    public let actor: ClientInfo
    /// The action.
    public let action: AuditAction
    /// The store's URL, without credentials.
    public let store: String
    /// The lock's name.
    public let lock: String
    /// The fencing token that was specified or found, if any.
    public let fencingToken: Int?
    /// The reason that the caller gave.
    public let reason: String
    /// The affected holder, if it is known.
    public let holder: ClientInfo?
    /// The progress or result.
    public let outcome: AuditOutcome
    /// The error message, if the action failed or was denied.
    public let error: String?
}

/// The progress or result of an administrative action.
public enum AuditOutcome: String, Sendable, CaseIterable {
    /// The action is about to start. Another event reports its result.
    case started = "started"
    /// The configuration does not permit the action.
    case denied = "denied"
    /// The lock was not held, or not with the given fencing token.
    case notHeld = "not_held"
    /// The lease was force-released.
    case forceReleased = "force_released"
    /// The holder was asked, and the lease ended within the grace period.
    case released = "released"
    /// The holder was asked, and still holds the lock.
    case stillHeld = "still_held"
    /// The action failed, and may or may not have taken effect.
    case failed = "failed"
}

/// What a cache holds for a key.
struct CacheEntry: Sendable, Hashable {
    /// The value, unless the source has none.
    let value: Data?
    /// Whether the entry is older than its ttl, and is served until it has been refreshed.
    let stale: Bool
}

/// The process of a holder or waiter, for diagnostics.
public struct ClientInfo: Sendable, Hashable {
    /// The host name.
    public let host: String
    /// The process id, or 0 for another library.
    public let pid: Int
    /// The client's language, such as `python` or `cli`.
    public let language: String
    /// When the attempt started, by the client's wall clock.
    public let since: Date
    /// The free text that the caller gave with its request.
    public let note: String
}

/// The fragments for a column that stores a row's fencing token.
struct ColumnSQL: Sendable, Hashable {
    let definitionSQL: String
    let setSQL: String
    let whereSQL: String
}

/// A request for the credentials of a new connection.
struct CredentialsRequest: Sendable, Hashable {
    let id: Int
}

/// The counters of one client's deadlock detection in this process.
public struct DeadlockStats: Sendable, Hashable {
    /// The number of checks that were started.
    public let checks: Int
    /// The number of times a check found a cycle, whichever wait was its victim.
    public let cyclesFound: Int
    /// The number of this client's waits that failed as deadlock victims.
    public let victims: Int
    /// The number of owners in the longest cycle found.
    public let maxCycleLen: Int
    /// The number of owners in the longest chain of waits, whether or not it was a cycle.
    public let maxChainLen: Int
    /// The most waiters that were blocked by a deadlock whose victim belonged to this client.
    public let maxBlockedWaiters: Int
    /// The number of checks that were abandoned after 5 s or at the search depth.
    public let truncatedChecks: Int
}

/// A summary of durations. All are zero if there are none. Percentiles are estimates.
public struct Distribution: Sendable, Hashable {
    /// The number of durations.
    public let count: Int
    /// Their sum.
    public let total: Duration
    /// The median.
    public let p50: Duration
    /// The 95th percentile.
    public let p95: Duration
    /// The 99th percentile.
    public let p99: Duration
    /// The longest.
    public let max: Duration
}

/// The result for one lock. If it has neither field, the lock is busy.
struct EachResult: Sendable, Hashable {
    /// The index of the lease's part.
    let part: Int?
    let error: LockError?
}

/// The comparison for an etcd transaction that is true only while etcd has a lease: the key's create
/// revision equals the given one.
public struct EtcdCondition: Sendable, Hashable {
    /// The holder's key.
    public let key: String
    /// The revision at which the key was created.
    public let createRevision: Int
}

/// The constants for HTTP and Redis.
struct FencingConstants: Sendable, Hashable {
    let httpHeader: String
    let httpStaleStatus: Int
    let redisScript: String
    /// The start of the script's error for a stale token.
    let redisStaleError: String
}

/// The content of the HTTP header that carries a fencing token.
public struct FencingHeader: Sendable, Hashable {
    /// The lock's name.
    public let lock: String
    /// The lease's fencing token.
    public let fencingToken: Int
}

/// A span that has ended.
struct FinishedSpan: Sendable, Hashable {
    let name: String
    /// The W3C `traceparent` of the caller's span.
    let parent: String
    /// The `traceparent` of the holder that the call waited for.
    let blocker: String?
    /// In microseconds since the Unix epoch, because JavaScript's dates have only milliseconds.
    let startUs: Int
    let endUs: Int
    let lock: String
    let outcome: String
    let fencingToken: Int?
    let error: String?
}

/// A snapshot of one holder of a lock.
public struct HolderInfo: Sendable, Hashable {
    /// The mode in which the lock is held.
    public let mode: LockMode
    /// The number of permits, if the lock is a semaphore.
    public let permits: Int?
    /// The lease's fencing token. Another library's lock has none.
    public let fencingToken: Int?
    /// The time until the lease expires, excluding the lock-delay.
    public let remainingTTL: Duration
    /// The time until the store frees the lock, including the lock-delay.
    public let storeTTL: Duration
    /// The holder's process.
    public let client: ClientInfo
}

/// A run of a scheduled job. Times are by the clock of the process that ran it.
public struct JobRun: Sendable, Hashable {
    /// The time of the tick.
    public let scheduledAt: Date
    /// When the run started.
    public let startedAt: Date
    /// When the run ended, if that is known.
    public let finishedAt: Date?
    /// Whether the run is in progress, or how it ended.
    public let status: JobStatus
    /// The type of a failed run's error. Its text is only logged, because it may contain secrets.
    public let error: String?
    /// The fencing token of the run's lease.
    public let fencingToken: Int
    /// The process that ran it.
    public let client: ClientInfo
}

/// The state of a run of a scheduled job.
public enum JobStatus: String, Sendable, CaseIterable {
    /// The run holds the job's lock.
    case running = "running"
    /// The job's function returned.
    case succeeded = "succeeded"
    /// The job's function failed.
    case failed = "failed"
    /// The run reached the maximum run time.
    case timedOut = "timed_out"
    /// The run was cancelled, or its client was closed before it had finished.
    case cancelled = "cancelled"
    /// The run's lease ended without an outcome, for example because its process crashed.
    case abandoned = "abandoned"
}

/// The current leader of an election.
public struct Leader: Sendable, Hashable {
    /// The fencing token of its lease, which is greater than that of every earlier leader.
    public let fencingToken: Int
    /// The value that it proclaimed last.
    public let value: Data
    /// The leader's process.
    public let client: ClientInfo
}

/// The properties of a single lease that have no getter.
struct LeaseDetails: Sendable, Hashable {
    let mode: LockMode
    /// For a read lease, at least the previous writer's fencing token, and below the next one's.
    let epoch: Int?
    /// The owner's id, in hexadecimal.
    let owner: String?
    /// Whether the lease was granted without the store.
    let degraded: Bool
}

/// Something that happened to one of a client's locks, or to its store.
public struct LockEvent: Sendable, Hashable {
    /// What happened.
    public let kind: LockEventKind
    /// When it happened.
    public let at: Date
    /// The lock's name, unless the event is about the store.
    public let lock: String?
    /// The fencing token of the lease, if there is one.
    public let fencingToken: Int?
    /// How long the acquire call took or, after a release or loss, how long the lease was held.
    public let duration: Duration?
    /// The reason of a loss.
    public let lostReason: LostReason?
    /// The error message of a timeout or deadlock, the reason that was given for a force release, or
    /// the URL of the store that is down or up, without credentials.
    public let detail: String?
    /// The number of events that this subscriber missed just before this one, because it was slow.
    public let dropped: Int
}

/// What happened to a lock or a store.
public enum LockEventKind: String, Sendable, CaseIterable {
    /// A caller got a lease.
    case acquired = "acquired"
    /// A holder released or detached its lease. A loss follows if the store then reports that the
    /// lease had already ended.
    case released = "released"
    /// A wait expired. A call that does not wait has no such event.
    case timedOut = "timed_out"
    /// A lease ended before its release.
    case lost = "lost"
    /// A renewal failed or got no response. It is retried until the lease's deadline.
    case renewalFailed = "renewal_failed"
    /// An acquire failed as the victim of a deadlock.
    case deadlock = "deadlock"
    /// This client force-released a lease. Its holder's client reports a loss.
    case forceReleased = "force_released"
    /// Two consecutive requests found the store unavailable.
    case storeDown = "store_down"
    /// The store responds again.
    case storeUp = "store_up"
}

/// A snapshot of one lock's holders and waiters.
public struct LockInfo: Sendable, Hashable {
    /// The lock's name.
    public let name: String
    /// Up to 100 holders. Empty if the lock is free.
    public let holders: [HolderInfo]
    /// The total number of holders, including those that are not listed.
    public let holderCount: Int
    /// Up to 100 waiters in queue order, except that readers may be listed last.
    public let waiters: [WaiterInfo]
    /// The total number of waiters, including those that are not listed.
    public let waiterCount: Int
}

/// How a lock is held.
public enum LockMode: String, Sendable, CaseIterable {
    /// By one holder.
    case exclusive = "exclusive"
    /// Together with other readers, but no writer.
    case shared = "shared"
    /// As permits of a semaphore.
    case permits = "permits"
}

/// What a client has done with a lock, or with all of its locks, in this process.
public struct LockStats: Sendable, Hashable {
    /// The lock's name. It is empty for the total.
    public let name: String
    /// The number of acquire calls that have ended, whatever their outcome.
    public let calls: Int
    /// The number of calls that returned a lease.
    public let acquires: Int
    /// The number of calls that found the lock busy and did not wait.
    public let busy: Int
    /// The number of calls whose wait expired.
    public let timeouts: Int
    /// The number of calls that failed as deadlock victims.
    public let deadlocks: Int
    /// The number of calls that failed for another reason, except for a cancellation.
    public let failures: Int
    /// The number of leases that ended before their release.
    public let losses: Int
    /// The number of leases that are held now.
    public let held: Int
    /// The number of acquire calls in progress.
    public let waiting: Int
    /// The durations of the calls that returned a lease.
    public let acquireTime: Distribution
    /// The durations of the calls that waited for another holder, whatever their outcome.
    public let waitTime: Distribution
    /// How long the leases that have ended were held.
    public let holdTime: Distribution
}

/// This process's use of one lock through a manager.
public struct LockUsage: Sendable, Hashable {
    /// The lock's name.
    public let name: String
    /// The number of leases that are held.
    public let held: Int
    /// The number of acquire calls in flight.
    public let waiting: Int
    /// The number of lock objects, plus leases that have ended but were not collected yet.
    public let idle: Int
    /// When the lock was last requested, granted, released or lost. Absent if it never was.
    public let lastUsed: Date?
}

/// One log event.
public struct LogEvent: Sendable, Hashable {
    public let level: LogLevel
    /// The message, followed by its fields as `name=value`.
    public let message: String
}

/// The severity of a log event.
public enum LogLevel: String, Sendable, CaseIterable {
    /// A retry, or a failure without consequences.
    case debug = "debug"
    /// A choice that the library made, or a fault that it has handled or reported to the caller.
    case info = "info"
    /// A problem of which no caller is told, such as a long wait, and any lost lease.
    case warn = "warn"
    /// A failure of a listener or of the audit log.
    case error = "error"
}

/// Why a lease ended before its release.
public enum LostReason: String, Sendable, CaseIterable {
    /// It was not renewed in time, because the process was paused or the lease is non-renewing.
    case expired = "expired"
    /// It was force-released.
    case revoked = "revoked"
    /// Another holder has the lock, with a newer fencing token.
    case superseded = "superseded"
    /// The store did not respond to renewals before the lease's deadline.
    case storeUnreachable = "store_unreachable"
    /// The store session that the lease belonged to has ended.
    case sessionExpired = "session_expired"
    /// It reached its maximum hold time.
    case maxHold = "max_hold"
    /// It belongs to the parent of this forked process.
    case forked = "forked"
    /// The client was closed, or the process is exiting.
    case shutdown = "shutdown"
    /// It was degraded, and the store is available again.
    case storeRecovered = "store_recovered"
    /// The lock's Redis key has a value that leasehold did not write, such as the application's own data.
    case overwritten = "overwritten"
}

/// One metric, with all of its series.
struct MetricFamily: Sendable, Hashable {
    /// The Prometheus name, without a counter's `_total`.
    let name: String
    let help: String
    let kind: MetricKind
    /// The upper bounds of a histogram's buckets. One more bucket has no bound.
    let bounds: [Double]
    let series: [MetricSeries]
}

/// The type of a metric.
enum MetricKind: String, Sendable, CaseIterable {
    /// A count that only increases.
    case counter = "counter"
    /// A current value.
    case gauge = "gauge"
    /// A distribution of durations, in seconds.
    case histogram = "histogram"
}

/// The value of a metric for one combination of labels.
struct MetricSeries: Sendable, Hashable {
    let labelNames: [String]
    let labelValues: [String]
    /// The value, or the sum of a histogram.
    let value: Double
    /// The count in each bucket of a histogram. They are not cumulative.
    let buckets: [Int]
}

/// A rate limiter's response to a request for permits.
public struct RateDecision: Sendable, Hashable {
    /// Whether the permits were available. A denied request takes none.
    public let allowed: Bool
    /// How many permits are available after this request.
    public let remaining: Int
    /// How long until the same request is allowed, unless others take permits first. Zero if it was
    /// allowed.
    public let retryAfter: Duration
}

/// A request to release a lease, as its holder receives it.
public struct ReleaseRequest: Sendable, Hashable {
    /// The process that made the request.
    public let requester: ClientInfo
    /// The requester's reason.
    public let reason: String
    /// The time that was left on receipt. After it, the requester may force-release the lease.
    public let gracePeriod: Duration
}

/// The outcome of releasing a lease.
public enum ReleaseStatus: String, Sendable, CaseIterable {
    /// The lease was released. A reentrant lock stays held until its owner's last lease is released.
    case released = "released"
    /// The store has not confirmed the release. It is retried in the background.
    case pending = "pending"
    /// The lease was lost before the release, so another holder may have had the lock since.
    case lost = "lost"
    /// The lease had already been released or detached.
    case alreadyReleased = "already_released"
}

/// The result of a release request.
public struct RequestReleaseResult: Sendable, Hashable {
    /// The outcome.
    public let status: RequestReleaseStatus
    /// The lease's fencing token, or the lowest of several. Absent if the lock was not held.
    public let fencingToken: Int?
    /// The process that holds or held that lease.
    public let holder: ClientInfo?
    /// The fencing tokens of the other holders that were asked and still hold the lock.
    public let others: [Int]
}

/// The outcome of a release request.
public enum RequestReleaseStatus: String, Sendable, CaseIterable {
    /// The lock was not held, or not with the given fencing token.
    case notHeld = "not_held"
    /// The lease ended within the grace period, by release or otherwise.
    case released = "released"
    /// The grace period has passed, and the lock is still held.
    case stillHeld = "still_held"
    /// The holder did not release the lock in time, so a manager's `revoke` force-released it.
    case forceReleased = "force_released"
}

/// One attempt of a step's action or compensation.
public struct SagaContext: Sendable, Hashable {
    /// The id with which the saga was started.
    public let sagaId: String
    /// The step's name.
    public let step: String
    /// Whether this is an attempt of the compensation instead of the action.
    public let isCompensation: Bool
    /// The number of this attempt, from 1.
    public let attempt: Int
    /// The same for all attempts of this action or compensation, and different for every other.
    public let idempotencyKey: String
    /// The idempotency key of the step's action, with which a compensation can find its effects.
    public let actionKey: String
    /// Greater than the tokens of all earlier attempts in this saga, unless the store issues none.
    public let fencingToken: Int?
    /// The saga's input, if it has one.
    public let input: Data?
    /// The results of the actions that succeeded, in order. The step that failed has none, but is
    /// compensated too.
    public let results: [SagaStepResult]
    /// The locks that are held for this step and the earlier ones.
    public let locks: [SagaLock]
}

/// A lock that a saga holds.
public struct SagaLock: Sendable, Hashable {
    /// The lock's name.
    public let name: String
    /// The fencing token of its lease, unless the store issues none.
    public let fencingToken: Int?
}

/// The state of a saga.
public enum SagaState: String, Sendable, CaseIterable {
    /// Actions remain to be run.
    case running = "running"
    /// An action has failed, and compensations remain to be run.
    case compensating = "compensating"
    /// Every action has succeeded.
    case completed = "completed"
    /// An action has failed, and every step that had started was compensated.
    case compensated = "compensated"
    /// A compensation has failed. The saga stays in this state until it is retried.
    case failed = "failed"
}

/// A snapshot of one saga.
public struct SagaStatus: Sendable, Hashable {
    /// The id with which it was started.
    public let id: String
    /// Its state.
    public let state: SagaState
    /// The step that is due, or whose compensation failed. Absent if it is completed or compensated.
    public let step: String?
    /// The number of attempts of that action or compensation so far.
    public let attempts: Int
    /// The input with which it was started, if it has one.
    public let input: Data?
    /// The results of the actions that succeeded, in order.
    public let results: [SagaStepResult]
    /// The step whose action failed, which caused the compensation.
    public let failedStep: String?
    /// The error of that action's last attempt.
    public let cause: String?
    /// The error of the last failed attempt of `step`.
    public let lastError: String?
}

/// The result of a step whose action succeeded.
public struct SagaStepResult: Sendable, Hashable {
    /// The step's name.
    public let step: String
    /// What its action returned, unless that was nothing.
    public let value: Data?
}

/// A live instance of a service.
public struct ServiceInstance: Sendable, Hashable {
    /// The id, which is unique among the service's live instances.
    public let id: String
    /// The metadata that it published last, sorted by key.
    public let metadata: [ServiceMetadataEntry]
    /// The fencing token of its lease, which is greater than that of every earlier instance with
    /// this id.
    public let fencingToken: Int
    /// The instance's process.
    public let client: ClientInfo
}

/// One entry of an instance's metadata.
public struct ServiceMetadataEntry: Sendable, Hashable {
    /// The key.
    public let key: String
    /// The value.
    public let value: String
}

/// A snapshot of a client's statistics.
public struct Stats: Sendable, Hashable {
    /// The statistics of all locks together.
    public let total: LockStats
    /// Up to 512 locks, ordered by their number of calls, hottest first. If more names are used, those
    /// with the fewest recent calls are forgotten.
    public let locks: [LockStats]
}

/// The result of one store's health check.
public struct StoreHealth: Sendable, Hashable {
    /// The store's name in the configuration.
    public let store: String
    /// Its URL, without credentials.
    public let url: String
    /// How long it took to respond. Absent if it did not.
    public let roundTrip: Duration?
    /// Why it did not respond.
    public let error: LockError?
    /// The number of leases that this process holds in it through the manager.
    public let held: Int
    /// The number of this process's acquire calls that are in flight there.
    public let waiting: Int
}

/// A lock in one of a manager's stores.
public struct StoreLockInfo: Sendable, Hashable {
    /// The store's name in the configuration.
    public let store: String
    /// The lock's holders and waiters.
    public let lock: LockInfo
}

/// The statements for a table of fencing tokens.
struct TableSQL: Sendable, Hashable {
    let create: String
    /// To be run in order, each with the resource and the token. The last changes one row, or none if
    /// the token is stale.
    let validate: [String]
    let remove: String
}

/// A recommended ttl and wait, with the statistics behind them.
public struct TTLEstimate: Sendable, Hashable {
    /// The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded.
    public let ttl: Duration
    /// The recommended wait, from 1 s to 30 s. It is never less than the ttl.
    public let wait: Duration
    /// The number of recent holds that the estimate is based on, at most 50.
    public let samples: Int
    /// The 95th percentile of the recent hold times.
    public let holdP95: Duration
    /// The 95th percentile of the recent wait times.
    public let waitP95: Duration
    /// The fraction of recent acquires that had to wait, from 0 to 1.
    public let contention: Double
    /// All of the above as one line.
    public let summary: String
}

/// A snapshot of one waiter for a lock.
public struct WaiterInfo: Sendable, Hashable {
    /// The requested mode.
    public let mode: LockMode
    /// The requested number of permits, if the lock is a semaphore.
    public let permits: Int?
    /// The waiter's process.
    public let client: ClientInfo
}
