// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
/** The values that calls return. Durations are in milliseconds. */

import type { LockError } from "./errors.js";

/** An administrative action on another holder's lease. */
export type AuditAction =
  /** The lease is ended without its holder's cooperation. */
  | "force_release"
  /** The holder is asked to release the lease. */
  | "request_release";

/** One entry of the audit log. It contains no credentials. */
export interface AuditEvent {
  /** When it happened. */
  readonly at: Date;
  /** The process that performs the action. */
  readonly actor: ClientInfo;
  /** The action. */
  readonly action: AuditAction;
  /** The store's URL, without credentials. */
  readonly store: string;
  /** The lock's name. */
  readonly lock: string;
  /** The fencing token that was specified or found, if any. */
  readonly fencingToken: number | null;
  /** The reason that the caller gave. */
  readonly reason: string;
  /** The affected holder, if it is known. */
  readonly holder: ClientInfo | null;
  /** The progress or result. */
  readonly outcome: AuditOutcome;
  /** The error message, if the action failed or was denied. */
  readonly error: string | null;
}

/** The progress or result of an administrative action. */
export type AuditOutcome =
  /** The action is about to start. Another event reports its result. */
  | "started"
  /** The configuration does not permit the action. */
  | "denied"
  /** The lock was not held, or not with the given fencing token. */
  | "not_held"
  /** The lease was force-released. */
  | "force_released"
  /** The holder was asked, and the lease ended within the grace period. */
  | "released"
  /** The holder was asked, and still holds the lock. */
  | "still_held"
  /** The action failed, and may or may not have taken effect. */
  | "failed";

/** What a cache holds for a key. */
export interface CacheEntry {
  /** The value, unless the source has none. */
  readonly value: Uint8Array | null;
  /** Whether the entry is older than its ttl, and is served until it has been refreshed. */
  readonly stale: boolean;
}

/** The process of a holder or waiter, for diagnostics. */
export interface ClientInfo {
  /** The host name. */
  readonly host: string;
  /** The process id, or 0 for another library. */
  readonly pid: number;
  /** The client's language, such as `python` or `cli`. */
  readonly language: string;
  /** When the attempt started, by the client's wall clock. */
  readonly since: Date;
  /** The free text that the caller gave with its request. */
  readonly note: string;
}

/** The fragments for a column that stores a row's fencing token. */
export interface ColumnSql {
  readonly definitionSql: string;
  readonly setSql: string;
  readonly whereSql: string;
}

/** A request for the credentials of a new connection. */
export interface CredentialsRequest {
  readonly id: number;
}

/** The counters of one client's deadlock detection in this process. */
export interface DeadlockStats {
  /** The number of checks that were started. */
  readonly checks: number;
  /** The number of times a check found a cycle, whichever wait was its victim. */
  readonly cyclesFound: number;
  /** The number of this client's waits that failed as deadlock victims. */
  readonly victims: number;
  /** The number of owners in the longest cycle found. */
  readonly maxCycleLen: number;
  /** The number of owners in the longest chain of waits, whether or not it was a cycle. */
  readonly maxChainLen: number;
  /** The most waiters that were blocked by a deadlock whose victim belonged to this client. */
  readonly maxBlockedWaiters: number;
  /** The number of checks that were abandoned after 5 s or at the search depth. */
  readonly truncatedChecks: number;
}

/** A summary of durations. All are zero if there are none. Percentiles are estimates. */
export interface Distribution {
  /** The number of durations. */
  readonly count: number;
  /** Their sum. */
  readonly total: number;
  /** The median. */
  readonly p50: number;
  /** The 95th percentile. */
  readonly p95: number;
  /** The 99th percentile. */
  readonly p99: number;
  /** The longest. */
  readonly max: number;
}

/** The result for one lock. If it has neither field, the lock is busy. */
export interface EachResult {
  /** The index of the lease's part. */
  readonly part: number | null;
  readonly error: LockError | null;
}

/**
 * The comparison for an etcd transaction that is true only while etcd has a lease: the key's create
 * revision equals the given one.
 */
export interface EtcdCondition {
  /** The holder's key. */
  readonly key: string;
  /** The revision at which the key was created. */
  readonly createRevision: number;
}

