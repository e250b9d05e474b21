// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
/** Encodes the messages to the native module, and decodes their results. */

import { type LockError, fromFailure } from "./errors.js";
import type * as records from "./records.js";

interface Message<Kind> {
  readonly kind: Kind;
  readonly name: string;
  readonly json: string;
  readonly bytes?: Uint8Array | undefined;
}
export type Spec = Message<"Spec">;
export type Acquisition = Message<"Acquisition">;
export type Request<T> = Message<"Request"> & { convert(value: any, bytes: Uint8Array): T };
export type Topic<T> = Message<"Topic"> & { convert(value: any, bytes: Uint8Array): T };

/** The options of a client or a manager. */
export interface ClientSpec {
  /** The name of the caller's language, which is shown when a lock is inspected. */
  readonly language: string;
  /** Buffers audit events for the topic `AuditEvents`. */
  readonly audit_events?: boolean | undefined;
  /** Appends audit events to this file. */
  readonly audit_file?: string | undefined;
  readonly deadlock_search_depth?: number | undefined;
  readonly metrics?: MetricsSpec | undefined;
  readonly retry?: RetrySpec | undefined;
}

/** The form of a configuration. */
export type ConfigFormat =
  /** TOML text. */
  | "toml"
  /** The path of a TOML file. */
  | "file"
  /** JSON text. */
  | "json";

/** A label for every series. */
export interface LabelSpec {
  readonly name: string;
  readonly value: string;
}

/** A lock within a message. */
export interface LockSpec {
  readonly name: string;
  readonly options: OptionsSpec;
  /** The owner's id, in hexadecimal. */
  readonly owner?: string | undefined;
}

/** The type of a managed lock. */
export type LockType =
  /** An exclusive lock. */
  | "exclusive"
  /** A read-write lock. */
  | "rwlock"
  /** A semaphore. */
  | "semaphore";

/** The options of metrics. A field that is absent has its default. */
export interface MetricsSpec {
  readonly enabled?: boolean | undefined;
  readonly groups?: readonly string[] | undefined;
  readonly labels?: readonly LabelSpec[] | undefined;
  readonly report_interval?: string | undefined;
}

/** A lock's mode and options. An option that is absent comes from the client or the manager. */
export interface OptionsSpec {
  readonly capacity?: number | undefined;
  readonly deadlock_priority?: number | undefined;
  readonly fair?: boolean | undefined;
  readonly max_hold?: string | undefined;
  readonly max_queue?: number | undefined;
  readonly min_hold?: string | undefined;
  readonly note?: string | undefined;
  /** `wait`, `fail` or `local`. */
  readonly on_unavailable?: string | undefined;
  /** Requests this many permits of a semaphore with `capacity` permits. */
  readonly permits?: number | undefined;
  readonly priority?: number | undefined;
  readonly renew?: boolean | undefined;
  /** Requests a read lock. */
  readonly shared?: boolean | undefined;
  readonly ttl?: string | undefined;
  readonly wait?: string | undefined;
}

/** The lock and the options of a release request. */
export interface ReleaseRequestSpec {
  readonly name: string;
  readonly reason: string;
  readonly grace_period: string;
  readonly fencing_token?: number | undefined;
}

/** A retry policy. A field that is absent has its default. */
export interface RetrySpec {
  readonly breaker_threshold?: number | undefined;
  readonly initial_delay?: string | undefined;
  readonly max_delay?: string | undefined;
  readonly probe_interval?: string | undefined;
}

/**
 * A retry policy. By default, an action has 3 attempts and a compensation 10, with delays that
 * double from 100 ms to 10 s.
 */
export interface SagaRetrySpec {
  readonly initial_delay?: string | undefined;
  readonly max_attempts?: number | undefined;
  readonly max_delay?: string | undefined;
}

/** The locks that one step requires. */
export interface SagaStepLocks {
  readonly step: string;
  readonly names: readonly string[];
}

/** One step of a saga. Its locks are given in `StartSaga`, because they can depend on the input. */
export interface SagaStepSpec {
  readonly name: string;
  /** Whether the user supplied a compensation. */
  readonly has_compensation: boolean;
  readonly compensation_retry?: SagaRetrySpec | undefined;
  /** How long an attempt waits for its locks. Default 60 s. */
  readonly lock_wait?: string | undefined;
  /** Releases the step's locks after its action, instead of at the end of the saga. */
  readonly release_early?: boolean | undefined;
  readonly retry?: SagaRetrySpec | undefined;
  /** The time limit of one attempt. Default 60 s. */
  readonly timeout?: string | undefined;
}

/** One entry of the metadata to publish. Of entries with the same key, the last one counts. */
export interface ServiceMetadataInput {
  readonly key: string;
  readonly value: string;
}

/** An error of the user's code. */
export interface Thrown {
  /** The name of its class or type. */
  readonly type_name: string;
  readonly message: string;
}

/** Creates an empty history. */
export function openAdaptiveTtl(): Spec {
  return { kind: "Spec", name: "OpenAdaptiveTtl", json: "{}" };
}

/** Returns a history's estimate. */
export function estimate(): Request<records.TtlEstimate> {
  return { kind: "Request", name: "Estimate", json: "{}", convert: (v, _bytes) => toTtlEstimate(v, _bytes) };
}

