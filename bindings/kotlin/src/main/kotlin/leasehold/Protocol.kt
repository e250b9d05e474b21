// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
package leasehold

import java.time.Duration
import java.time.Instant
import kotlinx.serialization.json.*
import leasehold.internal.Payload

internal class Spec(val name: String, val json: String)

internal class Acquisition(val name: String, val json: String, val bytes: ByteArray? = null)

internal class Request<T>(
    val name: String,
    val json: String,
    val bytes: ByteArray? = null,
    private val convert: ByteArray.(JsonElement) -> T,
) {
    fun decode(response: Payload): T = response.bytes.convert(Json.parseToJsonElement(response.json))
}

internal class Topic<T>(val name: String, val json: String, private val convert: ByteArray.(JsonElement) -> T) {
    fun decode(event: Payload): T = event.bytes.convert(Json.parseToJsonElement(event.json))
}

private fun rangeOf(bytes: ByteArray): JsonElement = JsonArray(listOf(JsonPrimitive(0), JsonPrimitive(bytes.size)))

private fun ByteArray.copyOfRange(range: JsonArray): ByteArray =
    copyOfRange(range[0].jsonPrimitive.int, range[1].jsonPrimitive.int)

private fun fields(vararg fields: Pair<String, JsonElement?>): JsonElement = buildJsonObject {
    for ((name, value) in fields) if (value != null) put(name, value)
}

private operator fun JsonElement.get(name: String): JsonElement = jsonObject.getValue(name)

private fun toDuration(seconds: Double): Duration =
    Duration.ofSeconds(seconds.toLong(), Math.round(seconds % 1 * 1e9))

/** The options of a client or a manager. */
internal data class ClientSpec(
    /** The name of the caller's language, which is shown when a lock is inspected. */
    val language: String,
    /** Buffers audit events for the topic `AuditEvents`. */
    val auditEvents: Boolean? = null,
    /** Appends audit events to this file. */
    val auditFile: String? = null,
    val deadlockSearchDepth: Int? = null,
    val metrics: MetricsSpec? = null,
    val retry: RetrySpec? = null,
) {
    fun toJson(): JsonElement = fields("language" to JsonPrimitive(language), "audit_events" to auditEvents?.let { JsonPrimitive(it) }, "audit_file" to auditFile?.let { JsonPrimitive(it) }, "deadlock_search_depth" to deadlockSearchDepth?.let { JsonPrimitive(it) }, "metrics" to metrics?.let { it.toJson() }, "retry" to retry?.let { it.toJson() })
}

/** The form of a configuration. */
internal enum class ConfigFormat {
    TOML, FILE, JSON;

    fun toJson(): JsonElement = JsonPrimitive(name.lowercase())
}

/** A label for every series. */
internal data class LabelSpec(
    val name: String,
    val value: String,
) {
    fun toJson(): JsonElement = fields("name" to JsonPrimitive(name), "value" to JsonPrimitive(value))
}

/** A lock within a message. */
internal data class LockSpec(
    val name: String,
    val options: OptionsSpec,
    /** The owner's id, in hexadecimal. */
    val owner: String? = null,
) {
    fun toJson(): JsonElement = fields("name" to JsonPrimitive(name), "options" to options.toJson(), "owner" to owner?.let { JsonPrimitive(it) })
}

/** The type of a managed lock. */
internal enum class LockType {
    EXCLUSIVE, RWLOCK, SEMAPHORE;

    fun toJson(): JsonElement = JsonPrimitive(name.lowercase())
}

/** The options of metrics. A field that is absent has its default. */
internal data class MetricsSpec(
    val enabled: Boolean? = null,
    val groups: List<String>? = null,
    val labels: List<LabelSpec>? = null,
    val reportInterval: String? = null,
) {
    fun toJson(): JsonElement = fields("enabled" to enabled?.let { JsonPrimitive(it) }, "groups" to groups?.let { JsonArray(it.map { JsonPrimitive(it) }) }, "labels" to labels?.let { JsonArray(it.map { it.toJson() }) }, "report_interval" to reportInterval?.let { JsonPrimitive(it) })
}

/** A lock's mode and options. An option that is absent comes from the client or the manager. */
internal data class OptionsSpec(
    val capacity: Int? = null,
    val deadlockPriority: Int? = null,
    val fair: Boolean? = null,
    val maxHold: String? = null,
    val maxQueue: Int? = null,
    val minHold: String? = null,
    val note: String? = null,
    /** `wait`, `fail` or `local`. */
    val onUnavailable: String? = null,
    /** Requests this many permits of a semaphore with `capacity` permits. */
    val permits: Int? = null,
    val priority: Int? = null,
    val renew: Boolean? = null,
    /** Requests a read lock. */
    val shared: Boolean? = null,
    val ttl: String? = null,
    val wait: String? = null,
) {
    fun toJson(): JsonElement = fields("capacity" to capacity?.let { JsonPrimitive(it) }, "deadlock_priority" to deadlockPriority?.let { JsonPrimitive(it) }, "fair" to fair?.let { JsonPrimitive(it) }, "max_hold" to maxHold?.let { JsonPrimitive(it) }, "max_queue" to maxQueue?.let { JsonPrimitive(it) }, "min_hold" to minHold?.let { JsonPrimitive(it) }, "note" to note?.let { JsonPrimitive(it) }, "on_unavailable" to onUnavailable?.let { JsonPrimitive(it) }, "permits" to permits?.let { JsonPrimitive(it) }, "priority" to priority?.let { JsonPrimitive(it) }, "renew" to renew?.let { JsonPrimitive(it) }, "shared" to shared?.let { JsonPrimitive(it) }, "ttl" to ttl?.let { JsonPrimitive(it) }, "wait" to wait?.let { JsonPrimitive(it) })
}

/** The lock and the options of a release request. */
internal data class ReleaseRequestSpec(
    val name: String,
    val reason: String,
    val gracePeriod: String,
    val fencingToken: Long? = null,
) {
    fun toJson(): JsonElement = fields("name" to JsonPrimitive(name), "reason" to JsonPrimitive(reason), "grace_period" to JsonPrimitive(gracePeriod), "fencing_token" to fencingToken?.let { JsonPrimitive(it) })
}

/** A retry policy. A field that is absent has its default. */
internal data class RetrySpec(
    val breakerThreshold: Int? = null,
    val initialDelay: String? = null,
    val maxDelay: String? = null,
    val probeInterval: String? = null,
) {
    fun toJson(): JsonElement = fields("breaker_threshold" to breakerThreshold?.let { JsonPrimitive(it) }, "initial_delay" to initialDelay?.let { JsonPrimitive(it) }, "max_delay" to maxDelay?.let { JsonPrimitive(it) }, "probe_interval" to probeInterval?.let { JsonPrimitive(it) })
}

/**
 * A retry policy. By default, an action has 3 attempts and a compensation 10, with delays that
 * double from 100 ms to 10 s.
 */