/** The constants for HTTP and Redis. */
export interface FencingConstants {
  readonly httpHeader: string;
  readonly httpStaleStatus: number;
  readonly redisScript: string;
  /** The start of the script's error for a stale token. */
  readonly redisStaleError: string;
}

/** The content of the HTTP header that carries a fencing token. */
export interface FencingHeader {
  /** The lock's name. */
  readonly lock: string;
  /** The lease's fencing token. */
  readonly fencingToken: number;
}

/** A span that has ended. */
export interface FinishedSpan {
  readonly name: string;
  /** The W3C `traceparent` of the caller's span. */
  readonly parent: string;
  /** The `traceparent` of the holder that the call waited for. */
  readonly blocker: string | null;
  /** In microseconds since the Unix epoch, because JavaScript's dates have only milliseconds. */
  readonly startUs: number;
  readonly endUs: number;
  readonly lock: string;
  readonly outcome: string;
  readonly fencingToken: number | null;
  readonly error: string | null;
}

/** A snapshot of one holder of a lock. */
export interface HolderInfo {
  /** The mode in which the lock is held. */
  readonly mode: LockMode;
  /** The number of permits, if the lock is a semaphore. */
  readonly permits: number | null;
  /** The lease's fencing token. Another library's lock has none. */
  readonly fencingToken: number | null;
  /** The time until the lease expires, excluding the lock-delay. */
  readonly remainingTtl: number;
  /** The time until the store frees the lock, including the lock-delay. */
  readonly storeTtl: number;
  /** The holder's process. */
  readonly client: ClientInfo;
}

/** A run of a scheduled job. Times are by the clock of the process that ran it. */
export interface JobRun {
  /** The time of the tick. */
  readonly scheduledAt: Date;
  /** When the run started. */
  readonly startedAt: Date;
  /** When the run ended, if that is known. */
  readonly finishedAt: Date | null;
  /** Whether the run is in progress, or how it ended. */
  readonly status: JobStatus;
  /** The type of a failed run's error. Its text is only logged, because it may contain secrets. */
  readonly error: string | null;
  /** The fencing token of the run's lease. */
  readonly fencingToken: number;
  /** The process that ran it. */
  readonly client: ClientInfo;
}

/** The state of a run of a scheduled job. */
export type JobStatus =
  /** The run holds the job's lock. */
  | "running"
  /** The job's function returned. */
  | "succeeded"
  /** The job's function failed. */
  | "failed"
  /** The run reached the maximum run time. */
  | "timed_out"
  /** The run was cancelled, or its client was closed before it had finished. */
  | "cancelled"
  /** The run's lease ended without an outcome, for example because its process crashed. */
  | "abandoned";

/** The current leader of an election. */
export interface Leader {
  /** The fencing token of its lease, which is greater than that of every earlier leader. */
  readonly fencingToken: number;
  /** The value that it proclaimed last. */
  readonly value: Uint8Array;
  /** The leader's process. */
  readonly client: ClientInfo;
}

/** The properties of a single lease that have no getter. */
export interface LeaseDetails {
  readonly mode: LockMode;
  /** For a read lease, at least the previous writer's fencing token, and below the next one's. */
  readonly epoch: number | null;
  /** The owner's id, in hexadecimal. */
  readonly owner: string | null;
  /** Whether the lease was granted without the store. */
  readonly degraded: boolean;
}

/** Something that happened to one of a client's locks, or to its store. */
export interface LockEvent {
  /** What happened. */
  readonly kind: LockEventKind;
  /** When it happened. */
  readonly at: Date;
  /** The lock's name, unless the event is about the store. */
  readonly lock: string | null;
  /** The fencing token of the lease, if there is one. */
  readonly fencingToken: number | null;
  /** How long the acquire call took or, after a release or loss, how long the lease was held. */
  readonly duration: number | null;
  /** The reason of a loss. */
  readonly lostReason: LostReason | null;
  /**
   * The error message of a timeout or deadlock, the reason that was given for a force release, or
   * the URL of the store that is down or up, without credentials.
   */
  readonly detail: string | null;
  /** The number of events that this subscriber missed just before this one, because it was slow. */
  readonly dropped: number;
}