/** Adds a hold time, a wait time, or both, to a history. */
export function recordSample(fields: { hold?: string | undefined; wait?: string | undefined }): Request<void> {
  return { kind: "Request", name: "RecordSample", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/**
 * Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
 * with a client or a managed lock.
 */
export function acquireAdaptive(fields: { lock: LockSpec }): Acquisition {
  return { kind: "Acquisition", name: "AcquireAdaptive", json: JSON.stringify(fields) };
}

/**
 * The audit events of a client or manager that was opened with `audit_events`. It never ends. While
 * events are buffered, `ready` finishes immediately.
 */
export function auditEvents(): Topic<records.AuditEvent> {
  return { kind: "Topic", name: "AuditEvents", json: "{}", convert: (v, _bytes) => toAuditEvent(v, _bytes) };
}

/** Opens a cache on a client. Keep the handle, because it owns the local tier. */
export function cacheOpen(fields: { name: string; ttl: string; absent_ttl?: string | undefined; fail_open?: boolean | undefined; lease_ttl?: string | undefined; load_timeout?: string | undefined; local_capacity?: number | undefined; local_ttl?: string | undefined; stale_while_revalidate?: string | undefined; wait?: string | undefined }): Spec {
  return { kind: "Spec", name: "CacheOpen", json: JSON.stringify(fields) };
}

/** Opens a cache's handle for memoizing one function. It never gets another function's values. */
export function cacheForFunction(fields: { name: string; source: string }): Spec {
  return { kind: "Spec", name: "CacheForFunction", json: JSON.stringify(fields) };
}

/** Returns a key's entry, or nothing on a miss. It does not wait for a loader. */
export function cacheGet(fields: { key: string }): Request<records.CacheEntry | null> {
  return { kind: "Request", name: "CacheGet", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toCacheEntry(v, _bytes)) };
}

/** Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it. */
export function cacheSet(fields: { key: string; value?: Uint8Array | undefined }): Request<void> {
  return { kind: "Request", name: "CacheSet", json: JSON.stringify({ ...fields, value: fields.value && [0, fields.value.length] }), bytes: fields.value, convert: (v, _bytes) => void v };
}

/** Removes a key's value. The result of a load in progress is not cached. */
export function cacheInvalidate(fields: { key: string }): Request<void> {
  return { kind: "Request", name: "CacheInvalidate", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Opens one call's miss on a cache. */
export function cacheOpenMiss(fields: { key: string }): Spec {
  return { kind: "Spec", name: "CacheOpenMiss", json: JSON.stringify(fields) };
}

/**
 * Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
 * value, which `CacheLoaded` then returns.
 */
export function cacheBeginLoad(fields: { error?: Thrown | undefined; undecodable?: Uint8Array | undefined }): Acquisition {
  return { kind: "Acquisition", name: "CacheBeginLoad", json: JSON.stringify({ ...fields, undecodable: fields.undecodable && [0, fields.undecodable.length] }), bytes: fields.undecodable };
}

/** Returns the value of a miss for which `CacheBeginLoad` has returned no lease. */
export function cacheLoaded(): Request<records.CacheEntry> {
  return { kind: "Request", name: "CacheLoaded", json: "{}", convert: (v, _bytes) => toCacheEntry(v, _bytes) };
}

/**
 * Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
 * report store errors, and contacts the store at most once per second for each key.
 */
export function cacheBeginRefresh(fields: { key: string }): Acquisition {
  return { kind: "Acquisition", name: "CacheBeginRefresh", json: JSON.stringify(fields) };
}

/**
 * Waits for the right to update a key's source, and removes the cached value. It always returns a
 * lease. Release the lease even if it was lost, because that invalidates the key if necessary.
 */
export function cacheBeginWrite(fields: { key: string }): Acquisition {
  return { kind: "Acquisition", name: "CacheBeginWrite", json: JSON.stringify(fields) };
}

/**
 * Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
 * needs no closing.
 */
export function openBatcher(fields: { flush_interval?: string | undefined; size?: number | undefined }): Spec {
  return { kind: "Spec", name: "OpenBatcher", json: JSON.stringify(fields) };
}

/** Creates a client. */
export function connect(fields: { url: string; client: ClientSpec }): Spec {
  return { kind: "Spec", name: "Connect", json: JSON.stringify(fields) };
}

/** Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file. */
export function defaultUrl(fields: { ignore_environment: boolean }): Request<string> {
  return { kind: "Request", name: "DefaultUrl", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** Returns a client's URL without credentials. A client of a test store has none. */
export function clientUrl(): Request<string | null> {
  return { kind: "Request", name: "ClientUrl", json: "{}", convert: (v, _bytes) => v };
}

/** Returns the id of a new owner, as 32 hexadecimal digits. */
export function newOwner(): Request<string> {
  return { kind: "Request", name: "NewOwner", json: "{}", convert: (v, _bytes) => v };
}

/** Checks that a client's store responds. */
export function ping(): Request<void> {
  return { kind: "Request", name: "Ping", json: "{}", convert: (v, _bytes) => void v };
}

/**
 * Closes a client or a manager, and returns whether its leases were released in time. It does not
 * wait for the leases of the handle, which are the caller's own.
 */
export function close(fields: { timeout: string }): Request<boolean> {
  return { kind: "Request", name: "Close", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** Returns a client's deadlock counters. */
export function getDeadlockStats(): Request<records.DeadlockStats> {
  return { kind: "Request", name: "GetDeadlockStats", json: "{}", convert: (v, _bytes) => toDeadlockStats(v, _bytes) };
}

/** Returns every error code, for the test that each has an exception. */
export function errorCodes(): Request<readonly string[]> {
  return { kind: "Request", name: "ErrorCodes", json: "{}", convert: (v, _bytes) => v.map((x: any) => x) };
}

/** Opens a latch on a client. Keep the handle to count down more than once. */
export function openLatch(fields: { name: string; count: number; retention?: string | undefined }): Spec {
  return { kind: "Spec", name: "OpenLatch", json: JSON.stringify(fields) };
}

/** Counts a latch down, and returns the remaining count. */
export function countDown(fields: { count: number }): Request<number> {
  return { kind: "Request", name: "CountDown", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** Returns a latch's remaining count. */
export function latchCount(): Request<number> {
  return { kind: "Request", name: "LatchCount", json: "{}", convert: (v, _bytes) => v };
}

/** Waits until a latch is open. */
export function awaitLatch(fields: { wait?: string | undefined }): Request<void> {
  return { kind: "Request", name: "AwaitLatch", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Creates a channel. The client that is opened from it gets its credentials through the channel. */
export function openCredentialsChannel(): Spec {
  return { kind: "Spec", name: "OpenCredentialsChannel", json: "{}" };
}

/** The requests of a channel, until its client is closed or dropped. */
export function credentialsRequests(): Topic<records.CredentialsRequest> {
  return { kind: "Topic", name: "CredentialsRequests", json: "{}", convert: (v, _bytes) => toCredentialsRequest(v, _bytes) };
}

/** Responds to a request with the provider's result. */
export function provideCredentials(fields: { id: number; password: string; username?: string | undefined }): Request<void> {
  return { kind: "Request", name: "ProvideCredentials", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Responds to a request with the type of the provider's exception, whose message may contain a secret. */
export function failCredentials(fields: { id: number; error_type: string }): Request<void> {
  return { kind: "Request", name: "FailCredentials", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note. */
export function enterBarrier(fields: { lock: LockSpec; parties: number }): Acquisition {
  return { kind: "Acquisition", name: "EnterBarrier", json: JSON.stringify(fields) };
}

/** Leaves a barrier, and waits until all members have. If it is cancelled, release the lease. */
export function leaveBarrier(fields: { wait?: string | undefined }): Request<void> {
  return { kind: "Request", name: "LeaveBarrier", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Becomes the leader of the election with the lock's name. */
export function campaign(fields: { lock: LockSpec; value: Uint8Array; try_only?: boolean | undefined }): Acquisition {
  return { kind: "Acquisition", name: "Campaign", json: JSON.stringify({ ...fields, value: fields.value && [0, fields.value.length] }), bytes: fields.value };
}

/** Publishes a new value under a leadership lease. */
export function proclaim(fields: { value: Uint8Array }): Request<void> {
  return { kind: "Request", name: "Proclaim", json: JSON.stringify({ ...fields, value: fields.value && [0, fields.value.length] }), bytes: fields.value, convert: (v, _bytes) => void v };
}

/** Returns an election's leader, if it has one. */
export function getLeader(fields: { name: string }): Request<records.Leader | null> {
  return { kind: "Request", name: "GetLeader", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toLeader(v, _bytes)) };
}

/** An election's current leader, and then each change. It never ends. */
export function leaderChanges(fields: { name: string }): Topic<records.Leader | null> {
  return { kind: "Topic", name: "LeaderChanges", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toLeader(v, _bytes)) };
}

/** The events of a client or a manager from now on, until it is closed. */
export function lockEvents(): Topic<records.LockEvent> {
  return { kind: "Topic", name: "LockEvents", json: "{}", convert: (v, _bytes) => toLockEvent(v, _bytes) };
}

/** Returns the statements for a table. */
export function fencingTableSql(fields: { vendor: string; name: string; param_style: string }): Request<records.TableSql> {
  return { kind: "Request", name: "FencingTableSql", json: JSON.stringify(fields), convert: (v, _bytes) => toTableSql(v, _bytes) };
}

/** Returns the fragments for a column. `placeholder` stands for the token. */
export function fencingColumnSql(fields: { vendor: string; name: string; placeholder: string }): Request<records.ColumnSql> {
  return { kind: "Request", name: "FencingColumnSql", json: JSON.stringify(fields), convert: (v, _bytes) => toColumnSql(v, _bytes) };
}

/** Returns the value of the HTTP header. */
export function formatHeader(fields: { lock: string; fencing_token: number }): Request<string> {
  return { kind: "Request", name: "FormatHeader", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** Parses the value of the HTTP header. */
export function parseHeader(fields: { value: string }): Request<records.FencingHeader> {
  return { kind: "Request", name: "ParseHeader", json: JSON.stringify(fields), convert: (v, _bytes) => toFencingHeader(v, _bytes) };
}

/** Returns the condition of a single lease. */
export function getEtcdCondition(): Request<records.EtcdCondition> {
  return { kind: "Request", name: "GetEtcdCondition", json: "{}", convert: (v, _bytes) => toEtcdCondition(v, _bytes) };
}

/** Returns the constants. */
export function getFencingConstants(): Request<records.FencingConstants> {
  return { kind: "Request", name: "GetFencingConstants", json: "{}", convert: (v, _bytes) => toFencingConstants(v, _bytes) };
}

/** Creates an in-process record of the highest token of each resource. */
export function openValidator(): Spec {
  return { kind: "Spec", name: "OpenValidator", json: "{}" };
}

/** Fails if a validator has seen a higher token for the resource. */
export function validateToken(fields: { resource: string; fencing_token: number }): Request<void> {
  return { kind: "Request", name: "ValidateToken", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Removes a resource from a validator. */
export function removeResource(fields: { resource: string }): Request<void> {
  return { kind: "Request", name: "RemoveResource", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Returns a snapshot of a lock, through a client or a manager. */
export function inspect(fields: { name: string }): Request<records.LockInfo> {
  return { kind: "Request", name: "Inspect", json: JSON.stringify(fields), convert: (v, _bytes) => toLockInfo(v, _bytes) };
}

/** Returns a page of a client's locks that are held or waited for. */
export function listLocks(fields: { prefix: string; limit: number; after?: string | undefined }): Request<readonly records.LockInfo[]> {
  return { kind: "Request", name: "ListLocks", json: JSON.stringify(fields), convert: (v, _bytes) => v.map((x: any) => toLockInfo(x, _bytes)) };
}

/**
 * Ends leases without their holders' cooperation, through a client or a manager. Returns whether
 * there was one.
 */
export function forceRelease(fields: { name: string; reason: string; foreign: boolean; fencing_token?: number | undefined }): Request<boolean> {
  return { kind: "Request", name: "ForceRelease", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`. */
export function openJob(fields: { name: string; cron?: string | undefined; every?: string | undefined; grace?: string | undefined; max_run_time?: string | undefined; missed?: string | undefined; timezone?: string | undefined; ttl?: string | undefined }): Spec {
  return { kind: "Spec", name: "OpenJob", json: JSON.stringify(fields) };
}

/**
 * Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
 * once the job is stopped or the client is closed. An error is permanent.
 */
export function jobNextTick(): Acquisition {
  return { kind: "Acquisition", name: "JobNextTick", json: "{}" };
}

/** Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress. */
export function jobTryTick(): Acquisition {
  return { kind: "Acquisition", name: "JobTryTick", json: "{}" };
}

/** Returns the scheduled time of a tick, through its lease. It does not contact the store. */
export function jobDescribeTick(): Request<Date> {
  return { kind: "Request", name: "JobDescribeTick", json: "{}", convert: (v, _bytes) => new Date(v * 1000) };
}

/** Ends a job's schedule, and lets a run in progress finish. It does not contact the store. */
export function jobStop(): Request<void> {
  return { kind: "Request", name: "JobStop", json: "{}", convert: (v, _bytes) => void v };
}

/** Like `JobStop`, but a run in progress is told that its lease is lost. */
export function jobCancel(): Request<void> {
  return { kind: "Request", name: "JobCancel", json: "{}", convert: (v, _bytes) => void v };
}

/** Returns the most recent run of a job, if it has run, through a client or a job. */
export function jobLastRun(fields: { name: string }): Request<records.JobRun | null> {
  return { kind: "Request", name: "JobLastRun", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toJobRun(v, _bytes)) };
}

/** Describes a single lease. */
export function describeLease(): Request<records.LeaseDetails> {
  return { kind: "Request", name: "DescribeLease", json: "{}", convert: (v, _bytes) => toLeaseDetails(v, _bytes) };
}

/** Fails unless the leases are held and have at least `min_remaining` left. */
export function check(fields: { min_remaining: string }): Request<void> {
  return { kind: "Request", name: "Check", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Returns the error that reports the loss of a lease, if one was lost. */
export function lostError(): Request<LockError | null> {
  return { kind: "Request", name: "LostError", json: "{}", convert: (v, _bytes) => (v === null ? null : fromFailure(v)) };
}

/** Renews the leases now for `ttl`, which later renewals also use. */
export function extend(fields: { ttl: string }): Request<void> {
  return { kind: "Request", name: "Extend", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Restarts the `max_hold` timer. */
export function touch(): Request<void> {
  return { kind: "Request", name: "Touch", json: "{}", convert: (v, _bytes) => void v };
}

/** Makes a release free the locks immediately, despite `min_hold`. */
export function cancelMinHold(): Request<void> {
  return { kind: "Request", name: "CancelMinHold", json: "{}", convert: (v, _bytes) => void v };
}

/** Turns a write lease into a read lease. */
export function downgrade(): Request<void> {
  return { kind: "Request", name: "Downgrade", json: "{}", convert: (v, _bytes) => void v };
}

/** Turns the only read lease into a write lease, with a new fencing token. */
export function upgrade(): Request<void> {
  return { kind: "Request", name: "Upgrade", json: "{}", convert: (v, _bytes) => void v };
}

/**
 * Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
 * it has finished releases the lock.
 */
export function detach(): Request<string> {
  return { kind: "Request", name: "Detach", json: "{}", convert: (v, _bytes) => v };
}

/** Parses options for any number of acquires. The handle refers to no client, so all can share it. */
export function parseOptions(fields: { options: OptionsSpec }): Spec {
  return { kind: "Spec", name: "ParseOptions", json: JSON.stringify(fields) };
}

/** Takes over a detached lease, through a client. */
export function resume(fields: { ticket: string }): Acquisition {
  return { kind: "Acquisition", name: "Resume", json: JSON.stringify(fields) };
}

/** Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version. */
export function resize(fields: { name: string; new_capacity: number; capacity?: number | undefined }): Request<number> {
  return { kind: "Request", name: "Resize", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** The log events of this process from now on. It never ends. A forked child must subscribe again. */
export function logs(): Topic<records.LogEvent> {
  return { kind: "Topic", name: "Logs", json: "{}", convert: (v, _bytes) => toLogEvent(v, _bytes) };
}

/** Passes all losses so far to the subscriptions, for a process that exits. It blocks for at most a second. */
export function flushLogs(): Request<void> {
  return { kind: "Request", name: "FlushLogs", json: "{}", convert: (v, _bytes) => void v };
}

/** Creates a manager. */
export function openManager(fields: { format: ConfigFormat; config: string; client: ClientSpec }): Spec {
  return { kind: "Spec", name: "OpenManager", json: JSON.stringify(fields) };
}

/** Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`. */
export function openManagedLock(fields: { name: string; lock_type: LockType }): Spec {
  return { kind: "Spec", name: "OpenManagedLock", json: JSON.stringify(fields) };
}

/** Returns the configured capacity of a managed semaphore. */
export function managedCapacity(): Request<number> {
  return { kind: "Request", name: "ManagedCapacity", json: "{}", convert: (v, _bytes) => v };
}

/** Returns one holder of a manager's lock, if it is held. */
export function getHolder(fields: { name: string }): Request<records.HolderInfo | null> {
  return { kind: "Request", name: "GetHolder", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toHolderInfo(v, _bytes)) };
}

/** Returns a page of the locks in all of a manager's stores. */
export function listManagedLocks(fields: { prefix: string; limit: number; after?: string | undefined }): Request<readonly records.StoreLockInfo[]> {
  return { kind: "Request", name: "ListManagedLocks", json: JSON.stringify(fields), convert: (v, _bytes) => v.map((x: any) => toStoreLockInfo(x, _bytes)) };
}

/** Checks all of a manager's stores concurrently. */
export function checkHealth(): Request<readonly records.StoreHealth[]> {
  return { kind: "Request", name: "CheckHealth", json: "{}", convert: (v, _bytes) => v.map((x: any) => toStoreHealth(x, _bytes)) };
}

/** Returns the use of one lock, if this process uses it. */
export function getUsage(fields: { name: string }): Request<records.LockUsage | null> {
  return { kind: "Request", name: "GetUsage", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toLockUsage(v, _bytes)) };
}

/** Returns the use of every lock that this process uses, by name. */
export function listUsage(): Request<readonly records.LockUsage[]> {
  return { kind: "Request", name: "ListUsage", json: "{}", convert: (v, _bytes) => v.map((x: any) => toLockUsage(x, _bytes)) };
}

/** Returns the metrics in the Prometheus text format. */
export function metricsText(): Request<string> {
  return { kind: "Request", name: "MetricsText", json: "{}", convert: (v, _bytes) => v };
}

/** Returns the metrics, for a language's own metrics library. */
export function collectMetrics(): Request<readonly records.MetricFamily[]> {
  return { kind: "Request", name: "CollectMetrics", json: "{}", convert: (v, _bytes) => v.map((x: any) => toMetricFamily(x, _bytes)) };
}

/** Returns the statistics. */
export function getStats(): Request<records.Stats> {
  return { kind: "Request", name: "GetStats", json: "{}", convert: (v, _bytes) => toStats(v, _bytes) };
}

/** Acquires all locks or none. The default `wait` is the shortest of their own. */
export function acquireAll(fields: { locks: readonly LockSpec[]; try_only?: boolean | undefined; wait?: string | undefined }): Acquisition {
  return { kind: "Acquisition", name: "AcquireAll", json: JSON.stringify(fields) };
}

/** Tries each lock independently. The lease has a part for each lock that was acquired. */
export function tryAcquireEach(fields: { locks: readonly LockSpec[] }): Acquisition {
  return { kind: "Acquisition", name: "TryAcquireEach", json: JSON.stringify(fields) };
}

/** Returns one result per requested lock, for the lease of `TryAcquireEach`. */
export function eachResults(): Request<readonly records.EachResult[]> {
  return { kind: "Request", name: "EachResults", json: "{}", convert: (v, _bytes) => v.map((x: any) => toEachResult(x, _bytes)) };
}

/** Reports that the function returned, even if its lease was lost or its caller cancelled meanwhile. */
export function reportValue(fields: { value?: Uint8Array | undefined }): Request<void> {
  return { kind: "Request", name: "ReportValue", json: JSON.stringify({ ...fields, value: fields.value && [0, fields.value.length] }), bytes: fields.value, convert: (v, _bytes) => void v };
}

/** Reports that the function failed. */
export function reportError(fields: { error: Thrown; permanent: boolean }): Request<void> {
  return { kind: "Request", name: "ReportError", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Reports that the function returned a value that cannot be encoded. */
export function reportUnencodable(fields: { error: Thrown }): Request<void> {
  return { kind: "Request", name: "ReportUnencodable", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Reports that a stored value that the function needs cannot be decoded. */
export function reportUndecodable(fields: { error: Thrown }): Request<void> {
  return { kind: "Request", name: "ReportUndecodable", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Reports that the function ended early, because its caller was cancelled or its lease was lost. */
export function reportCancelled(): Request<void> {
  return { kind: "Request", name: "ReportCancelled", json: "{}", convert: (v, _bytes) => void v };
}

/** Opens a rate limiter on a client. It admits `limit` permits per `window`. */
export function openRateLimiter(fields: { name: string; limit: number; window: string; algorithm?: string | undefined; burst?: number | undefined; fail_open?: boolean | undefined }): Spec {
  return { kind: "Spec", name: "OpenRateLimiter", json: JSON.stringify(fields) };
}

/** Takes `weight` permits if they are all available, without waiting for them. */
export function rateLimiterTryAcquire(fields: { weight: number }): Request<records.RateDecision> {
  return { kind: "Request", name: "RateLimiterTryAcquire", json: JSON.stringify(fields), convert: (v, _bytes) => toRateDecision(v, _bytes) };
}

/**
 * Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
 * available within `wait`. Without `wait`, it waits forever.
 */
export function rateLimiterAcquire(fields: { weight: number; wait?: string | undefined }): Request<records.RateDecision> {
  return { kind: "Request", name: "RateLimiterAcquire", json: JSON.stringify(fields), convert: (v, _bytes) => toRateDecision(v, _bytes) };
}

/** Returns whether `weight` permits are available, without taking any. */
export function rateLimiterPeek(fields: { weight: number }): Request<records.RateDecision> {
  return { kind: "Request", name: "RateLimiterPeek", json: JSON.stringify(fields), convert: (v, _bytes) => toRateDecision(v, _bytes) };
}

/** Frees all permits of a rate limiter. */
export function rateLimiterReset(): Request<void> {
  return { kind: "Request", name: "RateLimiterReset", json: "{}", convert: (v, _bytes) => void v };
}

/** Registers an instance of a service, and always returns a lease. Releasing it deregisters. */
export function serviceRegister(fields: { name: string; metadata: readonly ServiceMetadataInput[]; id?: string | undefined; ttl?: string | undefined; wait?: string | undefined }): Acquisition {
  return { kind: "Acquisition", name: "ServiceRegister", json: JSON.stringify(fields) };
}

/** Returns the id of the instance that a lease registers, without contacting the store. */
export function serviceInstanceId(): Request<string> {
  return { kind: "Request", name: "ServiceInstanceId", json: "{}", convert: (v, _bytes) => v };
}

/** Replaces all metadata of the instance that a lease registers. */
export function serviceSetMetadata(fields: { metadata: readonly ServiceMetadataInput[] }): Request<void> {
  return { kind: "Request", name: "ServiceSetMetadata", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Returns a service's live instances, sorted by id. */
export function serviceList(fields: { name: string }): Request<readonly records.ServiceInstance[]> {
  return { kind: "Request", name: "ServiceList", json: JSON.stringify(fields), convert: (v, _bytes) => v.map((x: any) => toServiceInstance(x, _bytes)) };
}

/**
 * A service's live instances, sorted by id, and then the whole list again after each change. It
 * never ends.
 */
export function serviceChanges(fields: { name: string }): Topic<readonly records.ServiceInstance[]> {
  return { kind: "Topic", name: "ServiceChanges", json: JSON.stringify(fields), convert: (v, _bytes) => v.map((x: any) => toServiceInstance(x, _bytes)) };
}

/** Asks a lock's holders to release it and waits for them, through a client or a manager. */
export function requestRelease(fields: { request: ReleaseRequestSpec }): Request<records.RequestReleaseResult> {
  return { kind: "Request", name: "RequestRelease", json: JSON.stringify(fields), convert: (v, _bytes) => toRequestReleaseResult(v, _bytes) };
}

/** Requests a release through a manager, and force-releases the leases that remain. */
export function revoke(fields: { request: ReleaseRequestSpec }): Request<records.RequestReleaseResult> {
  return { kind: "Request", name: "Revoke", json: JSON.stringify(fields), convert: (v, _bytes) => toRequestReleaseResult(v, _bytes) };
}

/**
 * The release requests for a single lease, until it ends. Each request goes to one subscription, so
 * a lease's listeners should share one.
 */
export function releaseRequests(): Topic<records.ReleaseRequest> {
  return { kind: "Topic", name: "ReleaseRequests", json: "{}", convert: (v, _bytes) => toReleaseRequest(v, _bytes) };
}

/** Opens the definition of a saga on a client. Inspecting sagas requires no steps. */
export function openSaga(fields: { name: string; steps: readonly SagaStepSpec[]; retention?: string | undefined; ttl?: string | undefined }): Spec {
  return { kind: "Spec", name: "OpenSaga", json: JSON.stringify(fields) };
}

/**
 * Starts a saga through its definition, and always returns the lease of its run. If the id exists,
 * it waits until no other process runs that saga, and continues it.
 */
export function startSaga(fields: { id: string; locks: readonly SagaStepLocks[]; input?: Uint8Array | undefined }): Acquisition {
  return { kind: "Acquisition", name: "StartSaga", json: JSON.stringify({ ...fields, input: fields.input && [0, fields.input.length] }), bytes: fields.input };
}

/**
 * Takes over a saga through its definition. Returns the lease of its run, or no lease if another
 * process runs it.
 */
export function resumeSaga(fields: { id: string }): Acquisition {
  return { kind: "Acquisition", name: "ResumeSaga", json: JSON.stringify(fields) };
}

/** Continues a failed saga through its definition, and always returns the lease of its run. */
export function retrySaga(fields: { id: string }): Acquisition {
  return { kind: "Acquisition", name: "RetrySaga", json: JSON.stringify(fields) };
}

/** Returns the status of a saga of a definition, if it exists. */
export function getSagaStatus(fields: { id: string }): Request<records.SagaStatus | null> {
  return { kind: "Request", name: "GetSagaStatus", json: JSON.stringify(fields), convert: (v, _bytes) => (v === null ? null : toSagaStatus(v, _bytes)) };
}

/** Returns all sagas of a definition, sorted by id. */
export function listSagas(): Request<readonly records.SagaStatus[]> {
  return { kind: "Request", name: "ListSagas", json: "{}", convert: (v, _bytes) => v.map((x: any) => toSagaStatus(x, _bytes)) };
}

/** Opens one pass over the unfinished sagas of a definition. */
export function openSagaRecovery(): Spec {
  return { kind: "Spec", name: "OpenSagaRecovery", json: "{}" };
}

/** Takes over the next saga of a recovery. Returns the lease of its run, or no lease after the last. */
export function nextRecoveredSaga(): Acquisition {
  return { kind: "Acquisition", name: "NextRecoveredSaga", json: "{}" };
}

/**
 * Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
 * previous task's function must have ended, and its lease must have been released. The last parts of the lease are the context's `locks`.
 * 
 * The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
 * error: release it and request the next task, which fails if the run cannot continue.
 */
export function nextSagaTask(): Acquisition {
  return { kind: "Acquisition", name: "NextSagaTask", json: "{}" };
}

/**
 * Returns the status of a run that has no more tasks, without contacting the store. It is absent only
 * if a recovery has skipped the saga.
 */
export function getSagaOutcome(): Request<records.SagaStatus | null> {
  return { kind: "Request", name: "GetSagaOutcome", json: "{}", convert: (v, _bytes) => (v === null ? null : toSagaStatus(v, _bytes)) };
}

/** Describes a task, without contacting the store. */
export function describeSagaTask(): Request<records.SagaContext> {
  return { kind: "Request", name: "DescribeSagaTask", json: "{}", convert: (v, _bytes) => toSagaContext(v, _bytes) };
}

/** Creates a tracer. */
export function openTracer(): Spec {
  return { kind: "Spec", name: "OpenTracer", json: "{}" };
}

/** The spans of a tracer. It never ends. */
export function spans(): Topic<records.FinishedSpan> {
  return { kind: "Topic", name: "Spans", json: "{}", convert: (v, _bytes) => toFinishedSpan(v, _bytes) };
}

/** Creates an empty test store. */
export function openTestStore(): Spec {
  return { kind: "Spec", name: "OpenTestStore", json: "{}" };
}

/** Creates a client of a test store. */
export function connectTestStore(fields: { client: ClientSpec }): Spec {
  return { kind: "Spec", name: "ConnectTestStore", json: JSON.stringify(fields) };
}

/** Skips time in a test store. The renewals and expiries in between happen before it finishes. */
export function advance(fields: { duration: string }): Request<void> {
  return { kind: "Request", name: "Advance", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

/** Ends all leases of a lock in a test store immediately, and returns whether there was one. */
export function lose(fields: { name: string }): Request<boolean> {
  return { kind: "Request", name: "Lose", json: JSON.stringify(fields), convert: (v, _bytes) => v };
}

/** Starts or ends an outage of a test store. */
export function setOutage(fields: { outage: boolean }): Request<void> {
  return { kind: "Request", name: "SetOutage", json: JSON.stringify(fields), convert: (v, _bytes) => void v };
}

export function toAuditAction(v: any, _bytes: Uint8Array): records.AuditAction {
  return v;
}

export function toAuditEvent(v: any, _bytes: Uint8Array): records.AuditEvent {
  return {
    at: new Date(v.at * 1000),
    actor: toClientInfo(v.actor, _bytes),
    action: toAuditAction(v.action, _bytes),
    store: v.store,
    lock: v.lock,
    fencingToken: v.fencing_token,
    reason: v.reason,
    holder: (v.holder === null ? null : toClientInfo(v.holder, _bytes)),
    outcome: toAuditOutcome(v.outcome, _bytes),
    error: v.error,
  };
}

export function toAuditOutcome(v: any, _bytes: Uint8Array): records.AuditOutcome {
  return v;
}

export function toCacheEntry(v: any, _bytes: Uint8Array): records.CacheEntry {
  return {
    value: (v.value === null ? null : new Uint8Array(_bytes.subarray(...v.value))),
    stale: v.stale,
  };
}

export function toClientInfo(v: any, _bytes: Uint8Array): records.ClientInfo {
  return {
    host: v.host,
    pid: v.pid,
    language: v.language,
    since: new Date(v.since * 1000),
    note: v.note,
  };
}

export function toColumnSql(v: any, _bytes: Uint8Array): records.ColumnSql {
  return {
    definitionSql: v.definition_sql,
    setSql: v.set_sql,
    whereSql: v.where_sql,
  };
}

export function toCredentialsRequest(v: any, _bytes: Uint8Array): records.CredentialsRequest {
  return {
    id: v.id,
  };
}

export function toDeadlockStats(v: any, _bytes: Uint8Array): records.DeadlockStats {
  return {
    checks: v.checks,
    cyclesFound: v.cycles_found,
    victims: v.victims,
    maxCycleLen: v.max_cycle_len,
    maxChainLen: v.max_chain_len,
    maxBlockedWaiters: v.max_blocked_waiters,
    truncatedChecks: v.truncated_checks,
  };
}

export function toDistribution(v: any, _bytes: Uint8Array): records.Distribution {
  return {
    count: v.count,
    total: v.total * 1000,
    p50: v.p50 * 1000,
    p95: v.p95 * 1000,
    p99: v.p99 * 1000,
    max: v.max * 1000,
  };
}

export function toEachResult(v: any, _bytes: Uint8Array): records.EachResult {
  return {
    part: v.part,
    error: (v.error === null ? null : fromFailure(v.error)),
  };
}

export function toEtcdCondition(v: any, _bytes: Uint8Array): records.EtcdCondition {
  return {
    key: v.key,
    createRevision: v.create_revision,
  };
}

export function toFencingConstants(v: any, _bytes: Uint8Array): records.FencingConstants {
  return {
    httpHeader: v.http_header,
    httpStaleStatus: v.http_stale_status,
    redisScript: v.redis_script,
    redisStaleError: v.redis_stale_error,
  };
}

export function toFencingHeader(v: any, _bytes: Uint8Array): records.FencingHeader {
  return {
    lock: v.lock,
    fencingToken: v.fencing_token,
  };
}

export function toFinishedSpan(v: any, _bytes: Uint8Array): records.FinishedSpan {
  return {
    name: v.name,
    parent: v.parent,
    blocker: v.blocker,
    startUs: v.start_us,
    endUs: v.end_us,
    lock: v.lock,
    outcome: v.outcome,
    fencingToken: v.fencing_token,
    error: v.error,
  };
}

export function toHolderInfo(v: any, _bytes: Uint8Array): records.HolderInfo {
  return {
    mode: toLockMode(v.mode, _bytes),
    permits: v.permits,
    fencingToken: v.fencing_token,
    remainingTtl: v.remaining_ttl * 1000,
    storeTtl: v.store_ttl * 1000,
    client: toClientInfo(v.client, _bytes),
  };
}

export function toJobRun(v: any, _bytes: Uint8Array): records.JobRun {
  return {
    scheduledAt: new Date(v.scheduled_at * 1000),
    startedAt: new Date(v.started_at * 1000),
    finishedAt: (v.finished_at === null ? null : new Date(v.finished_at * 1000)),
    status: toJobStatus(v.status, _bytes),
    error: v.error,
    fencingToken: v.fencing_token,
    client: toClientInfo(v.client, _bytes),
  };
}

export function toJobStatus(v: any, _bytes: Uint8Array): records.JobStatus {
  return v;
}

export function toLeader(v: any, _bytes: Uint8Array): records.Leader {
  return {
    fencingToken: v.fencing_token,
    value: new Uint8Array(_bytes.subarray(...v.value)),
    client: toClientInfo(v.client, _bytes),
  };
}

export function toLeaseDetails(v: any, _bytes: Uint8Array): records.LeaseDetails {
  return {
    mode: toLockMode(v.mode, _bytes),
    epoch: v.epoch,
    owner: v.owner,
    degraded: v.degraded,
  };
}

export function toLockEvent(v: any, _bytes: Uint8Array): records.LockEvent {
  return {
    kind: toLockEventKind(v.kind, _bytes),
    at: new Date(v.at * 1000),
    lock: v.lock,
    fencingToken: v.fencing_token,
    duration: (v.duration === null ? null : v.duration * 1000),
    lostReason: (v.lost_reason === null ? null : toLostReason(v.lost_reason, _bytes)),
    detail: v.detail,
    dropped: v.dropped,
  };
}

export function toLockEventKind(v: any, _bytes: Uint8Array): records.LockEventKind {
  return v;
}

export function toLockInfo(v: any, _bytes: Uint8Array): records.LockInfo {
  return {
    name: v.name,
    holders: v.holders.map((x: any) => toHolderInfo(x, _bytes)),
    holderCount: v.holder_count,
    waiters: v.waiters.map((x: any) => toWaiterInfo(x, _bytes)),
    waiterCount: v.waiter_count,
  };
}

export function toLockMode(v: any, _bytes: Uint8Array): records.LockMode {
  return v;
}

export function toLockStats(v: any, _bytes: Uint8Array): records.LockStats {
  return {
    name: v.name,
    calls: v.calls,
    acquires: v.acquires,
    busy: v.busy,
    timeouts: v.timeouts,
    deadlocks: v.deadlocks,
    failures: v.failures,
    losses: v.losses,
    held: v.held,
    waiting: v.waiting,
    acquireTime: toDistribution(v.acquire_time, _bytes),
    waitTime: toDistribution(v.wait_time, _bytes),
    holdTime: toDistribution(v.hold_time, _bytes),
  };
}

export function toLockUsage(v: any, _bytes: Uint8Array): records.LockUsage {
  return {
    name: v.name,
    held: v.held,
    waiting: v.waiting,
    idle: v.idle,
    lastUsed: (v.last_used === null ? null : new Date(v.last_used * 1000)),
  };
}

export function toLogEvent(v: any, _bytes: Uint8Array): records.LogEvent {
  return {
    level: toLogLevel(v.level, _bytes),
    message: v.message,
  };
}

export function toLogLevel(v: any, _bytes: Uint8Array): records.LogLevel {
  return v;
}

export function toLostReason(v: any, _bytes: Uint8Array): records.LostReason {
  return v;
}

export function toMetricFamily(v: any, _bytes: Uint8Array): records.MetricFamily {
  return {
    name: v.name,
    help: v.help,
    kind: toMetricKind(v.kind, _bytes),
    bounds: v.bounds.map((x: any) => x),
    series: v.series.map((x: any) => toMetricSeries(x, _bytes)),
  };
}

export function toMetricKind(v: any, _bytes: Uint8Array): records.MetricKind {
  return v;
}

export function toMetricSeries(v: any, _bytes: Uint8Array): records.MetricSeries {
  return {
    labelNames: v.label_names.map((x: any) => x),
    labelValues: v.label_values.map((x: any) => x),
    value: v.value,
    buckets: v.buckets.map((x: any) => x),
  };
}

export function toRateDecision(v: any, _bytes: Uint8Array): records.RateDecision {
  return {
    allowed: v.allowed,
    remaining: v.remaining,
    retryAfter: v.retry_after * 1000,
  };
}

export function toReleaseRequest(v: any, _bytes: Uint8Array): records.ReleaseRequest {
  return {
    requester: toClientInfo(v.requester, _bytes),
    reason: v.reason,
    gracePeriod: v.grace_period * 1000,
  };
}

export function toReleaseStatus(v: any, _bytes: Uint8Array): records.ReleaseStatus {
  return v;
}

export function toRequestReleaseResult(v: any, _bytes: Uint8Array): records.RequestReleaseResult {
  return {
    status: toRequestReleaseStatus(v.status, _bytes),
    fencingToken: v.fencing_token,
    holder: (v.holder === null ? null : toClientInfo(v.holder, _bytes)),
    others: v.others.map((x: any) => x),
  };
}

export function toRequestReleaseStatus(v: any, _bytes: Uint8Array): records.RequestReleaseStatus {
  return v;
}

export function toSagaContext(v: any, _bytes: Uint8Array): records.SagaContext {
  return {
    sagaId: v.saga_id,
    step: v.step,
    isCompensation: v.is_compensation,
    attempt: v.attempt,
    idempotencyKey: v.idempotency_key,
    actionKey: v.action_key,
    fencingToken: v.fencing_token,
    input: (v.input === null ? null : new Uint8Array(_bytes.subarray(...v.input))),
    results: v.results.map((x: any) => toSagaStepResult(x, _bytes)),
    locks: v.locks.map((x: any) => toSagaLock(x, _bytes)),
  };
}

export function toSagaLock(v: any, _bytes: Uint8Array): records.SagaLock {
  return {
    name: v.name,
    fencingToken: v.fencing_token,
  };
}

export function toSagaState(v: any, _bytes: Uint8Array): records.SagaState {
  return v;
}

export function toSagaStatus(v: any, _bytes: Uint8Array): records.SagaStatus {
  return {
    id: v.id,
    state: toSagaState(v.state, _bytes),
    step: v.step,
    attempts: v.attempts,
    input: (v.input === null ? null : new Uint8Array(_bytes.subarray(...v.input))),
    results: v.results.map((x: any) => toSagaStepResult(x, _bytes)),
    failedStep: v.failed_step,
    cause: v.cause,
    lastError: v.last_error,
  };
}

export function toSagaStepResult(v: any, _bytes: Uint8Array): records.SagaStepResult {
  return {
    step: v.step,
    value: (v.value === null ? null : new Uint8Array(_bytes.subarray(...v.value))),
  };
}

export function toServiceInstance(v: any, _bytes: Uint8Array): records.ServiceInstance {
  return {
    id: v.id,
    metadata: v.metadata.map((x: any) => toServiceMetadataEntry(x, _bytes)),
    fencingToken: v.fencing_token,
    client: toClientInfo(v.client, _bytes),
  };
}

export function toServiceMetadataEntry(v: any, _bytes: Uint8Array): records.ServiceMetadataEntry {
  return {
    key: v.key,
    value: v.value,
  };
}

export function toStats(v: any, _bytes: Uint8Array): records.Stats {
  return {
    total: toLockStats(v.total, _bytes),
    locks: v.locks.map((x: any) => toLockStats(x, _bytes)),
  };
}

export function toStoreHealth(v: any, _bytes: Uint8Array): records.StoreHealth {
  return {
    store: v.store,
    url: v.url,
    roundTrip: (v.round_trip === null ? null : v.round_trip * 1000),
    error: (v.error === null ? null : fromFailure(v.error)),
    held: v.held,
    waiting: v.waiting,
  };
}

export function toStoreLockInfo(v: any, _bytes: Uint8Array): records.StoreLockInfo {
  return {
    store: v.store,
    lock: toLockInfo(v.lock, _bytes),
  };
}

export function toTableSql(v: any, _bytes: Uint8Array): records.TableSql {
  return {
    create: v.create,
    validate: v.validate.map((x: any) => x),
    remove: v.remove,
  };
}

export function toTtlEstimate(v: any, _bytes: Uint8Array): records.TtlEstimate {
  return {
    ttl: v.ttl * 1000,
    wait: v.wait * 1000,
    samples: v.samples,
    holdP95: v.hold_p95 * 1000,
    waitP95: v.wait_p95 * 1000,
    contention: v.contention,
    summary: v.summary,
  };
}

export function toWaiterInfo(v: any, _bytes: Uint8Array): records.WaiterInfo {
  return {
    mode: toLockMode(v.mode, _bytes),
    permits: v.permits,
    client: toClientInfo(v.client, _bytes),
  };
}