internal data class SagaRetrySpec(
    val initialDelay: String? = null,
    val maxAttempts: Int? = null,
    val maxDelay: String? = null,
) {
    fun toJson(): JsonElement = fields("initial_delay" to initialDelay?.let { JsonPrimitive(it) }, "max_attempts" to maxAttempts?.let { JsonPrimitive(it) }, "max_delay" to maxDelay?.let { JsonPrimitive(it) })
}

/** The locks that one step requires. */
internal data class SagaStepLocks(
    val step: String,
    val names: List<String>,
) {
    fun toJson(): JsonElement = fields("step" to JsonPrimitive(step), "names" to JsonArray(names.map { JsonPrimitive(it) }))
}

/** One step of a saga. Its locks are given in `StartSaga`, because they can depend on the input. */
internal data class SagaStepSpec(
    val name: String,
    /** Whether the user supplied a compensation. */
    val hasCompensation: Boolean,
    val compensationRetry: SagaRetrySpec? = null,
    /** How long an attempt waits for its locks. Default 60 s. */
    val lockWait: String? = null,
    /** Releases the step's locks after its action, instead of at the end of the saga. */
    val releaseEarly: Boolean? = null,
    val retry: SagaRetrySpec? = null,
    /** The time limit of one attempt. Default 60 s. */
    val timeout: String? = null,
) {
    fun toJson(): JsonElement = fields("name" to JsonPrimitive(name), "has_compensation" to JsonPrimitive(hasCompensation), "compensation_retry" to compensationRetry?.let { it.toJson() }, "lock_wait" to lockWait?.let { JsonPrimitive(it) }, "release_early" to releaseEarly?.let { JsonPrimitive(it) }, "retry" to retry?.let { it.toJson() }, "timeout" to timeout?.let { JsonPrimitive(it) })
}

/** One entry of the metadata to publish. Of entries with the same key, the last one counts. */
internal data class ServiceMetadataInput(
    val key: String,
    val value: String,
) {
    fun toJson(): JsonElement = fields("key" to JsonPrimitive(key), "value" to JsonPrimitive(value))
}

/** Encodes the messages to the native library. */
internal object Protocol {
    /** Creates an empty history. */
    fun openAdaptiveTtl(): Spec =
        Spec("OpenAdaptiveTtl", fields().toString())

    /** Returns a history's estimate. */
    fun estimate(): Request<TtlEstimate> =
        Request("Estimate", fields().toString()) { v -> toTtlEstimate(v) }

    /** Adds a hold time, a wait time, or both, to a history. */
    fun recordSample(hold: String? = null, wait: String? = null): Request<Unit> =
        Request("RecordSample", fields("hold" to hold?.let { JsonPrimitive(it) }, "wait" to wait?.let { JsonPrimitive(it) }).toString()) {}

    /**
     * Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
     * with a client or a managed lock.
     */
    fun acquireAdaptive(lock: LockSpec): Acquisition =
        Acquisition("AcquireAdaptive", fields("lock" to lock.toJson()).toString())

    /** Recommends a store and its settings. It needs no client, and does no I/O. */
    fun advise(compliance: List<String>, concurrency: Int? = null, consistency: String? = null, cost: String? = null, criticality: String? = null, failureTolerance: String? = null, geography: String? = null, holders: Int? = null, latency: String? = null, readMostly: Boolean? = null): Request<Advice> =
        Request("Advise", fields("compliance" to JsonArray(compliance.map { JsonPrimitive(it) }), "concurrency" to concurrency?.let { JsonPrimitive(it) }, "consistency" to consistency?.let { JsonPrimitive(it) }, "cost" to cost?.let { JsonPrimitive(it) }, "criticality" to criticality?.let { JsonPrimitive(it) }, "failure_tolerance" to failureTolerance?.let { JsonPrimitive(it) }, "geography" to geography?.let { JsonPrimitive(it) }, "holders" to holders?.let { JsonPrimitive(it) }, "latency" to latency?.let { JsonPrimitive(it) }, "read_mostly" to readMostly?.let { JsonPrimitive(it) }).toString()) { v -> toAdvice(v) }

    /**
     * The audit events of a client or manager that was opened with `audit_events`. It never ends. While
     * events are buffered, `ready` finishes immediately.
     */
    fun auditEvents(): Topic<AuditEvent> =
        Topic("AuditEvents", fields().toString()) { v -> toAuditEvent(v) }

    /** Opens a cache on a client. Keep the handle, because it owns the local tier. */
    fun cacheOpen(name: String, ttl: String, absentTtl: String? = null, failOpen: Boolean? = null, leaseTtl: String? = null, loadTimeout: String? = null, localCapacity: Int? = null, localTtl: String? = null, staleWhileRevalidate: String? = null, wait: String? = null): Spec =
        Spec("CacheOpen", fields("name" to JsonPrimitive(name), "ttl" to JsonPrimitive(ttl), "absent_ttl" to absentTtl?.let { JsonPrimitive(it) }, "fail_open" to failOpen?.let { JsonPrimitive(it) }, "lease_ttl" to leaseTtl?.let { JsonPrimitive(it) }, "load_timeout" to loadTimeout?.let { JsonPrimitive(it) }, "local_capacity" to localCapacity?.let { JsonPrimitive(it) }, "local_ttl" to localTtl?.let { JsonPrimitive(it) }, "stale_while_revalidate" to staleWhileRevalidate?.let { JsonPrimitive(it) }, "wait" to wait?.let { JsonPrimitive(it) }).toString())

    /** Returns a key's entry, or nothing on a miss. It does not wait for a loader. */
    fun cacheGet(key: String): Request<CacheEntry?> =
        Request("CacheGet", fields("key" to JsonPrimitive(key)).toString()) { v -> if (v is JsonNull) null else toCacheEntry(v) }

    /** Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it. */
    fun cacheSet(key: String, value: ByteArray? = null): Request<Unit> =
        Request("CacheSet", fields("key" to JsonPrimitive(key), "value" to value?.let { rangeOf(it) }).toString(), value) {}

    /** Removes a key's value. The result of a load in progress is not cached. */
    fun cacheInvalidate(key: String): Request<Unit> =
        Request("CacheInvalidate", fields("key" to JsonPrimitive(key)).toString()) {}

    /** Opens one call's miss on a cache. */
    fun cacheOpenMiss(key: String): Spec =
        Spec("CacheOpenMiss", fields("key" to JsonPrimitive(key)).toString())

    /**
     * Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
     * value, which `CacheLoaded` then returns.
     */
    fun cacheBeginLoad(): Acquisition =
        Acquisition("CacheBeginLoad", fields().toString())

    /** Returns the value of a miss for which `CacheBeginLoad` has returned no lease. */
    fun cacheLoaded(): Request<CacheEntry> =
        Request("CacheLoaded", fields().toString()) { v -> toCacheEntry(v) }

    /**
     * Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
     * report store errors, and contacts the store at most once per second for each key.
     */
    fun cacheBeginRefresh(key: String): Acquisition =
        Acquisition("CacheBeginRefresh", fields("key" to JsonPrimitive(key)).toString())

