// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
package leasehold

import java.time.Duration
import java.time.Instant

/** An administrative action on another holder's lease. */
public enum class AuditAction {
    /** The lease is ended without its holder's cooperation. */
    FORCE_RELEASE,
    /** The holder is asked to release the lease. */
    REQUEST_RELEASE,
}

/** One entry of the audit log. It contains no credentials. */
public data class AuditEvent(
    /** When it happened. */
    val at: Instant,
    /** The process that performs the action. */
    val actor: ClientInfo,
    /** The action. */
    val action: AuditAction,
    /** The store's URL, without credentials. */
    val store: String,
    /** The lock's name. */
    val lock: String,
    /** The fencing token that was specified or found, if any. */
    val fencingToken: Long?,
    /** The reason that the caller gave. */
    val reason: String,
    /** The affected holder, if it is known. */
    val holder: ClientInfo?,
    /** The progress or result. */
    val outcome: AuditOutcome,
    /** The error message, if the action failed or was denied. */
    val error: String?,
)

/** The progress or result of an administrative action. */
public enum class AuditOutcome {
    /** The action is about to start. Another event reports its result. */
    STARTED,
    /** The configuration does not permit the action. */
    DENIED,
    /** The lock was not held, or not with the given fencing token. */
    NOT_HELD,
    /** The lease was force-released. */
    FORCE_RELEASED,
    /** The holder was asked, and the lease ended within the grace period. */
    RELEASED,
    /** The holder was asked, and still holds the lock. */
    STILL_HELD,
    /** The action failed, and may or may not have taken effect. */
    FAILED,
}

/** What a cache holds for a key. */
internal data class CacheEntry(
    /** The value, unless the source has none. */
    val value: ByteArray?,
    /** Whether the entry is older than its ttl, and is served until it has been refreshed. */
    val stale: Boolean,
) {
    private fun values() = listOf(value?.asList(), stale)

    override fun equals(other: Any?): Boolean = other is CacheEntry && values() == other.values()

    override fun hashCode(): Int = values().hashCode()
}

/** The process of a holder or waiter, for diagnostics. */
public data class ClientInfo(
    /** The host name. */
    val host: String,
    /** The process id, or 0 for another library. */
    val pid: Int,
    /** The client's language, such as `python` or `cli`. */
    val language: String,
    /** When the attempt started, by the client's wall clock. */
    val since: Instant,
    /** The free text that the caller gave with its request. */
    val note: String,
)

/** The fragments for a column that stores a row's fencing token. */
internal data class ColumnSql(
    val definitionSql: String,
    val setSql: String,
    val whereSql: String,
)

/** A request for the credentials of a new connection. */
internal data class CredentialsRequest(
    val id: Long,
)

/** The counters of one client's deadlock detection in this process. */
public data class DeadlockStats(
    /** The number of checks that were started. */
    val checks: Long,
    /** The number of times a check found a cycle, whichever wait was its victim. */
    val cyclesFound: Long,
    /** The number of this client's waits that failed as deadlock victims. */
    val victims: Long,
    /** The number of owners in the longest cycle found. */
    val maxCycleLen: Long,
    /** The number of owners in the longest chain of waits, whether or not it was a cycle. */
    val maxChainLen: Long,
    /** The most waiters that were blocked by a deadlock whose victim belonged to this client. */
    val maxBlockedWaiters: Long,
    /** The number of checks that were abandoned after 5 s or at the search depth. */
    val truncatedChecks: Long,
)

/** A summary of durations. All are zero if there are none. Percentiles are estimates. */
public data class Distribution(
    /** The number of durations. */
    val count: Long,
    /** Their sum. */
    val total: Duration,
    /** The median. */
    val p50: Duration,
    /** The 95th percentile. */
    val p95: Duration,
    /** The 99th percentile. */
    val p99: Duration,
    /** The longest. */
    val max: Duration,
)

/** The result for one lock. If it has neither field, the lock is busy. */
internal data class EachResult(
    /** The index of the lease's part. */
    val part: Int?,
    val error: LockException?,
)

/**
 * The comparison for an etcd transaction that is true only while etcd has a lease: the key's create
 * revision equals the given one.
 */
public data class EtcdCondition(
    /** The holder's key. */
    val key: String,
    /** The revision at which the key was created. */
    val createRevision: Long,
)