/** What happened to a lock or a store. */
export type LockEventKind =
  /** A caller got a lease. */
  | "acquired"
  /**
   * A holder released or detached its lease. A loss follows if the store then reports that the
   * lease had already ended.
   */
  | "released"
  /** A wait expired. A call that does not wait has no such event. */
  | "timed_out"
  /** A lease ended before its release. */
  | "lost"
  /** A renewal failed or got no response. It is retried until the lease's deadline. */
  | "renewal_failed"
  /** An acquire failed as the victim of a deadlock. */
  | "deadlock"
  /** This client force-released a lease. Its holder's client reports a loss. */
  | "force_released"
  /** Two consecutive requests found the store unavailable. */
  | "store_down"
  /** The store responds again. */
  | "store_up";

/** A snapshot of one lock's holders and waiters. */
export interface LockInfo {
  /** The lock's name. */
  readonly name: string;
  /** Up to 100 holders. Empty if the lock is free. */
  readonly holders: readonly HolderInfo[];
  /** The total number of holders, including those that are not listed. */
  readonly holderCount: number;
  /** Up to 100 waiters in queue order, except that readers may be listed last. */
  readonly waiters: readonly WaiterInfo[];
  /** The total number of waiters, including those that are not listed. */
  readonly waiterCount: number;
}

/** How a lock is held. */
export type LockMode =
  /** By one holder. */
  | "exclusive"
  /** Together with other readers, but no writer. */
  | "shared"
  /** As permits of a semaphore. */
  | "permits";

/** What a client has done with a lock, or with all of its locks, in this process. */
export interface LockStats {
  /** The lock's name. It is empty for the total. */
  readonly name: string;
  /** The number of acquire calls that have ended, whatever their outcome. */
  readonly calls: number;
  /** The number of calls that returned a lease. */
  readonly acquires: number;
  /** The number of calls that found the lock busy and did not wait. */
  readonly busy: number;
  /** The number of calls whose wait expired. */
  readonly timeouts: number;
  /** The number of calls that failed as deadlock victims. */
  readonly deadlocks: number;
  /** The number of calls that failed for another reason, except for a cancellation. */
  readonly failures: number;
  /** The number of leases that ended before their release. */
  readonly losses: number;
  /** The number of leases that are held now. */
  readonly held: number;
  /** The number of acquire calls in progress. */
  readonly waiting: number;
  /** The durations of the calls that returned a lease. */
  readonly acquireTime: Distribution;
  /** The durations of the calls that waited for another holder, whatever their outcome. */
  readonly waitTime: Distribution;
  /** How long the leases that have ended were held. */
  readonly holdTime: Distribution;
}

/** This process's use of one lock through a manager. */
export interface LockUsage {
  /** The lock's name. */
  readonly name: string;
  /** The number of leases that are held. */
  readonly held: number;
  /** The number of acquire calls in flight. */
  readonly waiting: number;
  /** The number of lock objects, plus leases that have ended but were not collected yet. */
  readonly idle: number;
  /** When the lock was last requested, granted, released or lost. Absent if it never was. */
  readonly lastUsed: Date | null;
}

/** One log event. */
export interface LogEvent {
  readonly level: LogLevel;
  /** The message, followed by its fields as `name=value`. */
  readonly message: string;
}

/** The severity of a log event. */
export type LogLevel =
  /** A retry, or a failure without consequences. */
  | "debug"
  /** A choice that the library made, or a fault that it has handled or reported to the caller. */
  | "info"
  /** A problem of which no caller is told, such as a long wait, and any lost lease. */
  | "warn"
  /** A failure of a listener or of the audit log. */
  | "error";

/** Why a lease ended before its release. */
export type LostReason =
  /** It was not renewed in time, because the process was paused or the lease is non-renewing. */
  | "expired"
  /** It was force-released. */
  | "revoked"
  /** Another holder has the lock, with a newer fencing token. */
  | "superseded"
  /** The store did not respond to renewals before the lease's deadline. */
  | "store_unreachable"
  /** The store session that the lease belonged to has ended. */
  | "session_expired"
  /** It reached its maximum hold time. */
  | "max_hold"
  /** It belongs to the parent of this forked process. */
  | "forked"
  /** The client was closed, or the process is exiting. */
  | "shutdown"
  /** It was degraded, and the store is available again. */
  | "store_recovered"
  /** The lock's Redis key has a value that leasehold did not write, such as the application's own data. */
  | "overwritten";