    /**
     * Waits for the right to update a key's source, and removes the cached value. It always returns a
     * lease. Release the lease even if it was lost, because that invalidates the key if necessary.
     */
    fun cacheBeginWrite(key: String): Acquisition =
        Acquisition("CacheBeginWrite", fields("key" to JsonPrimitive(key)).toString())

    /**
     * Caches the value that was produced under a lease, or its absence. Returns false if the key was
     * invalidated, written or taken over meanwhile. The caller returns its own value in either case.
     */
    fun cacheStore(value: ByteArray? = null): Request<Boolean> =
        Request("CacheStore", fields("value" to value?.let { rangeOf(it) }).toString(), value) { v -> v.jsonPrimitive.boolean }

    /**
     * Reports that no value was produced under a lease. The client's callers that wait for the load fail
     * too, and the error of a refresh is logged.
     */
    fun cacheFail(error: String): Request<Unit> =
        Request("CacheFail", fields("error" to JsonPrimitive(error)).toString()) {}

    /**
     * Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
     * needs no closing.
     */
    fun openBatcher(flushInterval: String? = null, size: Int? = null): Spec =
        Spec("OpenBatcher", fields("flush_interval" to flushInterval?.let { JsonPrimitive(it) }, "size" to size?.let { JsonPrimitive(it) }).toString())

    /** Creates a client. */
    fun connect(url: String, client: ClientSpec): Spec =
        Spec("Connect", fields("url" to JsonPrimitive(url), "client" to client.toJson()).toString())

    /** Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file. */
    fun defaultUrl(ignoreEnvironment: Boolean): Request<String> =
        Request("DefaultUrl", fields("ignore_environment" to JsonPrimitive(ignoreEnvironment)).toString()) { v -> v.jsonPrimitive.content }

    /** Returns a client's URL without credentials. A client of a test store has none. */
    fun clientUrl(): Request<String?> =
        Request("ClientUrl", fields().toString()) { v -> if (v is JsonNull) null else v.jsonPrimitive.content }

    /** Returns the id of a new owner, as 32 hexadecimal digits. */
    fun newOwner(): Request<String> =
        Request("NewOwner", fields().toString()) { v -> v.jsonPrimitive.content }

    /** Checks that a client's store responds. */
    fun ping(): Request<Unit> =
        Request("Ping", fields().toString()) {}

    /**
     * Closes a client or a manager, and returns whether its leases were released in time. It does not
     * wait for the leases of the handle, which are the caller's own.
     */
    fun close(timeout: String): Request<Boolean> =
        Request("Close", fields("timeout" to JsonPrimitive(timeout)).toString()) { v -> v.jsonPrimitive.boolean }

    /** Returns a client's deadlock counters. */
    fun getDeadlockStats(): Request<DeadlockStats> =
        Request("GetDeadlockStats", fields().toString()) { v -> toDeadlockStats(v) }

    /** Returns every error code, for the test that each has an exception. */
    fun errorCodes(): Request<List<String>> =
        Request("ErrorCodes", fields().toString()) { v -> v.jsonArray.map { it.jsonPrimitive.content } }

    /** Opens a latch on a client. Keep the handle to count down more than once. */
    fun openLatch(name: String, count: Long, retention: String? = null): Spec =
        Spec("OpenLatch", fields("name" to JsonPrimitive(name), "count" to JsonPrimitive(count), "retention" to retention?.let { JsonPrimitive(it) }).toString())

    /** Counts a latch down, and returns the remaining count. */
    fun countDown(count: Long): Request<Long> =
        Request("CountDown", fields("count" to JsonPrimitive(count)).toString()) { v -> v.jsonPrimitive.long }

    /** Returns a latch's remaining count. */
    fun latchCount(): Request<Long> =
        Request("LatchCount", fields().toString()) { v -> v.jsonPrimitive.long }

    /** Waits until a latch is open. */
    fun awaitLatch(wait: String? = null): Request<Unit> =
        Request("AwaitLatch", fields("wait" to wait?.let { JsonPrimitive(it) }).toString()) {}

    /** Creates a channel. The client that is opened from it gets its credentials through the channel. */
    fun openCredentialsChannel(): Spec =
        Spec("OpenCredentialsChannel", fields().toString())

    /** The requests of a channel, until its client is closed or dropped. */
    fun credentialsRequests(): Topic<CredentialsRequest> =
        Topic("CredentialsRequests", fields().toString()) { v -> toCredentialsRequest(v) }

    /** Responds to a request with the provider's result. */
    fun provideCredentials(id: Long, password: String, username: String? = null): Request<Unit> =
        Request("ProvideCredentials", fields("id" to JsonPrimitive(id), "password" to JsonPrimitive(password), "username" to username?.let { JsonPrimitive(it) }).toString()) {}

    /** Responds to a request with the type of the provider's exception, whose message may contain a secret. */
    fun failCredentials(id: Long, errorType: String): Request<Unit> =
        Request("FailCredentials", fields("id" to JsonPrimitive(id), "error_type" to JsonPrimitive(errorType)).toString()) {}

    /** Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note. */
    fun enterBarrier(lock: LockSpec, parties: Int): Acquisition =
        Acquisition("EnterBarrier", fields("lock" to lock.toJson(), "parties" to JsonPrimitive(parties)).toString())

    /** Leaves a barrier, and waits until all members have. If it is cancelled, release the lease. */
    fun leaveBarrier(wait: String? = null): Request<Unit> =
        Request("LeaveBarrier", fields("wait" to wait?.let { JsonPrimitive(it) }).toString()) {}

    /** Becomes the leader of the election with the lock's name. */
    fun campaign(lock: LockSpec, value: ByteArray, tryOnly: Boolean? = null): Acquisition =
        Acquisition("Campaign", fields("lock" to lock.toJson(), "value" to rangeOf(value), "try_only" to tryOnly?.let { JsonPrimitive(it) }).toString(), value)

    /** Publishes a new value under a leadership lease. */
    fun proclaim(value: ByteArray): Request<Unit> =
        Request("Proclaim", fields("value" to rangeOf(value)).toString(), value) {}

    /** Returns an election's leader, if it has one. */
    fun getLeader(name: String): Request<Leader?> =
        Request("GetLeader", fields("name" to JsonPrimitive(name)).toString()) { v -> if (v is JsonNull) null else toLeader(v) }

    /** An election's current leader, and then each change. It never ends. */
    fun leaderChanges(name: String): Topic<Leader?> =
        Topic("LeaderChanges", fields("name" to JsonPrimitive(name)).toString()) { v -> if (v is JsonNull) null else toLeader(v) }

    /** The events of a client or a manager from now on, until it is closed. */
    fun lockEvents(): Topic<LockEvent> =
        Topic("LockEvents", fields().toString()) { v -> toLockEvent(v) }

    /** Returns the statements for a table. */
    fun fencingTableSql(dialect: String, name: String, paramStyle: String): Request<TableSql> =
        Request("FencingTableSql", fields("dialect" to JsonPrimitive(dialect), "name" to JsonPrimitive(name), "param_style" to JsonPrimitive(paramStyle)).toString()) { v -> toTableSql(v) }