/** The constants for HTTP and Redis. */
internal data class FencingConstants(
    val httpHeader: String,
    val httpStaleStatus: Int,
    val redisScript: String,
    /** The start of the script's error for a stale token. */
    val redisStaleError: String,
)

/** The content of the HTTP header that carries a fencing token. */
public data class FencingHeader(
    /** The lock's name. */
    val lock: String,
    /** The lease's fencing token. */
    val fencingToken: Long,
)

/** A span that has ended. */
internal data class FinishedSpan(
    val name: String,
    /** The W3C `traceparent` of the caller's span. */
    val parent: String,
    /** The `traceparent` of the holder that the call waited for. */
    val blocker: String?,
    /** In microseconds since the Unix epoch, because JavaScript's dates have only milliseconds. */
    val startUs: Long,
    val endUs: Long,
    val lock: String,
    val outcome: String,
    val fencingToken: Long?,
    val error: String?,
)

/** A snapshot of one holder of a lock. */
public data class HolderInfo(
    /** The mode in which the lock is held. */
    val mode: LockMode,
    /** The number of permits, if the lock is a semaphore. */
    val permits: Int?,
    /** The lease's fencing token. Another library's lock has none. */
    val fencingToken: Long?,
    /** The time until the lease expires, excluding the lock-delay. */
    val remainingTtl: Duration,
    /** The time until the store frees the lock, including the lock-delay. */
    val storeTtl: Duration,
    /** The holder's process. */
    val client: ClientInfo,
)

/** A run of a scheduled job. Times are by the clock of the process that ran it. */
public data class JobRun(
    /** The time of the tick. */
    val scheduledAt: Instant,
    /** When the run started. */
    val startedAt: Instant,
    /** When the run ended, if that is known. */
    val finishedAt: Instant?,
    /** Whether the run is in progress, or how it ended. */
    val status: JobStatus,
    /** The type of a failed run's error. Its text is only logged, because it may contain secrets. */
    val error: String?,
    /** The fencing token of the run's lease. */
    val fencingToken: Long,
    /** The process that ran it. */
    val client: ClientInfo,
)

/** The state of a run of a scheduled job. */
public enum class JobStatus {
    /** The run holds the job's lock. */
    RUNNING,
    /** The job's function returned. */
    SUCCEEDED,
    /** The job's function failed. */
    FAILED,
    /** The run reached the maximum run time. */
    TIMED_OUT,
    /** The run was cancelled, or its client was closed before it had finished. */
    CANCELLED,
    /** The run's lease ended without an outcome, for example because its process crashed. */
    ABANDONED,
}

/** The current leader of an election. */
public data class Leader(
    /** The fencing token of its lease, which is greater than that of every earlier leader. */
    val fencingToken: Long,
    /** The value that it proclaimed last. */
    val value: ByteArray,
    /** The leader's process. */
    val client: ClientInfo,
) {
    private fun values() = listOf(fencingToken, value.asList(), client)

    override fun equals(other: Any?): Boolean = other is Leader && values() == other.values()

    override fun hashCode(): Int = values().hashCode()
}

/** The properties of a single lease that have no getter. */
internal data class LeaseDetails(
    val mode: LockMode,
    /** For a read lease, at least the previous writer's fencing token, and below the next one's. */
    val epoch: Long?,
    /** The owner's id, in hexadecimal. */
    val owner: String?,
    /** Whether the lease was granted without the store. */
    val degraded: Boolean,
)

/** Something that happened to one of a client's locks, or to its store. */
public data class LockEvent(
    /** What happened. */
    val kind: LockEventKind,
    /** When it happened. */
    val at: Instant,
    /** The lock's name, unless the event is about the store. */
    val lock: String?,
    /** The fencing token of the lease, if there is one. */
    val fencingToken: Long?,
    /** How long the acquire call took or, after a release or loss, how long the lease was held. */
    val duration: Duration?,
    /** The reason of a loss. */
    val lostReason: LostReason?,
    /**
     * The error message of a timeout or deadlock, the reason that was given for a force release, or
     * the URL of the store that is down or up, without credentials.
     */
    val detail: String?,
    /** The number of events that this subscriber missed just before this one, because it was slow. */
    val dropped: Long,
)