/** One metric, with all of its series. */
export interface MetricFamily {
  /** The Prometheus name, without a counter's `_total`. */
  readonly name: string;
  readonly help: string;
  readonly kind: MetricKind;
  /** The upper bounds of a histogram's buckets. One more bucket has no bound. */
  readonly bounds: readonly number[];
  readonly series: readonly MetricSeries[];
}

/** The type of a metric. */
export type MetricKind =
  /** A count that only increases. */
  | "counter"
  /** A current value. */
  | "gauge"
  /** A distribution of durations, in seconds. */
  | "histogram";

/** The value of a metric for one combination of labels. */
export interface MetricSeries {
  readonly labelNames: readonly string[];
  readonly labelValues: readonly string[];
  /** The value, or the sum of a histogram. */
  readonly value: number;
  /** The count in each bucket of a histogram. They are not cumulative. */
  readonly buckets: readonly number[];
}

/** A rate limiter's response to a request for permits. */
export interface RateDecision {
  /** Whether the permits were available. A denied request takes none. */
  readonly allowed: boolean;
  /** How many permits are available after this request. */
  readonly remaining: number;
  /**
   * How long until the same request is allowed, unless others take permits first. Zero if it was
   * allowed.
   */
  readonly retryAfter: number;
}

/** A request to release a lease, as its holder receives it. */
export interface ReleaseRequest {
  /** The process that made the request. */
  readonly requester: ClientInfo;
  /** The requester's reason. */
  readonly reason: string;
  /** The time that was left on receipt. After it, the requester may force-release the lease. */
  readonly gracePeriod: number;
}

/** The outcome of releasing a lease. */
export type ReleaseStatus =
  /** The lease was released. A reentrant lock stays held until its owner's last lease is released. */
  | "released"
  /** The store has not confirmed the release. It is retried in the background. */
  | "pending"
  /** The lease was lost before the release, so another holder may have had the lock since. */
  | "lost"
  /** The lease had already been released or detached. */
  | "already_released";

/** The result of a release request. */
export interface RequestReleaseResult {
  /** The outcome. */
  readonly status: RequestReleaseStatus;
  /** The lease's fencing token, or the lowest of several. Absent if the lock was not held. */
  readonly fencingToken: number | null;
  /** The process that holds or held that lease. */
  readonly holder: ClientInfo | null;
  /** The fencing tokens of the other holders that were asked and still hold the lock. */
  readonly others: readonly number[];
}

/** The outcome of a release request. */
export type RequestReleaseStatus =
  /** The lock was not held, or not with the given fencing token. */
  | "not_held"
  /** The lease ended within the grace period, by release or otherwise. */
  | "released"
  /** The grace period has passed, and the lock is still held. */
  | "still_held"
  /** The holder did not release the lock in time, so a manager's `revoke` force-released it. */
  | "force_released";

/** One attempt of a step's action or compensation. */
export interface SagaContext {
  /** The id with which the saga was started. */
  readonly sagaId: string;
  /** The step's name. */
  readonly step: string;
  /** Whether this is an attempt of the compensation instead of the action. */
  readonly isCompensation: boolean;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** The same for all attempts of this action or compensation, and different for every other. */
  readonly idempotencyKey: string;
  /** The idempotency key of the step's action, with which a compensation can find its effects. */
  readonly actionKey: string;
  /** Greater than the tokens of all earlier attempts in this saga, unless the store issues none. */
  readonly fencingToken: number | null;
  /** The saga's input, if it has one. */
  readonly input: Uint8Array | null;
  /**
   * The results of the actions that succeeded, in order. The step that failed has none, but is
   * compensated too.
   */
  readonly results: readonly SagaStepResult[];
  /** The locks that are held for this step and the earlier ones. */
  readonly locks: readonly SagaLock[];
}

/** A lock that a saga holds. */
export interface SagaLock {
  /** The lock's name. */
  readonly name: string;
  /** The fencing token of its lease, unless the store issues none. */
  readonly fencingToken: number | null;
}