    /** Returns the fragments for a column. `placeholder` stands for the token. */
    fun fencingColumnSql(dialect: String, name: String, placeholder: String): Request<ColumnSql> =
        Request("FencingColumnSql", fields("dialect" to JsonPrimitive(dialect), "name" to JsonPrimitive(name), "placeholder" to JsonPrimitive(placeholder)).toString()) { v -> toColumnSql(v) }

    /** Returns the value of the HTTP header. */
    fun formatHeader(lock: String, fencingToken: Long): Request<String> =
        Request("FormatHeader", fields("lock" to JsonPrimitive(lock), "fencing_token" to JsonPrimitive(fencingToken)).toString()) { v -> v.jsonPrimitive.content }

    /** Parses the value of the HTTP header. */
    fun parseHeader(value: String): Request<FencingHeader> =
        Request("ParseHeader", fields("value" to JsonPrimitive(value)).toString()) { v -> toFencingHeader(v) }

    /** Returns the constants. */
    fun getFencingConstants(): Request<FencingConstants> =
        Request("GetFencingConstants", fields().toString()) { v -> toFencingConstants(v) }

    /** Creates an in-process record of the highest token of each resource. */
    fun openValidator(): Spec =
        Spec("OpenValidator", fields().toString())

    /** Fails if a validator has seen a higher token for the resource. */
    fun validateToken(resource: String, fencingToken: Long): Request<Unit> =
        Request("ValidateToken", fields("resource" to JsonPrimitive(resource), "fencing_token" to JsonPrimitive(fencingToken)).toString()) {}

    /** Removes a resource from a validator. */
    fun removeResource(resource: String): Request<Unit> =
        Request("RemoveResource", fields("resource" to JsonPrimitive(resource)).toString()) {}

    /** Returns a snapshot of a lock, through a client or a manager. */
    fun inspect(name: String): Request<LockInfo> =
        Request("Inspect", fields("name" to JsonPrimitive(name)).toString()) { v -> toLockInfo(v) }

    /** Returns a page of a client's locks that are held or waited for. */
    fun listLocks(prefix: String, limit: Int, after: String? = null): Request<List<LockInfo>> =
        Request("ListLocks", fields("prefix" to JsonPrimitive(prefix), "limit" to JsonPrimitive(limit), "after" to after?.let { JsonPrimitive(it) }).toString()) { v -> v.jsonArray.map { toLockInfo(it) } }

    /**
     * Ends leases without their holders' cooperation, through a client or a manager. Returns the fencing
     * token of the first, which is 0 for another library's lock, or nothing if the lock was not held.
     */
    fun forceRelease(name: String, reason: String, foreign: Boolean, fencingToken: Long? = null): Request<Long?> =
        Request("ForceRelease", fields("name" to JsonPrimitive(name), "reason" to JsonPrimitive(reason), "foreign" to JsonPrimitive(foreign), "fencing_token" to fencingToken?.let { JsonPrimitive(it) }).toString()) { v -> if (v is JsonNull) null else v.jsonPrimitive.long }

    /** Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`. */
    fun openJob(name: String, cron: String? = null, every: String? = null, grace: String? = null, maxRunTime: String? = null, missed: String? = null, timezone: String? = null, ttl: String? = null): Spec =
        Spec("OpenJob", fields("name" to JsonPrimitive(name), "cron" to cron?.let { JsonPrimitive(it) }, "every" to every?.let { JsonPrimitive(it) }, "grace" to grace?.let { JsonPrimitive(it) }, "max_run_time" to maxRunTime?.let { JsonPrimitive(it) }, "missed" to missed?.let { JsonPrimitive(it) }, "timezone" to timezone?.let { JsonPrimitive(it) }, "ttl" to ttl?.let { JsonPrimitive(it) }).toString())

    /**
     * Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
     * once the client is closed. An error is permanent.
     */
    fun jobNextTick(): Acquisition =
        Acquisition("JobNextTick", fields().toString())

    /** Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress. */
    fun jobTryTick(): Acquisition =
        Acquisition("JobTryTick", fields().toString())

    /** Returns the scheduled time of a tick, through its lease. It does not contact the store. */
    fun jobDescribeTick(): Request<Instant> =
        Request("JobDescribeTick", fields().toString()) { v -> Instant.EPOCH + toDuration(v.jsonPrimitive.double) }

    /**
     * Records the outcome of a tick, through its lease and before releasing it. A store error or a lost
     * lease does not make it fail. A tick that is released without a report is abandoned.
     */
    fun jobReport(error: String? = null): Request<Unit> =
        Request("JobReport", fields("error" to error?.let { JsonPrimitive(it) }).toString()) {}

    /** Returns the most recent run of a job, if it has run, through a client or a job. */
    fun jobLastRun(name: String): Request<JobRun?> =
        Request("JobLastRun", fields("name" to JsonPrimitive(name)).toString()) { v -> if (v is JsonNull) null else toJobRun(v) }

    /** Describes a single lease. */
    fun describeLease(): Request<LeaseDetails> =
        Request("DescribeLease", fields().toString()) { v -> toLeaseDetails(v) }

    /** Fails unless the leases are held and have at least `min_remaining` left. */
    fun check(minRemaining: String): Request<Unit> =
        Request("Check", fields("min_remaining" to JsonPrimitive(minRemaining)).toString()) {}

    /** Returns the error that reports the loss of a lease, if one was lost. */
    fun lostError(): Request<LockException?> =
        Request("LostError", fields().toString()) { v -> if (v is JsonNull) null else fromFailure(v) }

    /** Renews the leases now for `ttl`, which later renewals also use. */
    fun extend(ttl: String): Request<Unit> =
        Request("Extend", fields("ttl" to JsonPrimitive(ttl)).toString()) {}

    /** Restarts the `max_hold` timer. */
    fun touch(): Request<Unit> =
        Request("Touch", fields().toString()) {}

    /** Makes a release free the locks immediately, despite `min_hold`. */
    fun cancelMinHold(): Request<Unit> =
        Request("CancelMinHold", fields().toString()) {}

    /** Turns a write lease into a read lease. */
    fun downgrade(): Request<Unit> =
        Request("Downgrade", fields().toString()) {}

    /** Turns the only read lease into a write lease, with a new fencing token. */
    fun upgrade(): Request<Unit> =
        Request("Upgrade", fields().toString()) {}

    /**
     * Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
     * it has finished releases the lock.
     */
    fun detach(): Request<String> =
        Request("Detach", fields().toString()) { v -> v.jsonPrimitive.content }

    /** Parses options for any number of acquires. The handle refers to no client, so all can share it. */
    fun parseOptions(options: OptionsSpec): Spec =
        Spec("ParseOptions", fields("options" to options.toJson()).toString())

    /** Takes over a detached lease, through a client. */
    fun resume(ticket: String): Acquisition =
        Acquisition("Resume", fields("ticket" to JsonPrimitive(ticket)).toString())

    /** Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version. */
    fun resize(name: String, newCapacity: Int, capacity: Int? = null): Request<Long> =
        Request("Resize", fields("name" to JsonPrimitive(name), "new_capacity" to JsonPrimitive(newCapacity), "capacity" to capacity?.let { JsonPrimitive(it) }).toString()) { v -> v.jsonPrimitive.long }