/** What happened to a lock or a store. */
public enum class LockEventKind {
    /** A caller got a lease. */
    ACQUIRED,
    /**
     * A holder released or detached its lease. A loss follows if the store then reports that the
     * lease had already ended.
     */
    RELEASED,
    /** A wait expired. A call that does not wait has no such event. */
    TIMED_OUT,
    /** A lease ended before its release. */
    LOST,
    /** A renewal failed or got no response. It is retried until the lease's deadline. */
    RENEWAL_FAILED,
    /** An acquire failed as the victim of a deadlock. */
    DEADLOCK,
    /** This client force-released a lease. Its holder's client reports a loss. */
    FORCE_RELEASED,
    /** Two consecutive requests found the store unavailable. */
    STORE_DOWN,
    /** The store responds again. */
    STORE_UP,
}

/** A snapshot of one lock's holders and waiters. */
public data class LockInfo(
    /** The lock's name. */
    val name: String,
    /** Up to 100 holders. Empty if the lock is free. */
    val holders: List<HolderInfo>,
    /** The total number of holders, including those that are not listed. */
    val holderCount: Long,
    /** Up to 100 waiters in queue order, except that readers may be listed last. */
    val waiters: List<WaiterInfo>,
    /** The total number of waiters, including those that are not listed. */
    val waiterCount: Long,
)

/** How a lock is held. */
public enum class LockMode {
    /** By one holder. */
    EXCLUSIVE,
    /** Together with other readers, but no writer. */
    SHARED,
    /** As permits of a semaphore. */
    PERMITS,
}

/** What a client has done with a lock, or with all of its locks, in this process. */
public data class LockStats(
    /** The lock's name. It is empty for the total. */
    val name: String,
    /** The number of acquire calls that have ended, whatever their outcome. */
    val calls: Long,
    /** The number of calls that returned a lease. */
    val acquires: Long,
    /** The number of calls that found the lock busy and did not wait. */
    val busy: Long,
    /** The number of calls whose wait expired. */
    val timeouts: Long,
    /** The number of calls that failed as deadlock victims. */
    val deadlocks: Long,
    /** The number of calls that failed for another reason, except for a cancellation. */
    val failures: Long,
    /** The number of leases that ended before their release. */
    val losses: Long,
    /** The number of leases that are held now. */
    val held: Long,
    /** The number of acquire calls in progress. */
    val waiting: Long,
    /** The durations of the calls that returned a lease. */
    val acquireTime: Distribution,
    /** The durations of the calls that waited for another holder, whatever their outcome. */
    val waitTime: Distribution,
    /** How long the leases that have ended were held. */
    val holdTime: Distribution,
)

/** This process's use of one lock through a manager. */
public data class LockUsage(
    /** The lock's name. */
    val name: String,
    /** The number of leases that are held. */
    val held: Long,
    /** The number of acquire calls in flight. */
    val waiting: Long,
    /** The number of lock objects, plus leases that have ended but were not collected yet. */
    val idle: Long,
    /** When the lock was last requested, granted, released or lost. Absent if it never was. */
    val lastUsed: Instant?,
)

/** One log event. */
internal data class LogEvent(
    val level: LogLevel,
    /** The message, followed by its fields as `name=value`. */
    val message: String,
)

/** The severity of a log event. */
internal enum class LogLevel {
    /** A retry, or a failure without consequences. */
    DEBUG,
    /** A choice that the library made, or a fault that it has handled or reported to the caller. */
    INFO,
    /** A problem of which no caller is told, such as a long wait, and any lost lease. */
    WARN,
    /** A failure of a listener or of the audit log. */
    ERROR,
}

/** Why a lease ended before its release. */
public enum class LostReason {
    /** It was not renewed in time, because the process was paused or the lease is non-renewing. */
    EXPIRED,
    /** It was force-released. */
    REVOKED,
    /** Another holder has the lock, with a newer fencing token. */
    SUPERSEDED,
    /** The store did not respond to renewals before the lease's deadline. */
    STORE_UNREACHABLE,
    /** The store session that the lease belonged to has ended. */
    SESSION_EXPIRED,
    /** It reached its maximum hold time. */
    MAX_HOLD,
    /** It belongs to the parent of this forked process. */
    FORKED,
    /** The client was closed, or the process is exiting. */
    SHUTDOWN,
    /** It was degraded, and the store is available again. */
    STORE_RECOVERED,
    /** The lock's Redis key has a value that leasehold did not write, such as the application's own data. */
    OVERWRITTEN,
}