/** The state of a saga. */
export type SagaState =
  /** Actions remain to be run. */
  | "running"
  /** An action has failed, and compensations remain to be run. */
  | "compensating"
  /** Every action has succeeded. */
  | "completed"
  /** An action has failed, and every step that had started was compensated. */
  | "compensated"
  /** A compensation has failed. The saga stays in this state until it is retried. */
  | "failed";

/** A snapshot of one saga. */
export interface SagaStatus {
  /** The id with which it was started. */
  readonly id: string;
  /** Its state. */
  readonly state: SagaState;
  /** The step that is due, or whose compensation failed. Absent if it is completed or compensated. */
  readonly step: string | null;
  /** The number of attempts of that action or compensation so far. */
  readonly attempts: number;
  /** The input with which it was started, if it has one. */
  readonly input: Uint8Array | null;
  /** The results of the actions that succeeded, in order. */
  readonly results: readonly SagaStepResult[];
  /** The step whose action failed, which caused the compensation. */
  readonly failedStep: string | null;
  /** The error of that action's last attempt. */
  readonly cause: string | null;
  /** The error of the last failed attempt of `step`. */
  readonly lastError: string | null;
}

/** The result of a step whose action succeeded. */
export interface SagaStepResult {
  /** The step's name. */
  readonly step: string;
  /** What its action returned, unless that was nothing. */
  readonly value: Uint8Array | null;
}

/** A live instance of a service. */
export interface ServiceInstance {
  /** The id, which is unique among the service's live instances. */
  readonly id: string;
  /** The metadata that it published last, sorted by key. */
  readonly metadata: readonly ServiceMetadataEntry[];
  /**
   * The fencing token of its lease, which is greater than that of every earlier instance with
   * this id.
   */
  readonly fencingToken: number;
  /** The instance's process. */
  readonly client: ClientInfo;
}

/** One entry of an instance's metadata. */
export interface ServiceMetadataEntry {
  /** The key. */
  readonly key: string;
  /** The value. */
  readonly value: string;
}

/** A snapshot of a client's statistics. */
export interface Stats {
  /** The statistics of all locks together. */
  readonly total: LockStats;
  /**
   * Up to 512 locks, ordered by their number of calls, hottest first. If more names are used, those
   * with the fewest recent calls are forgotten.
   */
  readonly locks: readonly LockStats[];
}

/** The result of one store's health check. */
export interface StoreHealth {
  /** The store's name in the configuration. */
  readonly store: string;
  /** Its URL, without credentials. */
  readonly url: string;
  /** How long it took to respond. Absent if it did not. */
  readonly roundTrip: number | null;
  /** Why it did not respond. */
  readonly error: LockError | null;
  /** The number of leases that this process holds in it through the manager. */
  readonly held: number;
  /** The number of this process's acquire calls that are in flight there. */
  readonly waiting: number;
}

/** A lock in one of a manager's stores. */
export interface StoreLockInfo {
  /** The store's name in the configuration. */
  readonly store: string;
  /** The lock's holders and waiters. */
  readonly lock: LockInfo;
}

/** The statements for a table of fencing tokens. */
export interface TableSql {
  readonly create: string;
  /**
   * To be run in order, each with the resource and the token. The last changes one row, or none if
   * the token is stale.
   */
  readonly validate: readonly string[];
  readonly remove: string;
}

/** A recommended ttl and wait, with the statistics behind them. */
export interface TtlEstimate {
  /** The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded. */
  readonly ttl: number;
  /** The recommended wait, from 1 s to 30 s. It is never less than the ttl. */
  readonly wait: number;
  /** The number of recent holds that the estimate is based on, at most 50. */
  readonly samples: number;
  /** The 95th percentile of the recent hold times. */
  readonly holdP95: number;
  /** The 95th percentile of the recent wait times. */
  readonly waitP95: number;
  /** The fraction of recent acquires that had to wait, from 0 to 1. */
  readonly contention: number;
  /** All of the above as one line. */
  readonly summary: string;
}

/** A snapshot of one waiter for a lock. */
export interface WaiterInfo {
  /** The requested mode. */
  readonly mode: LockMode;
  /** The requested number of permits, if the lock is a semaphore. */
  readonly permits: number | null;
  /** The waiter's process. */
  readonly client: ClientInfo;
}