    /** The log events of this process from now on. It never ends. A forked child must subscribe again. */
    fun logs(): Topic<LogEvent> =
        Topic("Logs", fields().toString()) { v -> toLogEvent(v) }

    /** Creates a manager. */
    fun openManager(format: ConfigFormat, config: String, client: ClientSpec): Spec =
        Spec("OpenManager", fields("format" to format.toJson(), "config" to JsonPrimitive(config), "client" to client.toJson()).toString())

    /** Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`. */
    fun openManagedLock(name: String, lockType: LockType): Spec =
        Spec("OpenManagedLock", fields("name" to JsonPrimitive(name), "lock_type" to lockType.toJson()).toString())

    /** Returns the configured capacity of a managed semaphore. */
    fun managedCapacity(): Request<Int> =
        Request("ManagedCapacity", fields().toString()) { v -> v.jsonPrimitive.long.toInt() }

    /** Returns one holder of a manager's lock, if it is held. */
    fun getHolder(name: String): Request<HolderInfo?> =
        Request("GetHolder", fields("name" to JsonPrimitive(name)).toString()) { v -> if (v is JsonNull) null else toHolderInfo(v) }

    /** Returns a page of the locks in all of a manager's stores. */
    fun listManagedLocks(prefix: String, limit: Int, after: String? = null): Request<List<StoreLockInfo>> =
        Request("ListManagedLocks", fields("prefix" to JsonPrimitive(prefix), "limit" to JsonPrimitive(limit), "after" to after?.let { JsonPrimitive(it) }).toString()) { v -> v.jsonArray.map { toStoreLockInfo(it) } }

    /** Checks all of a manager's stores concurrently. */
    fun checkHealth(): Request<List<StoreHealth>> =
        Request("CheckHealth", fields().toString()) { v -> v.jsonArray.map { toStoreHealth(it) } }

    /** Returns the use of one lock, if this process uses it. */
    fun getUsage(name: String): Request<LockUsage?> =
        Request("GetUsage", fields("name" to JsonPrimitive(name)).toString()) { v -> if (v is JsonNull) null else toLockUsage(v) }

    /** Returns the use of every lock that this process uses, by name. */
    fun listUsage(): Request<List<LockUsage>> =
        Request("ListUsage", fields().toString()) { v -> v.jsonArray.map { toLockUsage(it) } }

    /** Returns the metrics in the Prometheus text format. */
    fun metricsText(): Request<String> =
        Request("MetricsText", fields().toString()) { v -> v.jsonPrimitive.content }

    /** Returns the metrics, for a language's own metrics library. */
    fun collectMetrics(): Request<List<MetricFamily>> =
        Request("CollectMetrics", fields().toString()) { v -> v.jsonArray.map { toMetricFamily(it) } }

    /** Returns the statistics. */
    fun getStats(): Request<Stats> =
        Request("GetStats", fields().toString()) { v -> toStats(v) }

    /** Acquires all locks or none. Their own waits are ignored. */
    fun acquireAll(locks: List<LockSpec>, tryOnly: Boolean? = null, wait: String? = null): Acquisition =
        Acquisition("AcquireAll", fields("locks" to JsonArray(locks.map { it.toJson() }), "try_only" to tryOnly?.let { JsonPrimitive(it) }, "wait" to wait?.let { JsonPrimitive(it) }).toString())

    /** Tries each lock independently. The lease has a part for each lock that was acquired. */
    fun tryAcquireEach(locks: List<LockSpec>): Acquisition =
        Acquisition("TryAcquireEach", fields("locks" to JsonArray(locks.map { it.toJson() })).toString())

    /** Returns one result per requested lock, for the lease of `TryAcquireEach`. */
    fun eachResults(): Request<List<EachResult>> =
        Request("EachResults", fields().toString()) { v -> v.jsonArray.map { toEachResult(it) } }

    /** Opens a rate limiter on a client. It admits `limit` permits per `window`. */
    fun openRateLimiter(name: String, limit: Long, window: String, algorithm: String? = null, burst: Long? = null, failOpen: Boolean? = null): Spec =
        Spec("OpenRateLimiter", fields("name" to JsonPrimitive(name), "limit" to JsonPrimitive(limit), "window" to JsonPrimitive(window), "algorithm" to algorithm?.let { JsonPrimitive(it) }, "burst" to burst?.let { JsonPrimitive(it) }, "fail_open" to failOpen?.let { JsonPrimitive(it) }).toString())

    /** Takes `weight` permits if they are all available, without waiting for them. */
    fun rateLimiterTryAcquire(weight: Long): Request<RateDecision> =
        Request("RateLimiterTryAcquire", fields("weight" to JsonPrimitive(weight)).toString()) { v -> toRateDecision(v) }

    /**
     * Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
     * available within `wait`. Without `wait`, it waits forever.
     */
    fun rateLimiterAcquire(weight: Long, wait: String? = null): Request<RateDecision> =
        Request("RateLimiterAcquire", fields("weight" to JsonPrimitive(weight), "wait" to wait?.let { JsonPrimitive(it) }).toString()) { v -> toRateDecision(v) }

    /** Registers an instance of a service, and always returns a lease. Releasing it deregisters. */
    fun serviceRegister(name: String, metadata: List<ServiceMetadataInput>, id: String? = null, ttl: String? = null, wait: String? = null): Acquisition =
        Acquisition("ServiceRegister", fields("name" to JsonPrimitive(name), "metadata" to JsonArray(metadata.map { it.toJson() }), "id" to id?.let { JsonPrimitive(it) }, "ttl" to ttl?.let { JsonPrimitive(it) }, "wait" to wait?.let { JsonPrimitive(it) }).toString())

    /** Returns the id of the instance that a lease registers, without contacting the store. */
    fun serviceInstanceId(): Request<String> =
        Request("ServiceInstanceId", fields().toString()) { v -> v.jsonPrimitive.content }

    /** Replaces all metadata of the instance that a lease registers. */
    fun serviceSetMetadata(metadata: List<ServiceMetadataInput>): Request<Unit> =
        Request("ServiceSetMetadata", fields("metadata" to JsonArray(metadata.map { it.toJson() })).toString()) {}

    /** Returns a service's live instances, sorted by id. */
    fun serviceList(name: String): Request<List<ServiceInstance>> =
        Request("ServiceList", fields("name" to JsonPrimitive(name)).toString()) { v -> v.jsonArray.map { toServiceInstance(it) } }

    /**
     * A service's live instances, sorted by id, and then the whole list again after each change. It
     * never ends.
     */
    fun serviceChanges(name: String): Topic<List<ServiceInstance>> =
        Topic("ServiceChanges", fields("name" to JsonPrimitive(name)).toString()) { v -> v.jsonArray.map { toServiceInstance(it) } }

    /** Asks a lock's holders to release it and waits for them, through a client or a manager. */
    fun requestRelease(request: ReleaseRequestSpec): Request<RequestReleaseResult> =
        Request("RequestRelease", fields("request" to request.toJson()).toString()) { v -> toRequestReleaseResult(v) }