/** One metric, with all of its series. */
internal data class MetricFamily(
    /** The Prometheus name, without a counter's `_total`. */
    val name: String,
    val help: String,
    val kind: MetricKind,
    /** The upper bounds of a histogram's buckets. One more bucket has no bound. */
    val bounds: List<Double>,
    val series: List<MetricSeries>,
)

/** The type of a metric. */
internal enum class MetricKind {
    /** A count that only increases. */
    COUNTER,
    /** A current value. */
    GAUGE,
    /** A distribution of durations, in seconds. */
    HISTOGRAM,
}

/** The value of a metric for one combination of labels. */
internal data class MetricSeries(
    val labelNames: List<String>,
    val labelValues: List<String>,
    /** The value, or the sum of a histogram. */
    val value: Double,
    /** The count in each bucket of a histogram. They are not cumulative. */
    val buckets: List<Long>,
)

/** A rate limiter's response to a request for permits. */
public data class RateDecision(
    /** Whether the permits were available. A denied request takes none. */
    val allowed: Boolean,
    /** How many permits are available after this request. */
    val remaining: Long,
    /**
     * How long until the same request is allowed, unless others take permits first. Zero if it was
     * allowed.
     */
    val retryAfter: Duration,
)

/** A request to release a lease, as its holder receives it. */
public data class ReleaseRequest(
    /** The process that made the request. */
    val requester: ClientInfo,
    /** The requester's reason. */
    val reason: String,
    /** The time that was left on receipt. After it, the requester may force-release the lease. */
    val gracePeriod: Duration,
)

/** The outcome of releasing a lease. */
public enum class ReleaseStatus {
    /** The lease was released. A reentrant lock stays held until its owner's last lease is released. */
    RELEASED,
    /** The store has not confirmed the release. It is retried in the background. */
    PENDING,
    /** The lease was lost before the release, so another holder may have had the lock since. */
    LOST,
    /** The lease had already been released or detached. */
    ALREADY_RELEASED,
}

/** The result of a release request. */
public data class RequestReleaseResult(
    /** The outcome. */
    val status: RequestReleaseStatus,
    /** The lease's fencing token, or the lowest of several. Absent if the lock was not held. */
    val fencingToken: Long?,
    /** The process that holds or held that lease. */
    val holder: ClientInfo?,
    /** The fencing tokens of the other holders that were asked and still hold the lock. */
    val others: List<Long>,
)

/** The outcome of a release request. */
public enum class RequestReleaseStatus {
    /** The lock was not held, or not with the given fencing token. */
    NOT_HELD,
    /** The lease ended within the grace period, by release or otherwise. */
    RELEASED,
    /** The grace period has passed, and the lock is still held. */
    STILL_HELD,
    /** The holder did not release the lock in time, so a manager's `revoke` force-released it. */
    FORCE_RELEASED,
}

/** One attempt of a step's action or compensation. */
public data class SagaContext(
    /** The id with which the saga was started. */
    val sagaId: String,
    /** The step's name. */
    val step: String,
    /** Whether this is an attempt of the compensation instead of the action. */
    val isCompensation: Boolean,
    /** The number of this attempt, from 1. */
    val attempt: Int,
    /** The same for all attempts of this action or compensation, and different for every other. */
    val idempotencyKey: String,
    /** The idempotency key of the step's action, with which a compensation can find its effects. */
    val actionKey: String,
    /** Greater than the tokens of all earlier attempts in this saga, unless the store issues none. */
    val fencingToken: Long?,
    /** The saga's input, if it has one. */
    val input: ByteArray?,
    /**
     * The results of the actions that succeeded, in order. The step that failed has none, but is
     * compensated too.
     */
    val results: List<SagaStepResult>,
    /** The locks that are held for this step and the earlier ones. */
    val locks: List<SagaLock>,
) {
    private fun values() = listOf(sagaId, step, isCompensation, attempt, idempotencyKey, actionKey, fencingToken, input?.asList(), results, locks)

    override fun equals(other: Any?): Boolean = other is SagaContext && values() == other.values()

    override fun hashCode(): Int = values().hashCode()
}

/** A lock that a saga holds. */
public data class SagaLock(
    /** The lock's name. */
    val name: String,
    /** The fencing token of its lease, unless the store issues none. */
    val fencingToken: Long?,
)

