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

/** Identifies the process of a holder or waiter, for diagnostics. */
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

/** A new connection needs credentials. */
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

/** The result for one lock. If it has neither field, the lock is busy. */
internal data class EachResult(
    /** The index of the lease's part. */
    val part: Int?,
    val error: LockException?,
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
    /** For a read lease, the fencing token of the last writer before it. */
    val epoch: Long?,
    /** The owner's id, in hexadecimal. */
    val owner: String?,
    /** Whether the lease was granted without the store. */
    val degraded: Boolean,
)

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
    /** A choice that the library made. */
    INFO,
    /** A failed renewal, a reconnect, a lost lease or a deadlock. */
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
}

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