    /** Requests a release through a manager, and force-releases the leases that remain. */
    fun revoke(request: ReleaseRequestSpec): Request<RequestReleaseResult> =
        Request("Revoke", fields("request" to request.toJson()).toString()) { v -> toRequestReleaseResult(v) }

    /**
     * The release requests for a single lease, until it ends. Each request goes to one subscription, so
     * a lease's listeners should share one.
     */
    fun releaseRequests(): Topic<ReleaseRequest> =
        Topic("ReleaseRequests", fields().toString()) { v -> toReleaseRequest(v) }

    /** Opens the definition of a saga on a client. Inspecting sagas requires no steps. */
    fun openSaga(name: String, steps: List<SagaStepSpec>, retention: String? = null, ttl: String? = null): Spec =
        Spec("OpenSaga", fields("name" to JsonPrimitive(name), "steps" to JsonArray(steps.map { it.toJson() }), "retention" to retention?.let { JsonPrimitive(it) }, "ttl" to ttl?.let { JsonPrimitive(it) }).toString())

    /**
     * Starts a saga through its definition, and always returns the lease of its run. If the id exists,
     * it waits until no other process runs that saga, and continues it.
     */
    fun startSaga(id: String, input: ByteArray, locks: List<SagaStepLocks>): Acquisition =
        Acquisition("StartSaga", fields("id" to JsonPrimitive(id), "input" to rangeOf(input), "locks" to JsonArray(locks.map { it.toJson() })).toString(), input)

    /**
     * Takes over a saga through its definition. Returns the lease of its run, or no lease if another
     * process runs it.
     */
    fun resumeSaga(id: String): Acquisition =
        Acquisition("ResumeSaga", fields("id" to JsonPrimitive(id)).toString())

    /** Continues a failed saga through its definition, and always returns the lease of its run. */
    fun retrySaga(id: String): Acquisition =
        Acquisition("RetrySaga", fields("id" to JsonPrimitive(id)).toString())

    /** Returns the status of a saga of a definition, if it exists. */
    fun getSagaStatus(id: String): Request<SagaStatus?> =
        Request("GetSagaStatus", fields("id" to JsonPrimitive(id)).toString()) { v -> if (v is JsonNull) null else toSagaStatus(v) }

    /** Returns all sagas of a definition, sorted by id. */
    fun listSagas(): Request<List<SagaStatus>> =
        Request("ListSagas", fields().toString()) { v -> v.jsonArray.map { toSagaStatus(it) } }

    /**
     * Returns the ids of a definition's unfinished sagas. To recover them, send `ResumeSaga` for each,
     * and drive each run that it returns.
     */
    fun listUnfinishedSagas(): Request<List<String>> =
        Request("ListUnfinishedSagas", fields().toString()) { v -> v.jsonArray.map { it.jsonPrimitive.content } }

    /**
     * Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
     * previous task must have been released. The last parts of the lease are the context's `locks`.
     * 
     * The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
     * error: release it and request the next task, which fails if the run cannot continue.
     */
    fun nextSagaTask(): Acquisition =
        Acquisition("NextSagaTask", fields().toString())

    /** Returns the status of a run's saga, without contacting the store. */
    fun getSagaRunStatus(): Request<SagaStatus> =
        Request("GetSagaRunStatus", fields().toString()) { v -> toSagaStatus(v) }

    /** Describes a task, without contacting the store. */
    fun describeSagaTask(): Request<SagaContext> =
        Request("DescribeSagaTask", fields().toString()) { v -> toSagaContext(v) }

    /** Reports that a task succeeded. It is ignored if the task's lease was lost. */
    fun completeSagaTask(result: ByteArray? = null): Request<Unit> =
        Request("CompleteSagaTask", fields("result" to result?.let { rangeOf(it) }).toString(), result) {}

    /** Reports that a task failed. It is ignored if the task's lease was lost. */
    fun failSagaTask(error: String, permanent: Boolean? = null): Request<Unit> =
        Request("FailSagaTask", fields("error" to JsonPrimitive(error), "permanent" to permanent?.let { JsonPrimitive(it) }).toString()) {}

    /** Creates a tracer. */
    fun openTracer(): Spec =
        Spec("OpenTracer", fields().toString())

    /** The spans of a tracer. It never ends. */
    fun spans(): Topic<FinishedSpan> =
        Topic("Spans", fields().toString()) { v -> toFinishedSpan(v) }

    /** Creates an empty test store. */
    fun openTestStore(): Spec =
        Spec("OpenTestStore", fields().toString())

    /** Creates a client of a test store. */
    fun connectTestStore(client: ClientSpec): Spec =
        Spec("ConnectTestStore", fields("client" to client.toJson()).toString())

    /** Skips time in a test store. The renewals and expiries in between happen before it finishes. */
    fun advance(duration: String): Request<Unit> =
        Request("Advance", fields("duration" to JsonPrimitive(duration)).toString()) {}

    /** Ends all leases of a lock in a test store immediately, and returns whether there was one. */
    fun lose(name: String): Request<Boolean> =
        Request("Lose", fields("name" to JsonPrimitive(name)).toString()) { v -> v.jsonPrimitive.boolean }

    /** Starts or ends an outage of a test store. */
    fun setOutage(outage: Boolean): Request<Unit> =
        Request("SetOutage", fields("outage" to JsonPrimitive(outage)).toString()) {}
}

private fun ByteArray.toAdvice(v: JsonElement): Advice = Advice(
    toAdviceItem(v["store"]),
    toAdviceItem(v["lock_type"]),
    toAdviceItem(v["ttl"]),
    v["deployment"].jsonArray.map { toAdviceItem(it) },
    v["monitoring"].jsonArray.map { toAdviceItem(it) },
    v["security"].jsonArray.map { toAdviceItem(it) },
    v["conflicts"].jsonArray.map { toAdviceConflict(it) },
    v["config"].jsonPrimitive.content,
    v["text"].jsonPrimitive.content,
)

private fun ByteArray.toAdviceConflict(v: JsonElement): AdviceConflict = AdviceConflict(
    v["requirements"].jsonArray.map { it.jsonPrimitive.content },
    v["explanation"].jsonPrimitive.content,
)

private fun ByteArray.toAdviceItem(v: JsonElement): AdviceItem = AdviceItem(
    v["choice"].jsonPrimitive.content,
    v["reason"].jsonPrimitive.content,
)

private fun ByteArray.toAuditAction(v: JsonElement): AuditAction = AuditAction.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toAuditEvent(v: JsonElement): AuditEvent = AuditEvent(
    Instant.EPOCH + toDuration(v["at"].jsonPrimitive.double),
    toClientInfo(v["actor"]),
    toAuditAction(v["action"]),
    v["store"].jsonPrimitive.content,
    v["lock"].jsonPrimitive.content,
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
    v["reason"].jsonPrimitive.content,
    if (v["holder"] is JsonNull) null else toClientInfo(v["holder"]),
    toAuditOutcome(v["outcome"]),
    if (v["error"] is JsonNull) null else v["error"].jsonPrimitive.content,
)