/** The state of a saga. */
public enum class SagaState {
    /** Actions remain to be run. */
    RUNNING,
    /** An action has failed, and compensations remain to be run. */
    COMPENSATING,
    /** Every action has succeeded. */
    COMPLETED,
    /** An action has failed, and every step that had started was compensated. */
    COMPENSATED,
    /** A compensation has failed. The saga stays in this state until it is retried. */
    FAILED,
}

/** A snapshot of one saga. */
public data class SagaStatus(
    /** The id with which it was started. */
    val id: String,
    /** Its state. */
    val state: SagaState,
    /** The step that is due, or whose compensation failed. Absent if it is completed or compensated. */
    val step: String?,
    /** The number of attempts of that action or compensation so far. */
    val attempts: Int,
    /** The input with which it was started, if it has one. */
    val input: ByteArray?,
    /** The results of the actions that succeeded, in order. */
    val results: List<SagaStepResult>,
    /** The step whose action failed, which caused the compensation. */
    val failedStep: String?,
    /** The error of that action's last attempt. */
    val cause: String?,
    /** The error of the last failed attempt of `step`. */
    val lastError: String?,
) {
    private fun values() = listOf(id, state, step, attempts, input?.asList(), results, failedStep, cause, lastError)

    override fun equals(other: Any?): Boolean = other is SagaStatus && values() == other.values()

    override fun hashCode(): Int = values().hashCode()
}

/** The result of a step whose action succeeded. */
public data class SagaStepResult(
    /** The step's name. */
    val step: String,
    /** What its action returned, unless that was nothing. */
    val value: ByteArray?,
) {
    private fun values() = listOf(step, value?.asList())

    override fun equals(other: Any?): Boolean = other is SagaStepResult && values() == other.values()

    override fun hashCode(): Int = values().hashCode()
}

/** A live instance of a service. */
public data class ServiceInstance(
    /** The id, which is unique among the service's live instances. */
    val id: String,
    /** The metadata that it published last, sorted by key. */
    val metadata: List<ServiceMetadataEntry>,
    /**
     * The fencing token of its lease, which is greater than that of every earlier instance with
     * this id.
     */
    val fencingToken: Long,
    /** The instance's process. */
    val client: ClientInfo,
)

/** One entry of an instance's metadata. */
public data class ServiceMetadataEntry(
    /** The key. */
    val key: String,
    /** The value. */
    val value: String,
)

/** A snapshot of a client's statistics. */
public data class Stats(
    /** The statistics of all locks together. */
    val total: LockStats,
    /**
     * Up to 512 locks, ordered by their number of calls, hottest first. If more names are used, those
     * with the fewest recent calls are forgotten.
     */
    val locks: List<LockStats>,
)

/** The result of one store's health check. */
public data class StoreHealth(
    /** The store's name in the configuration. */
    val store: String,
    /** Its URL, without credentials. */
    val url: String,
    /** How long it took to respond. Absent if it did not. */
    val roundTrip: Duration?,
    /** Why it did not respond. */
    val error: LockException?,
    /** The number of leases that this process holds in it through the manager. */
    val held: Long,
    /** The number of this process's acquire calls that are in flight there. */
    val waiting: Long,
)

/** A lock in one of a manager's stores. */
public data class StoreLockInfo(
    /** The store's name in the configuration. */
    val store: String,
    /** The lock's holders and waiters. */
    val lock: LockInfo,
)

/** The statements for a table of fencing tokens. */
internal data class TableSql(
    val create: String,
    /**
     * To be run in order, each with the resource and the token. The last changes one row, or none if
     * the token is stale.
     */
    val validate: List<String>,
    val remove: String,
)

/** A recommended ttl and wait, with the statistics behind them. */
public data class TtlEstimate(
    /** The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded. */
    val ttl: Duration,
    /** The recommended wait, from 1 s to 30 s. It is never less than the ttl. */
    val wait: Duration,
    /** The number of recent holds that the estimate is based on, at most 50. */
    val samples: Int,
    /** The 95th percentile of the recent hold times. */
    val holdP95: Duration,
    /** The 95th percentile of the recent wait times. */
    val waitP95: Duration,
    /** The fraction of recent acquires that had to wait, from 0 to 1. */
    val contention: Double,
    /** All of the above as one line. */
    val summary: String,
)

/** A snapshot of one waiter for a lock. */
public data class WaiterInfo(
    /** The requested mode. */
    val mode: LockMode,
    /** The requested number of permits, if the lock is a semaphore. */
    val permits: Int?,
    /** The waiter's process. */
    val client: ClientInfo,
)