private fun ByteArray.toAuditOutcome(v: JsonElement): AuditOutcome = AuditOutcome.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toCacheEntry(v: JsonElement): CacheEntry = CacheEntry(
    if (v["value"] is JsonNull) null else copyOfRange(v["value"].jsonArray),
    v["stale"].jsonPrimitive.boolean,
)

private fun ByteArray.toClientInfo(v: JsonElement): ClientInfo = ClientInfo(
    v["host"].jsonPrimitive.content,
    v["pid"].jsonPrimitive.long.toInt(),
    v["language"].jsonPrimitive.content,
    Instant.EPOCH + toDuration(v["since"].jsonPrimitive.double),
    v["note"].jsonPrimitive.content,
)

private fun ByteArray.toColumnSql(v: JsonElement): ColumnSql = ColumnSql(
    v["definition_sql"].jsonPrimitive.content,
    v["set_sql"].jsonPrimitive.content,
    v["where_sql"].jsonPrimitive.content,
)

private fun ByteArray.toCredentialsRequest(v: JsonElement): CredentialsRequest = CredentialsRequest(
    v["id"].jsonPrimitive.long,
)

private fun ByteArray.toDeadlockStats(v: JsonElement): DeadlockStats = DeadlockStats(
    v["checks"].jsonPrimitive.long,
    v["cycles_found"].jsonPrimitive.long,
    v["victims"].jsonPrimitive.long,
    v["max_cycle_len"].jsonPrimitive.long,
    v["max_chain_len"].jsonPrimitive.long,
    v["max_blocked_waiters"].jsonPrimitive.long,
    v["truncated_checks"].jsonPrimitive.long,
)

private fun ByteArray.toDistribution(v: JsonElement): Distribution = Distribution(
    v["count"].jsonPrimitive.long,
    toDuration(v["total"].jsonPrimitive.double),
    toDuration(v["p50"].jsonPrimitive.double),
    toDuration(v["p95"].jsonPrimitive.double),
    toDuration(v["p99"].jsonPrimitive.double),
    toDuration(v["max"].jsonPrimitive.double),
)

private fun ByteArray.toEachResult(v: JsonElement): EachResult = EachResult(
    if (v["part"] is JsonNull) null else v["part"].jsonPrimitive.long.toInt(),
    if (v["error"] is JsonNull) null else fromFailure(v["error"]),
)

private fun ByteArray.toFencingConstants(v: JsonElement): FencingConstants = FencingConstants(
    v["http_header"].jsonPrimitive.content,
    v["http_stale_status"].jsonPrimitive.long.toInt(),
    v["redis_script"].jsonPrimitive.content,
    v["redis_stale_error"].jsonPrimitive.content,
)

private fun ByteArray.toFencingHeader(v: JsonElement): FencingHeader = FencingHeader(
    v["lock"].jsonPrimitive.content,
    v["fencing_token"].jsonPrimitive.long,
)

private fun ByteArray.toFinishedSpan(v: JsonElement): FinishedSpan = FinishedSpan(
    v["name"].jsonPrimitive.content,
    v["parent"].jsonPrimitive.content,
    if (v["blocker"] is JsonNull) null else v["blocker"].jsonPrimitive.content,
    v["start_us"].jsonPrimitive.long,
    v["end_us"].jsonPrimitive.long,
    v["lock"].jsonPrimitive.content,
    v["outcome"].jsonPrimitive.content,
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
    if (v["error"] is JsonNull) null else v["error"].jsonPrimitive.content,
)

private fun ByteArray.toHolderInfo(v: JsonElement): HolderInfo = HolderInfo(
    toLockMode(v["mode"]),
    if (v["permits"] is JsonNull) null else v["permits"].jsonPrimitive.long.toInt(),
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
    toDuration(v["remaining_ttl"].jsonPrimitive.double),
    toDuration(v["store_ttl"].jsonPrimitive.double),
    toClientInfo(v["client"]),
)

private fun ByteArray.toJobRun(v: JsonElement): JobRun = JobRun(
    Instant.EPOCH + toDuration(v["scheduled_at"].jsonPrimitive.double),
    Instant.EPOCH + toDuration(v["started_at"].jsonPrimitive.double),
    if (v["finished_at"] is JsonNull) null else Instant.EPOCH + toDuration(v["finished_at"].jsonPrimitive.double),
    toJobStatus(v["status"]),
    if (v["error"] is JsonNull) null else v["error"].jsonPrimitive.content,
    v["fencing_token"].jsonPrimitive.long,
    toClientInfo(v["client"]),
)

private fun ByteArray.toJobStatus(v: JsonElement): JobStatus = JobStatus.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toLeader(v: JsonElement): Leader = Leader(
    v["fencing_token"].jsonPrimitive.long,
    copyOfRange(v["value"].jsonArray),
    toClientInfo(v["client"]),
)

private fun ByteArray.toLeaseDetails(v: JsonElement): LeaseDetails = LeaseDetails(
    toLockMode(v["mode"]),
    if (v["epoch"] is JsonNull) null else v["epoch"].jsonPrimitive.long,
    if (v["owner"] is JsonNull) null else v["owner"].jsonPrimitive.content,
    v["degraded"].jsonPrimitive.boolean,
)

private fun ByteArray.toLockEvent(v: JsonElement): LockEvent = LockEvent(
    toLockEventKind(v["kind"]),
    Instant.EPOCH + toDuration(v["at"].jsonPrimitive.double),
    if (v["lock"] is JsonNull) null else v["lock"].jsonPrimitive.content,
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
    if (v["duration"] is JsonNull) null else toDuration(v["duration"].jsonPrimitive.double),
    if (v["lost_reason"] is JsonNull) null else toLostReason(v["lost_reason"]),
    if (v["detail"] is JsonNull) null else v["detail"].jsonPrimitive.content,
    v["dropped"].jsonPrimitive.long,
)

private fun ByteArray.toLockEventKind(v: JsonElement): LockEventKind = LockEventKind.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toLockInfo(v: JsonElement): LockInfo = LockInfo(
    v["name"].jsonPrimitive.content,
    v["holders"].jsonArray.map { toHolderInfo(it) },
    v["holder_count"].jsonPrimitive.long,
    v["waiters"].jsonArray.map { toWaiterInfo(it) },
    v["waiter_count"].jsonPrimitive.long,
)

private fun ByteArray.toLockMode(v: JsonElement): LockMode = LockMode.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toLockStats(v: JsonElement): LockStats = LockStats(
    v["name"].jsonPrimitive.content,
    v["calls"].jsonPrimitive.long,
    v["acquires"].jsonPrimitive.long,
    v["busy"].jsonPrimitive.long,
    v["timeouts"].jsonPrimitive.long,
    v["deadlocks"].jsonPrimitive.long,
    v["failures"].jsonPrimitive.long,
    v["losses"].jsonPrimitive.long,
    v["held"].jsonPrimitive.long,
    v["waiting"].jsonPrimitive.long,
    toDistribution(v["acquire_time"]),
    toDistribution(v["wait_time"]),
    toDistribution(v["hold_time"]),
)

private fun ByteArray.toLockUsage(v: JsonElement): LockUsage = LockUsage(
    v["name"].jsonPrimitive.content,
    v["held"].jsonPrimitive.long,
    v["waiting"].jsonPrimitive.long,
    v["idle"].jsonPrimitive.long,
    if (v["last_used"] is JsonNull) null else Instant.EPOCH + toDuration(v["last_used"].jsonPrimitive.double),
)

private fun ByteArray.toLogEvent(v: JsonElement): LogEvent = LogEvent(
    toLogLevel(v["level"]),
    v["message"].jsonPrimitive.content,
)

private fun ByteArray.toLogLevel(v: JsonElement): LogLevel = LogLevel.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toLostReason(v: JsonElement): LostReason = LostReason.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toMetricFamily(v: JsonElement): MetricFamily = MetricFamily(
    v["name"].jsonPrimitive.content,
    v["help"].jsonPrimitive.content,
    toMetricKind(v["kind"]),
    v["bounds"].jsonArray.map { it.jsonPrimitive.double },
    v["series"].jsonArray.map { toMetricSeries(it) },
)

private fun ByteArray.toMetricKind(v: JsonElement): MetricKind = MetricKind.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toMetricSeries(v: JsonElement): MetricSeries = MetricSeries(
    v["label_names"].jsonArray.map { it.jsonPrimitive.content },
    v["label_values"].jsonArray.map { it.jsonPrimitive.content },
    v["value"].jsonPrimitive.double,
    v["buckets"].jsonArray.map { it.jsonPrimitive.long },
)

private fun ByteArray.toRateDecision(v: JsonElement): RateDecision = RateDecision(
    v["allowed"].jsonPrimitive.boolean,
    v["remaining"].jsonPrimitive.long,
    toDuration(v["retry_after"].jsonPrimitive.double),
)

private fun ByteArray.toReleaseRequest(v: JsonElement): ReleaseRequest = ReleaseRequest(
    toClientInfo(v["requester"]),
    v["reason"].jsonPrimitive.content,
    toDuration(v["grace_period"].jsonPrimitive.double),
)

private fun ByteArray.toReleaseStatus(v: JsonElement): ReleaseStatus = ReleaseStatus.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toRequestReleaseResult(v: JsonElement): RequestReleaseResult = RequestReleaseResult(
    toRequestReleaseStatus(v["status"]),
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
    if (v["holder"] is JsonNull) null else toClientInfo(v["holder"]),
    v["others"].jsonArray.map { it.jsonPrimitive.long },
)

private fun ByteArray.toRequestReleaseStatus(v: JsonElement): RequestReleaseStatus = RequestReleaseStatus.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toSagaContext(v: JsonElement): SagaContext = SagaContext(
    v["saga_id"].jsonPrimitive.content,
    v["step"].jsonPrimitive.content,
    v["is_compensation"].jsonPrimitive.boolean,
    v["attempt"].jsonPrimitive.long.toInt(),
    v["idempotency_key"].jsonPrimitive.content,
    v["action_key"].jsonPrimitive.content,
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
    copyOfRange(v["input"].jsonArray),
    v["results"].jsonArray.map { toSagaStepResult(it) },
    v["locks"].jsonArray.map { toSagaLock(it) },
)

private fun ByteArray.toSagaLock(v: JsonElement): SagaLock = SagaLock(
    v["name"].jsonPrimitive.content,
    if (v["fencing_token"] is JsonNull) null else v["fencing_token"].jsonPrimitive.long,
)

private fun ByteArray.toSagaState(v: JsonElement): SagaState = SagaState.valueOf(v.jsonPrimitive.content.uppercase())

private fun ByteArray.toSagaStatus(v: JsonElement): SagaStatus = SagaStatus(
    v["id"].jsonPrimitive.content,
    toSagaState(v["state"]),
    if (v["step"] is JsonNull) null else v["step"].jsonPrimitive.content,
    v["attempts"].jsonPrimitive.long.toInt(),
    copyOfRange(v["input"].jsonArray),
    v["results"].jsonArray.map { toSagaStepResult(it) },
    if (v["failed_step"] is JsonNull) null else v["failed_step"].jsonPrimitive.content,
    if (v["cause"] is JsonNull) null else v["cause"].jsonPrimitive.content,
    if (v["last_error"] is JsonNull) null else v["last_error"].jsonPrimitive.content,
)

private fun ByteArray.toSagaStepResult(v: JsonElement): SagaStepResult = SagaStepResult(
    v["step"].jsonPrimitive.content,
    copyOfRange(v["value"].jsonArray),
)

private fun ByteArray.toServiceInstance(v: JsonElement): ServiceInstance = ServiceInstance(
    v["id"].jsonPrimitive.content,
    v["metadata"].jsonArray.map { toServiceMetadataEntry(it) },
    v["fencing_token"].jsonPrimitive.long,
    toClientInfo(v["client"]),
)

private fun ByteArray.toServiceMetadataEntry(v: JsonElement): ServiceMetadataEntry = ServiceMetadataEntry(
    v["key"].jsonPrimitive.content,
    v["value"].jsonPrimitive.content,
)

private fun ByteArray.toStats(v: JsonElement): Stats = Stats(
    toLockStats(v["total"]),
    v["locks"].jsonArray.map { toLockStats(it) },
)

private fun ByteArray.toStoreHealth(v: JsonElement): StoreHealth = StoreHealth(
    v["store"].jsonPrimitive.content,
    v["url"].jsonPrimitive.content,
    if (v["round_trip"] is JsonNull) null else toDuration(v["round_trip"].jsonPrimitive.double),
    if (v["error"] is JsonNull) null else fromFailure(v["error"]),
    v["held"].jsonPrimitive.long,
    v["waiting"].jsonPrimitive.long,
)

private fun ByteArray.toStoreLockInfo(v: JsonElement): StoreLockInfo = StoreLockInfo(
    v["store"].jsonPrimitive.content,
    toLockInfo(v["lock"]),
)

private fun ByteArray.toTableSql(v: JsonElement): TableSql = TableSql(
    v["create"].jsonPrimitive.content,
    v["validate"].jsonArray.map { it.jsonPrimitive.content },
    v["remove"].jsonPrimitive.content,
)

private fun ByteArray.toTtlEstimate(v: JsonElement): TtlEstimate = TtlEstimate(
    toDuration(v["ttl"].jsonPrimitive.double),
    toDuration(v["wait"].jsonPrimitive.double),
    v["samples"].jsonPrimitive.long.toInt(),
    toDuration(v["hold_p95"].jsonPrimitive.double),
    toDuration(v["wait_p95"].jsonPrimitive.double),
    v["contention"].jsonPrimitive.double,
    v["summary"].jsonPrimitive.content,
)

private fun ByteArray.toWaiterInfo(v: JsonElement): WaiterInfo = WaiterInfo(
    toLockMode(v["mode"]),
    if (v["permits"] is JsonNull) null else v["permits"].jsonPrimitive.long.toInt(),
    toClientInfo(v["client"]),
)
