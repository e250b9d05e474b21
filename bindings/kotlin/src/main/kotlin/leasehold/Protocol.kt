// Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
package leasehold

import java.time.Duration
import java.time.Instant
import leasehold.internal.Payload

internal class Spec(val name: String, val json: String)

internal class Acquisition(val name: String, val json: String, val bytes: ByteArray? = null)

internal class Request<T>(
    val name: String,
    val json: String,
    val bytes: ByteArray? = null,
    private val convert: ByteArray.(Any?) -> T,
) {
    fun decode(response: Payload): T = response.bytes.convert(parseJson(response.json))
}

internal class Topic<T>(val name: String, val json: String, private val convert: ByteArray.(Any?) -> T) {
    fun decode(event: Payload): T = event.bytes.convert(parseJson(event.json))
}

private fun rangeOf(bytes: ByteArray): List<Int> = listOf(0, bytes.size)

private fun ByteArray.copyOfRange(range: List<*>): ByteArray =
    copyOfRange((range[0] as Number).toInt(), (range[1] as Number).toInt())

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
    fun toJson(): Map<String, Any> = jsonObjectOf("language" to language, "audit_events" to auditEvents, "audit_file" to auditFile, "deadlock_search_depth" to deadlockSearchDepth, "metrics" to metrics?.let { it.toJson() }, "retry" to retry?.let { it.toJson() })
}

/** The form of a configuration. */
internal enum class ConfigFormat {
    TOML, FILE, JSON;

    fun toJson(): String = name.lowercase()
}

/** A label for every series. */
internal data class LabelSpec(
    val name: String,
    val value: String,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("name" to name, "value" to value)
}

/** A lock within a message. */
internal data class LockSpec(
    val name: String,
    val options: OptionsSpec,
    /** The owner's id, in hexadecimal. */
    val owner: String? = null,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("name" to name, "options" to options.toJson(), "owner" to owner)
}

/** The type of a managed lock. */
internal enum class LockType {
    EXCLUSIVE, RWLOCK, SEMAPHORE;

    fun toJson(): String = name.lowercase()
}

/** The options of metrics. A field that is absent has its default. */
internal data class MetricsSpec(
    val enabled: Boolean? = null,
    val groups: List<String>? = null,
    val labels: List<LabelSpec>? = null,
    val reportInterval: String? = null,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("enabled" to enabled, "groups" to groups, "labels" to labels?.let { it.map { it.toJson() } }, "report_interval" to reportInterval)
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
    fun toJson(): Map<String, Any> = jsonObjectOf("capacity" to capacity, "deadlock_priority" to deadlockPriority, "fair" to fair, "max_hold" to maxHold, "max_queue" to maxQueue, "min_hold" to minHold, "note" to note, "on_unavailable" to onUnavailable, "permits" to permits, "priority" to priority, "renew" to renew, "shared" to shared, "ttl" to ttl, "wait" to wait)
}

/** The lock and the options of a release request. */
internal data class ReleaseRequestSpec(
    val name: String,
    val reason: String,
    val gracePeriod: String,
    val fencingToken: Long? = null,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("name" to name, "reason" to reason, "grace_period" to gracePeriod, "fencing_token" to fencingToken)
}

/** A retry policy. A field that is absent has its default. */
internal data class RetrySpec(
    val breakerThreshold: Int? = null,
    val initialDelay: String? = null,
    val maxDelay: String? = null,
    val probeInterval: String? = null,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("breaker_threshold" to breakerThreshold, "initial_delay" to initialDelay, "max_delay" to maxDelay, "probe_interval" to probeInterval)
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
    fun toJson(): Map<String, Any> = jsonObjectOf("initial_delay" to initialDelay, "max_attempts" to maxAttempts, "max_delay" to maxDelay)
}

/** The locks that one step requires. */
internal data class SagaStepLocks(
    val step: String,
    val names: List<String>,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("step" to step, "names" to names)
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
    fun toJson(): Map<String, Any> = jsonObjectOf("name" to name, "has_compensation" to hasCompensation, "compensation_retry" to compensationRetry?.let { it.toJson() }, "lock_wait" to lockWait, "release_early" to releaseEarly, "retry" to retry?.let { it.toJson() }, "timeout" to timeout)
}

/** One entry of the metadata to publish. Of entries with the same key, the last one counts. */
internal data class ServiceMetadataInput(
    val key: String,
    val value: String,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("key" to key, "value" to value)
}

/** An error of the user's code. */
internal data class Thrown(
    /** The name of its class or type. */
    val typeName: String,
    val message: String,
) {
    fun toJson(): Map<String, Any> = jsonObjectOf("type_name" to typeName, "message" to message)
}

/** Encodes the messages to the native library. */
internal object Protocol {
    /** Creates an empty history. */
    fun openAdaptiveTtl(): Spec =
        Spec("OpenAdaptiveTtl", writeJson(jsonObjectOf()))

    /** Returns a history's estimate. */
    fun estimate(): Request<TtlEstimate> =
        Request("Estimate", writeJson(jsonObjectOf())) { v -> toTtlEstimate(v) }

    /** Adds a hold time, a wait time, or both, to a history. */
    fun recordSample(hold: String? = null, wait: String? = null): Request<Unit> =
        Request("RecordSample", writeJson(jsonObjectOf("hold" to hold, "wait" to wait))) {}

    /**
     * Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
     * with a client or a managed lock.
     */
    fun acquireAdaptive(lock: LockSpec): Acquisition =
        Acquisition("AcquireAdaptive", writeJson(jsonObjectOf("lock" to lock.toJson())))

    /**
     * The audit events of a client or manager that was opened with `audit_events`. It never ends. While
     * events are buffered, `ready` finishes immediately.
     */
    fun auditEvents(): Topic<AuditEvent> =
        Topic("AuditEvents", writeJson(jsonObjectOf())) { v -> toAuditEvent(v) }

    /** Opens a cache on a client. Keep the handle, because it owns the local tier. */
    fun cacheOpen(name: String, ttl: String, absentTtl: String? = null, failOpen: Boolean? = null, leaseTtl: String? = null, loadTimeout: String? = null, localCapacity: Int? = null, localTtl: String? = null, staleWhileRevalidate: String? = null, wait: String? = null): Spec =
        Spec("CacheOpen", writeJson(jsonObjectOf("name" to name, "ttl" to ttl, "absent_ttl" to absentTtl, "fail_open" to failOpen, "lease_ttl" to leaseTtl, "load_timeout" to loadTimeout, "local_capacity" to localCapacity, "local_ttl" to localTtl, "stale_while_revalidate" to staleWhileRevalidate, "wait" to wait)))

    /** Opens a cache's handle for memoizing one function. It never gets another function's values. */
    fun cacheForFunction(name: String, source: String): Spec =
        Spec("CacheForFunction", writeJson(jsonObjectOf("name" to name, "source" to source)))

    /** Returns a key's entry, or nothing on a miss. It does not wait for a loader. */
    fun cacheGet(key: String): Request<CacheEntry?> =
        Request("CacheGet", writeJson(jsonObjectOf("key" to key))) { v -> if (v == null) null else toCacheEntry(v) }

    /** Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it. */
    fun cacheSet(key: String, value: ByteArray? = null): Request<Unit> =
        Request("CacheSet", writeJson(jsonObjectOf("key" to key, "value" to value?.let { rangeOf(it) })), value) {}

    /** Removes a key's value. The result of a load in progress is not cached. */
    fun cacheInvalidate(key: String): Request<Unit> =
        Request("CacheInvalidate", writeJson(jsonObjectOf("key" to key))) {}

    /** Opens one call's miss on a cache. */
    fun cacheOpenMiss(key: String): Spec =
        Spec("CacheOpenMiss", writeJson(jsonObjectOf("key" to key)))

    /**
     * Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
     * value, which `CacheLoaded` then returns.
     */
    fun cacheBeginLoad(error: Thrown? = null, undecodable: ByteArray? = null): Acquisition =
        Acquisition("CacheBeginLoad", writeJson(jsonObjectOf("error" to error?.let { it.toJson() }, "undecodable" to undecodable?.let { rangeOf(it) })), undecodable)

    /** Returns the value of a miss for which `CacheBeginLoad` has returned no lease. */
    fun cacheLoaded(): Request<CacheEntry> =
        Request("CacheLoaded", writeJson(jsonObjectOf())) { v -> toCacheEntry(v) }

    /**
     * Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
     * report store errors, and contacts the store at most once per second for each key.
     */
    fun cacheBeginRefresh(key: String): Acquisition =
        Acquisition("CacheBeginRefresh", writeJson(jsonObjectOf("key" to key)))

    /**
     * Waits for the right to update a key's source, and removes the cached value. It always returns a
     * lease. Release the lease even if it was lost, because that invalidates the key if necessary.
     */
    fun cacheBeginWrite(key: String): Acquisition =
        Acquisition("CacheBeginWrite", writeJson(jsonObjectOf("key" to key)))

    /**
     * Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
     * needs no closing.
     */
    fun openBatcher(flushInterval: String? = null, size: Int? = null): Spec =
        Spec("OpenBatcher", writeJson(jsonObjectOf("flush_interval" to flushInterval, "size" to size)))

    /** Creates a client. */
    fun connect(url: String, client: ClientSpec): Spec =
        Spec("Connect", writeJson(jsonObjectOf("url" to url, "client" to client.toJson())))

    /** Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file. */
    fun defaultUrl(ignoreEnvironment: Boolean): Request<String> =
        Request("DefaultUrl", writeJson(jsonObjectOf("ignore_environment" to ignoreEnvironment))) { v -> v as String }

    /** Returns a client's URL without credentials. A client of a test store has none. */
    fun clientUrl(): Request<String?> =
        Request("ClientUrl", writeJson(jsonObjectOf())) { v -> if (v == null) null else v as String }

    /** Returns the id of a new owner, as 32 hexadecimal digits. */
    fun newOwner(): Request<String> =
        Request("NewOwner", writeJson(jsonObjectOf())) { v -> v as String }

    /** Checks that a client's store responds. */
    fun ping(): Request<Unit> =
        Request("Ping", writeJson(jsonObjectOf())) {}

    /**
     * Closes a client or a manager, and returns whether its leases were released in time. It does not
     * wait for the leases of the handle, which are the caller's own.
     */
    fun close(timeout: String): Request<Boolean> =
        Request("Close", writeJson(jsonObjectOf("timeout" to timeout))) { v -> v as Boolean }

    /** Returns a client's deadlock counters. */
    fun getDeadlockStats(): Request<DeadlockStats> =
        Request("GetDeadlockStats", writeJson(jsonObjectOf())) { v -> toDeadlockStats(v) }

    /** Returns every error code, for the test that each has an exception. */
    fun errorCodes(): Request<List<String>> =
        Request("ErrorCodes", writeJson(jsonObjectOf())) { v -> (v as List<*>).map { it as String } }

    /** Opens a latch on a client. Keep the handle to count down more than once. */
    fun openLatch(name: String, count: Long, retention: String? = null): Spec =
        Spec("OpenLatch", writeJson(jsonObjectOf("name" to name, "count" to count, "retention" to retention)))

    /** Counts a latch down, and returns the remaining count. */
    fun countDown(count: Long): Request<Long> =
        Request("CountDown", writeJson(jsonObjectOf("count" to count))) { v -> (v as Number).toLong() }

    /** Returns a latch's remaining count. */
    fun latchCount(): Request<Long> =
        Request("LatchCount", writeJson(jsonObjectOf())) { v -> (v as Number).toLong() }

    /** Waits until a latch is open. */
    fun awaitLatch(wait: String? = null): Request<Unit> =
        Request("AwaitLatch", writeJson(jsonObjectOf("wait" to wait))) {}

    /** Creates a channel. The client that is opened from it gets its credentials through the channel. */
    fun openCredentialsChannel(): Spec =
        Spec("OpenCredentialsChannel", writeJson(jsonObjectOf()))

    /** The requests of a channel, until its client is closed or dropped. */
    fun credentialsRequests(): Topic<CredentialsRequest> =
        Topic("CredentialsRequests", writeJson(jsonObjectOf())) { v -> toCredentialsRequest(v) }

    /** Responds to a request with the provider's result. */
    fun provideCredentials(id: Long, password: String, username: String? = null): Request<Unit> =
        Request("ProvideCredentials", writeJson(jsonObjectOf("id" to id, "password" to password, "username" to username))) {}

    /** Responds to a request with the type of the provider's exception, whose message may contain a secret. */
    fun failCredentials(id: Long, errorType: String): Request<Unit> =
        Request("FailCredentials", writeJson(jsonObjectOf("id" to id, "error_type" to errorType))) {}

    /** Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note. */
    fun enterBarrier(lock: LockSpec, parties: Int): Acquisition =
        Acquisition("EnterBarrier", writeJson(jsonObjectOf("lock" to lock.toJson(), "parties" to parties)))

    /** Leaves a barrier, and waits until all members have. If it is cancelled, release the lease. */
    fun leaveBarrier(wait: String? = null): Request<Unit> =
        Request("LeaveBarrier", writeJson(jsonObjectOf("wait" to wait))) {}

    /** Becomes the leader of the election with the lock's name. */
    fun campaign(lock: LockSpec, value: ByteArray, tryOnly: Boolean? = null): Acquisition =
        Acquisition("Campaign", writeJson(jsonObjectOf("lock" to lock.toJson(), "value" to rangeOf(value), "try_only" to tryOnly)), value)

    /** Publishes a new value under a leadership lease. */
    fun proclaim(value: ByteArray): Request<Unit> =
        Request("Proclaim", writeJson(jsonObjectOf("value" to rangeOf(value))), value) {}

    /** Returns an election's leader, if it has one. */
    fun getLeader(name: String): Request<Leader?> =
        Request("GetLeader", writeJson(jsonObjectOf("name" to name))) { v -> if (v == null) null else toLeader(v) }

    /** An election's current leader, and then each change. It never ends. */
    fun leaderChanges(name: String): Topic<Leader?> =
        Topic("LeaderChanges", writeJson(jsonObjectOf("name" to name))) { v -> if (v == null) null else toLeader(v) }

    /** The events of a client or a manager from now on, until it is closed. */
    fun lockEvents(): Topic<LockEvent> =
        Topic("LockEvents", writeJson(jsonObjectOf())) { v -> toLockEvent(v) }

    /** Returns the statements for a table. */
    fun fencingTableSql(vendor: String, name: String, paramStyle: String): Request<TableSql> =
        Request("FencingTableSql", writeJson(jsonObjectOf("vendor" to vendor, "name" to name, "param_style" to paramStyle))) { v -> toTableSql(v) }

    /** Returns the fragments for a column. `placeholder` stands for the token. */
    fun fencingColumnSql(vendor: String, name: String, placeholder: String): Request<ColumnSql> =
        Request("FencingColumnSql", writeJson(jsonObjectOf("vendor" to vendor, "name" to name, "placeholder" to placeholder))) { v -> toColumnSql(v) }

    /** Returns the value of the HTTP header. */
    fun formatHeader(lock: String, fencingToken: Long): Request<String> =
        Request("FormatHeader", writeJson(jsonObjectOf("lock" to lock, "fencing_token" to fencingToken))) { v -> v as String }

    /** Parses the value of the HTTP header. */
    fun parseHeader(value: String): Request<FencingHeader> =
        Request("ParseHeader", writeJson(jsonObjectOf("value" to value))) { v -> toFencingHeader(v) }

    /** Returns the condition of a single lease. */
    fun getEtcdCondition(): Request<EtcdCondition> =
        Request("GetEtcdCondition", writeJson(jsonObjectOf())) { v -> toEtcdCondition(v) }

    /** Returns the constants. */
    fun getFencingConstants(): Request<FencingConstants> =
        Request("GetFencingConstants", writeJson(jsonObjectOf())) { v -> toFencingConstants(v) }

    /** Creates an in-process record of the highest token of each resource. */
    fun openValidator(): Spec =
        Spec("OpenValidator", writeJson(jsonObjectOf()))

    /** Fails if a validator has seen a higher token for the resource. */
    fun validateToken(resource: String, fencingToken: Long): Request<Unit> =
        Request("ValidateToken", writeJson(jsonObjectOf("resource" to resource, "fencing_token" to fencingToken))) {}

    /** Removes a resource from a validator. */
    fun removeResource(resource: String): Request<Unit> =
        Request("RemoveResource", writeJson(jsonObjectOf("resource" to resource))) {}

    /** Returns a snapshot of a lock, through a client or a manager. */
    fun inspect(name: String): Request<LockInfo> =
        Request("Inspect", writeJson(jsonObjectOf("name" to name))) { v -> toLockInfo(v) }

    /** Returns a page of a client's locks that are held or waited for. */
    fun listLocks(prefix: String, limit: Int, after: String? = null): Request<List<LockInfo>> =
        Request("ListLocks", writeJson(jsonObjectOf("prefix" to prefix, "limit" to limit, "after" to after))) { v -> (v as List<*>).map { toLockInfo(it) } }

    /**
     * Ends leases without their holders' cooperation, through a client or a manager. Returns whether
     * there was one.
     */
    fun forceRelease(name: String, reason: String, foreign: Boolean, fencingToken: Long? = null): Request<Boolean> =
        Request("ForceRelease", writeJson(jsonObjectOf("name" to name, "reason" to reason, "foreign" to foreign, "fencing_token" to fencingToken))) { v -> v as Boolean }

    /** Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`. */
    fun openJob(name: String, cron: String? = null, every: String? = null, grace: String? = null, maxRunTime: String? = null, missed: String? = null, timezone: String? = null, ttl: String? = null): Spec =
        Spec("OpenJob", writeJson(jsonObjectOf("name" to name, "cron" to cron, "every" to every, "grace" to grace, "max_run_time" to maxRunTime, "missed" to missed, "timezone" to timezone, "ttl" to ttl)))

    /**
     * Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
     * once the job is stopped or the client is closed. An error is permanent.
     */
    fun jobNextTick(): Acquisition =
        Acquisition("JobNextTick", writeJson(jsonObjectOf()))

    /** Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress. */
    fun jobTryTick(): Acquisition =
        Acquisition("JobTryTick", writeJson(jsonObjectOf()))

    /** Returns the scheduled time of a tick, through its lease. It does not contact the store. */
    fun jobDescribeTick(): Request<Instant> =
        Request("JobDescribeTick", writeJson(jsonObjectOf())) { v -> Instant.EPOCH + toDuration((v as Number).toDouble()) }

    /** Ends a job's schedule, and lets a run in progress finish. It does not contact the store. */
    fun jobStop(): Request<Unit> =
        Request("JobStop", writeJson(jsonObjectOf())) {}

    /** Like `JobStop`, but a run in progress is told that its lease is lost. */
    fun jobCancel(): Request<Unit> =
        Request("JobCancel", writeJson(jsonObjectOf())) {}

    /** Returns the most recent run of a job, if it has run, through a client or a job. */
    fun jobLastRun(name: String): Request<JobRun?> =
        Request("JobLastRun", writeJson(jsonObjectOf("name" to name))) { v -> if (v == null) null else toJobRun(v) }

    /** Describes a single lease. */
    fun describeLease(): Request<LeaseDetails> =
        Request("DescribeLease", writeJson(jsonObjectOf())) { v -> toLeaseDetails(v) }

    /** Fails unless the leases are held and have at least `min_remaining` left. */
    fun check(minRemaining: String): Request<Unit> =
        Request("Check", writeJson(jsonObjectOf("min_remaining" to minRemaining))) {}

    /** Returns the error that reports the loss of a lease, if one was lost. */
    fun lostError(): Request<LockException?> =
        Request("LostError", writeJson(jsonObjectOf())) { v -> if (v == null) null else fromFailure(v) }

    /** Renews the leases now for `ttl`, which later renewals also use. */
    fun extend(ttl: String): Request<Unit> =
        Request("Extend", writeJson(jsonObjectOf("ttl" to ttl))) {}

    /** Restarts the `max_hold` timer. */
    fun touch(): Request<Unit> =
        Request("Touch", writeJson(jsonObjectOf())) {}

    /** Makes a release free the locks immediately, despite `min_hold`. */
    fun cancelMinHold(): Request<Unit> =
        Request("CancelMinHold", writeJson(jsonObjectOf())) {}

    /** Turns a write lease into a read lease. */
    fun downgrade(): Request<Unit> =
        Request("Downgrade", writeJson(jsonObjectOf())) {}

    /** Turns the only read lease into a write lease, with a new fencing token. */
    fun upgrade(): Request<Unit> =
        Request("Upgrade", writeJson(jsonObjectOf())) {}

    /**
     * Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
     * it has finished releases the lock.
     */
    fun detach(): Request<String> =
        Request("Detach", writeJson(jsonObjectOf())) { v -> v as String }

    /** Parses options for any number of acquires. The handle refers to no client, so all can share it. */
    fun parseOptions(options: OptionsSpec): Spec =
        Spec("ParseOptions", writeJson(jsonObjectOf("options" to options.toJson())))

    /** Takes over a detached lease, through a client. */
    fun resume(ticket: String): Acquisition =
        Acquisition("Resume", writeJson(jsonObjectOf("ticket" to ticket)))

    /** Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version. */
    fun resize(name: String, newCapacity: Int, capacity: Int? = null): Request<Long> =
        Request("Resize", writeJson(jsonObjectOf("name" to name, "new_capacity" to newCapacity, "capacity" to capacity))) { v -> (v as Number).toLong() }

    /** The log events of this process from now on. It never ends. A forked child must subscribe again. */
    fun logs(): Topic<LogEvent> =
        Topic("Logs", writeJson(jsonObjectOf())) { v -> toLogEvent(v) }

    /** Passes all losses so far to the subscriptions, for a process that exits. It blocks for at most a second. */
    fun flushLogs(): Request<Unit> =
        Request("FlushLogs", writeJson(jsonObjectOf())) {}

    /** Creates a manager. */
    fun openManager(format: ConfigFormat, config: String, client: ClientSpec): Spec =
        Spec("OpenManager", writeJson(jsonObjectOf("format" to format.toJson(), "config" to config, "client" to client.toJson())))

    /** Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`. */
    fun openManagedLock(name: String, lockType: LockType): Spec =
        Spec("OpenManagedLock", writeJson(jsonObjectOf("name" to name, "lock_type" to lockType.toJson())))

    /** Returns the configured capacity of a managed semaphore. */
    fun managedCapacity(): Request<Int> =
        Request("ManagedCapacity", writeJson(jsonObjectOf())) { v -> (v as Number).toInt() }

    /** Returns one holder of a manager's lock, if it is held. */
    fun getHolder(name: String): Request<HolderInfo?> =
        Request("GetHolder", writeJson(jsonObjectOf("name" to name))) { v -> if (v == null) null else toHolderInfo(v) }

    /** Returns a page of the locks in all of a manager's stores. */
    fun listManagedLocks(prefix: String, limit: Int, after: String? = null): Request<List<StoreLockInfo>> =
        Request("ListManagedLocks", writeJson(jsonObjectOf("prefix" to prefix, "limit" to limit, "after" to after))) { v -> (v as List<*>).map { toStoreLockInfo(it) } }

    /** Checks all of a manager's stores concurrently. */
    fun checkHealth(): Request<List<StoreHealth>> =
        Request("CheckHealth", writeJson(jsonObjectOf())) { v -> (v as List<*>).map { toStoreHealth(it) } }

    /** Returns the use of one lock, if this process uses it. */
    fun getUsage(name: String): Request<LockUsage?> =
        Request("GetUsage", writeJson(jsonObjectOf("name" to name))) { v -> if (v == null) null else toLockUsage(v) }

    /** Returns the use of every lock that this process uses, by name. */
    fun listUsage(): Request<List<LockUsage>> =
        Request("ListUsage", writeJson(jsonObjectOf())) { v -> (v as List<*>).map { toLockUsage(it) } }

    /** Returns the metrics in the Prometheus text format. */
    fun metricsText(): Request<String> =
        Request("MetricsText", writeJson(jsonObjectOf())) { v -> v as String }

    /** Returns the metrics, for a language's own metrics library. */
    fun collectMetrics(): Request<List<MetricFamily>> =
        Request("CollectMetrics", writeJson(jsonObjectOf())) { v -> (v as List<*>).map { toMetricFamily(it) } }

    /** Returns the statistics. */
    fun getStats(): Request<Stats> =
        Request("GetStats", writeJson(jsonObjectOf())) { v -> toStats(v) }

    /** Acquires all locks or none. The default `wait` is the shortest of their own. */
    fun acquireAll(locks: List<LockSpec>, tryOnly: Boolean? = null, wait: String? = null): Acquisition =
        Acquisition("AcquireAll", writeJson(jsonObjectOf("locks" to locks.map { it.toJson() }, "try_only" to tryOnly, "wait" to wait)))

    /** Tries each lock independently. The lease has a part for each lock that was acquired. */
    fun tryAcquireEach(locks: List<LockSpec>): Acquisition =
        Acquisition("TryAcquireEach", writeJson(jsonObjectOf("locks" to locks.map { it.toJson() })))

    /** Returns one result per requested lock, for the lease of `TryAcquireEach`. */
    fun eachResults(): Request<List<EachResult>> =
        Request("EachResults", writeJson(jsonObjectOf())) { v -> (v as List<*>).map { toEachResult(it) } }

    /** Reports that the function returned, even if its lease was lost or its caller cancelled meanwhile. */
    fun reportValue(value: ByteArray? = null): Request<Unit> =
        Request("ReportValue", writeJson(jsonObjectOf("value" to value?.let { rangeOf(it) })), value) {}

    /** Reports that the function failed. */
    fun reportError(error: Thrown, permanent: Boolean): Request<Unit> =
        Request("ReportError", writeJson(jsonObjectOf("error" to error.toJson(), "permanent" to permanent))) {}

    /** Reports that the function returned a value that cannot be encoded. */
    fun reportUnencodable(error: Thrown): Request<Unit> =
        Request("ReportUnencodable", writeJson(jsonObjectOf("error" to error.toJson()))) {}

    /** Reports that a stored value that the function needs cannot be decoded. */
    fun reportUndecodable(error: Thrown): Request<Unit> =
        Request("ReportUndecodable", writeJson(jsonObjectOf("error" to error.toJson()))) {}

    /** Reports that the function ended early, because its caller was cancelled or its lease was lost. */
    fun reportCancelled(): Request<Unit> =
        Request("ReportCancelled", writeJson(jsonObjectOf())) {}

    /** Opens a rate limiter on a client. It admits `limit` permits per `window`. */
    fun openRateLimiter(name: String, limit: Long, window: String, algorithm: String? = null, burst: Long? = null, failOpen: Boolean? = null): Spec =
        Spec("OpenRateLimiter", writeJson(jsonObjectOf("name" to name, "limit" to limit, "window" to window, "algorithm" to algorithm, "burst" to burst, "fail_open" to failOpen)))

    /** Takes `weight` permits if they are all available, without waiting for them. */
    fun rateLimiterTryAcquire(weight: Long): Request<RateDecision> =
        Request("RateLimiterTryAcquire", writeJson(jsonObjectOf("weight" to weight))) { v -> toRateDecision(v) }

    /**
     * Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
     * available within `wait`. Without `wait`, it waits forever.
     */
    fun rateLimiterAcquire(weight: Long, wait: String? = null): Request<RateDecision> =
        Request("RateLimiterAcquire", writeJson(jsonObjectOf("weight" to weight, "wait" to wait))) { v -> toRateDecision(v) }

    /** Returns whether `weight` permits are available, without taking any. */
    fun rateLimiterPeek(weight: Long): Request<RateDecision> =
        Request("RateLimiterPeek", writeJson(jsonObjectOf("weight" to weight))) { v -> toRateDecision(v) }

    /** Frees all permits of a rate limiter. */
    fun rateLimiterReset(): Request<Unit> =
        Request("RateLimiterReset", writeJson(jsonObjectOf())) {}

    /** Registers an instance of a service, and always returns a lease. Releasing it deregisters. */
    fun serviceRegister(name: String, metadata: List<ServiceMetadataInput>, id: String? = null, ttl: String? = null, wait: String? = null): Acquisition =
        Acquisition("ServiceRegister", writeJson(jsonObjectOf("name" to name, "metadata" to metadata.map { it.toJson() }, "id" to id, "ttl" to ttl, "wait" to wait)))

    /** Returns the id of the instance that a lease registers, without contacting the store. */
    fun serviceInstanceId(): Request<String> =
        Request("ServiceInstanceId", writeJson(jsonObjectOf())) { v -> v as String }

    /** Replaces all metadata of the instance that a lease registers. */
    fun serviceSetMetadata(metadata: List<ServiceMetadataInput>): Request<Unit> =
        Request("ServiceSetMetadata", writeJson(jsonObjectOf("metadata" to metadata.map { it.toJson() }))) {}

    /** Returns a service's live instances, sorted by id. */
    fun serviceList(name: String): Request<List<ServiceInstance>> =
        Request("ServiceList", writeJson(jsonObjectOf("name" to name))) { v -> (v as List<*>).map { toServiceInstance(it) } }

    /**
     * A service's live instances, sorted by id, and then the whole list again after each change. It
     * never ends.
     */
    fun serviceChanges(name: String): Topic<List<ServiceInstance>> =
        Topic("ServiceChanges", writeJson(jsonObjectOf("name" to name))) { v -> (v as List<*>).map { toServiceInstance(it) } }

    /** Asks a lock's holders to release it and waits for them, through a client or a manager. */
    fun requestRelease(request: ReleaseRequestSpec): Request<RequestReleaseResult> =
        Request("RequestRelease", writeJson(jsonObjectOf("request" to request.toJson()))) { v -> toRequestReleaseResult(v) }

    /** Requests a release through a manager, and force-releases the leases that remain. */
    fun revoke(request: ReleaseRequestSpec): Request<RequestReleaseResult> =
        Request("Revoke", writeJson(jsonObjectOf("request" to request.toJson()))) { v -> toRequestReleaseResult(v) }

    /**
     * The release requests for a single lease, until it ends. Each request goes to one subscription, so
     * a lease's listeners should share one.
     */
    fun releaseRequests(): Topic<ReleaseRequest> =
        Topic("ReleaseRequests", writeJson(jsonObjectOf())) { v -> toReleaseRequest(v) }

    /** Opens the definition of a saga on a client. Inspecting sagas requires no steps. */
    fun openSaga(name: String, steps: List<SagaStepSpec>, retention: String? = null, ttl: String? = null): Spec =
        Spec("OpenSaga", writeJson(jsonObjectOf("name" to name, "steps" to steps.map { it.toJson() }, "retention" to retention, "ttl" to ttl)))

    /**
     * Starts a saga through its definition, and always returns the lease of its run. If the id exists,
     * it waits until no other process runs that saga, and continues it.
     */
    fun startSaga(id: String, locks: List<SagaStepLocks>, input: ByteArray? = null): Acquisition =
        Acquisition("StartSaga", writeJson(jsonObjectOf("id" to id, "locks" to locks.map { it.toJson() }, "input" to input?.let { rangeOf(it) })), input)

    /**
     * Takes over a saga through its definition. Returns the lease of its run, or no lease if another
     * process runs it.
     */
    fun resumeSaga(id: String): Acquisition =
        Acquisition("ResumeSaga", writeJson(jsonObjectOf("id" to id)))

    /** Continues a failed saga through its definition, and always returns the lease of its run. */
    fun retrySaga(id: String): Acquisition =
        Acquisition("RetrySaga", writeJson(jsonObjectOf("id" to id)))

    /** Returns the status of a saga of a definition, if it exists. */
    fun getSagaStatus(id: String): Request<SagaStatus?> =
        Request("GetSagaStatus", writeJson(jsonObjectOf("id" to id))) { v -> if (v == null) null else toSagaStatus(v) }

    /** Returns all sagas of a definition, sorted by id. */
    fun listSagas(): Request<List<SagaStatus>> =
        Request("ListSagas", writeJson(jsonObjectOf())) { v -> (v as List<*>).map { toSagaStatus(it) } }

    /** Opens one pass over the unfinished sagas of a definition. */
    fun openSagaRecovery(): Spec =
        Spec("OpenSagaRecovery", writeJson(jsonObjectOf()))

    /** Takes over the next saga of a recovery. Returns the lease of its run, or no lease after the last. */
    fun nextRecoveredSaga(): Acquisition =
        Acquisition("NextRecoveredSaga", writeJson(jsonObjectOf()))

    /**
     * Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
     * previous task's function must have ended, and its lease must have been released. The last parts of the lease are the context's `locks`.
     * 
     * The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
     * error: release it and request the next task, which fails if the run cannot continue.
     */
    fun nextSagaTask(): Acquisition =
        Acquisition("NextSagaTask", writeJson(jsonObjectOf()))

    /**
     * Returns the status of a run that has no more tasks, without contacting the store. It is absent only
     * if a recovery has skipped the saga.
     */
    fun getSagaOutcome(): Request<SagaStatus?> =
        Request("GetSagaOutcome", writeJson(jsonObjectOf())) { v -> if (v == null) null else toSagaStatus(v) }

    /** Describes a task, without contacting the store. */
    fun describeSagaTask(): Request<SagaContext> =
        Request("DescribeSagaTask", writeJson(jsonObjectOf())) { v -> toSagaContext(v) }

    /** Creates a tracer. */
    fun openTracer(): Spec =
        Spec("OpenTracer", writeJson(jsonObjectOf()))

    /** The spans of a tracer. It never ends. */
    fun spans(): Topic<FinishedSpan> =
        Topic("Spans", writeJson(jsonObjectOf())) { v -> toFinishedSpan(v) }

    /** Creates an empty test store. */
    fun openTestStore(): Spec =
        Spec("OpenTestStore", writeJson(jsonObjectOf()))

    /** Creates a client of a test store. */
    fun connectTestStore(client: ClientSpec): Spec =
        Spec("ConnectTestStore", writeJson(jsonObjectOf("client" to client.toJson())))

    /** Skips time in a test store. The renewals and expiries in between happen before it finishes. */
    fun advance(duration: String): Request<Unit> =
        Request("Advance", writeJson(jsonObjectOf("duration" to duration))) {}

    /** Ends all leases of a lock in a test store immediately, and returns whether there was one. */
    fun lose(name: String): Request<Boolean> =
        Request("Lose", writeJson(jsonObjectOf("name" to name))) { v -> v as Boolean }

    /** Starts or ends an outage of a test store. */
    fun setOutage(outage: Boolean): Request<Unit> =
        Request("SetOutage", writeJson(jsonObjectOf("outage" to outage))) {}
}

private fun ByteArray.toAuditAction(v: Any?): AuditAction = AuditAction.valueOf((v as String).uppercase())

private fun ByteArray.toAuditEvent(v: Any?): AuditEvent = AuditEvent(
    Instant.EPOCH + toDuration((v.field("at") as Number).toDouble()),
    toClientInfo(v.field("actor")),
    toAuditAction(v.field("action")),
    v.field("store") as String,
    v.field("lock") as String,
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
    v.field("reason") as String,
    if (v.field("holder") == null) null else toClientInfo(v.field("holder")),
    toAuditOutcome(v.field("outcome")),
    if (v.field("error") == null) null else v.field("error") as String,
)

private fun ByteArray.toAuditOutcome(v: Any?): AuditOutcome = AuditOutcome.valueOf((v as String).uppercase())

private fun ByteArray.toCacheEntry(v: Any?): CacheEntry = CacheEntry(
    if (v.field("value") == null) null else copyOfRange(v.field("value") as List<*>),
    v.field("stale") as Boolean,
)

private fun ByteArray.toClientInfo(v: Any?): ClientInfo = ClientInfo(
    v.field("host") as String,
    (v.field("pid") as Number).toInt(),
    v.field("language") as String,
    Instant.EPOCH + toDuration((v.field("since") as Number).toDouble()),
    v.field("note") as String,
)

private fun ByteArray.toColumnSql(v: Any?): ColumnSql = ColumnSql(
    v.field("definition_sql") as String,
    v.field("set_sql") as String,
    v.field("where_sql") as String,
)

private fun ByteArray.toCredentialsRequest(v: Any?): CredentialsRequest = CredentialsRequest(
    (v.field("id") as Number).toLong(),
)

private fun ByteArray.toDeadlockStats(v: Any?): DeadlockStats = DeadlockStats(
    (v.field("checks") as Number).toLong(),
    (v.field("cycles_found") as Number).toLong(),
    (v.field("victims") as Number).toLong(),
    (v.field("max_cycle_len") as Number).toLong(),
    (v.field("max_chain_len") as Number).toLong(),
    (v.field("max_blocked_waiters") as Number).toLong(),
    (v.field("truncated_checks") as Number).toLong(),
)

private fun ByteArray.toDistribution(v: Any?): Distribution = Distribution(
    (v.field("count") as Number).toLong(),
    toDuration((v.field("total") as Number).toDouble()),
    toDuration((v.field("p50") as Number).toDouble()),
    toDuration((v.field("p95") as Number).toDouble()),
    toDuration((v.field("p99") as Number).toDouble()),
    toDuration((v.field("max") as Number).toDouble()),
)

private fun ByteArray.toEachResult(v: Any?): EachResult = EachResult(
    if (v.field("part") == null) null else (v.field("part") as Number).toInt(),
    if (v.field("error") == null) null else fromFailure(v.field("error")),
)

private fun ByteArray.toEtcdCondition(v: Any?): EtcdCondition = EtcdCondition(
    v.field("key") as String,
    (v.field("create_revision") as Number).toLong(),
)

private fun ByteArray.toFencingConstants(v: Any?): FencingConstants = FencingConstants(
    v.field("http_header") as String,
    (v.field("http_stale_status") as Number).toInt(),
    v.field("redis_script") as String,
    v.field("redis_stale_error") as String,
)

private fun ByteArray.toFencingHeader(v: Any?): FencingHeader = FencingHeader(
    v.field("lock") as String,
    (v.field("fencing_token") as Number).toLong(),
)

private fun ByteArray.toFinishedSpan(v: Any?): FinishedSpan = FinishedSpan(
    v.field("name") as String,
    v.field("parent") as String,
    if (v.field("blocker") == null) null else v.field("blocker") as String,
    (v.field("start_us") as Number).toLong(),
    (v.field("end_us") as Number).toLong(),
    v.field("lock") as String,
    v.field("outcome") as String,
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
    if (v.field("error") == null) null else v.field("error") as String,
)

private fun ByteArray.toHolderInfo(v: Any?): HolderInfo = HolderInfo(
    toLockMode(v.field("mode")),
    if (v.field("permits") == null) null else (v.field("permits") as Number).toInt(),
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
    toDuration((v.field("remaining_ttl") as Number).toDouble()),
    toDuration((v.field("store_ttl") as Number).toDouble()),
    toClientInfo(v.field("client")),
)

private fun ByteArray.toJobRun(v: Any?): JobRun = JobRun(
    Instant.EPOCH + toDuration((v.field("scheduled_at") as Number).toDouble()),
    Instant.EPOCH + toDuration((v.field("started_at") as Number).toDouble()),
    if (v.field("finished_at") == null) null else Instant.EPOCH + toDuration((v.field("finished_at") as Number).toDouble()),
    toJobStatus(v.field("status")),
    if (v.field("error") == null) null else v.field("error") as String,
    (v.field("fencing_token") as Number).toLong(),
    toClientInfo(v.field("client")),
)

private fun ByteArray.toJobStatus(v: Any?): JobStatus = JobStatus.valueOf((v as String).uppercase())

private fun ByteArray.toLeader(v: Any?): Leader = Leader(
    (v.field("fencing_token") as Number).toLong(),
    copyOfRange(v.field("value") as List<*>),
    toClientInfo(v.field("client")),
)

private fun ByteArray.toLeaseDetails(v: Any?): LeaseDetails = LeaseDetails(
    toLockMode(v.field("mode")),
    if (v.field("epoch") == null) null else (v.field("epoch") as Number).toLong(),
    if (v.field("owner") == null) null else v.field("owner") as String,
    v.field("degraded") as Boolean,
)

private fun ByteArray.toLockEvent(v: Any?): LockEvent = LockEvent(
    toLockEventKind(v.field("kind")),
    Instant.EPOCH + toDuration((v.field("at") as Number).toDouble()),
    if (v.field("lock") == null) null else v.field("lock") as String,
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
    if (v.field("duration") == null) null else toDuration((v.field("duration") as Number).toDouble()),
    if (v.field("lost_reason") == null) null else toLostReason(v.field("lost_reason")),
    if (v.field("detail") == null) null else v.field("detail") as String,
    (v.field("dropped") as Number).toLong(),
)

private fun ByteArray.toLockEventKind(v: Any?): LockEventKind = LockEventKind.valueOf((v as String).uppercase())

private fun ByteArray.toLockInfo(v: Any?): LockInfo = LockInfo(
    v.field("name") as String,
    (v.field("holders") as List<*>).map { toHolderInfo(it) },
    (v.field("holder_count") as Number).toLong(),
    (v.field("waiters") as List<*>).map { toWaiterInfo(it) },
    (v.field("waiter_count") as Number).toLong(),
)

private fun ByteArray.toLockMode(v: Any?): LockMode = LockMode.valueOf((v as String).uppercase())

private fun ByteArray.toLockStats(v: Any?): LockStats = LockStats(
    v.field("name") as String,
    (v.field("calls") as Number).toLong(),
    (v.field("acquires") as Number).toLong(),
    (v.field("busy") as Number).toLong(),
    (v.field("timeouts") as Number).toLong(),
    (v.field("deadlocks") as Number).toLong(),
    (v.field("failures") as Number).toLong(),
    (v.field("losses") as Number).toLong(),
    (v.field("held") as Number).toLong(),
    (v.field("waiting") as Number).toLong(),
    toDistribution(v.field("acquire_time")),
    toDistribution(v.field("wait_time")),
    toDistribution(v.field("hold_time")),
)

private fun ByteArray.toLockUsage(v: Any?): LockUsage = LockUsage(
    v.field("name") as String,
    (v.field("held") as Number).toLong(),
    (v.field("waiting") as Number).toLong(),
    (v.field("idle") as Number).toLong(),
    if (v.field("last_used") == null) null else Instant.EPOCH + toDuration((v.field("last_used") as Number).toDouble()),
)

private fun ByteArray.toLogEvent(v: Any?): LogEvent = LogEvent(
    toLogLevel(v.field("level")),
    v.field("message") as String,
)

private fun ByteArray.toLogLevel(v: Any?): LogLevel = LogLevel.valueOf((v as String).uppercase())

private fun ByteArray.toLostReason(v: Any?): LostReason = LostReason.valueOf((v as String).uppercase())

private fun ByteArray.toMetricFamily(v: Any?): MetricFamily = MetricFamily(
    v.field("name") as String,
    v.field("help") as String,
    toMetricKind(v.field("kind")),
    (v.field("bounds") as List<*>).map { (it as Number).toDouble() },
    (v.field("series") as List<*>).map { toMetricSeries(it) },
)

private fun ByteArray.toMetricKind(v: Any?): MetricKind = MetricKind.valueOf((v as String).uppercase())

private fun ByteArray.toMetricSeries(v: Any?): MetricSeries = MetricSeries(
    (v.field("label_names") as List<*>).map { it as String },
    (v.field("label_values") as List<*>).map { it as String },
    (v.field("value") as Number).toDouble(),
    (v.field("buckets") as List<*>).map { (it as Number).toLong() },
)

private fun ByteArray.toRateDecision(v: Any?): RateDecision = RateDecision(
    v.field("allowed") as Boolean,
    (v.field("remaining") as Number).toLong(),
    toDuration((v.field("retry_after") as Number).toDouble()),
)

private fun ByteArray.toReleaseRequest(v: Any?): ReleaseRequest = ReleaseRequest(
    toClientInfo(v.field("requester")),
    v.field("reason") as String,
    toDuration((v.field("grace_period") as Number).toDouble()),
)

private fun ByteArray.toReleaseStatus(v: Any?): ReleaseStatus = ReleaseStatus.valueOf((v as String).uppercase())

private fun ByteArray.toRequestReleaseResult(v: Any?): RequestReleaseResult = RequestReleaseResult(
    toRequestReleaseStatus(v.field("status")),
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
    if (v.field("holder") == null) null else toClientInfo(v.field("holder")),
    (v.field("others") as List<*>).map { (it as Number).toLong() },
)

private fun ByteArray.toRequestReleaseStatus(v: Any?): RequestReleaseStatus = RequestReleaseStatus.valueOf((v as String).uppercase())

private fun ByteArray.toSagaContext(v: Any?): SagaContext = SagaContext(
    v.field("saga_id") as String,
    v.field("step") as String,
    v.field("is_compensation") as Boolean,
    (v.field("attempt") as Number).toInt(),
    v.field("idempotency_key") as String,
    v.field("action_key") as String,
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
    if (v.field("input") == null) null else copyOfRange(v.field("input") as List<*>),
    (v.field("results") as List<*>).map { toSagaStepResult(it) },
    (v.field("locks") as List<*>).map { toSagaLock(it) },
)

private fun ByteArray.toSagaLock(v: Any?): SagaLock = SagaLock(
    v.field("name") as String,
    if (v.field("fencing_token") == null) null else (v.field("fencing_token") as Number).toLong(),
)

private fun ByteArray.toSagaState(v: Any?): SagaState = SagaState.valueOf((v as String).uppercase())

private fun ByteArray.toSagaStatus(v: Any?): SagaStatus = SagaStatus(
    v.field("id") as String,
    toSagaState(v.field("state")),
    if (v.field("step") == null) null else v.field("step") as String,
    (v.field("attempts") as Number).toInt(),
    if (v.field("input") == null) null else copyOfRange(v.field("input") as List<*>),
    (v.field("results") as List<*>).map { toSagaStepResult(it) },
    if (v.field("failed_step") == null) null else v.field("failed_step") as String,
    if (v.field("cause") == null) null else v.field("cause") as String,
    if (v.field("last_error") == null) null else v.field("last_error") as String,
)

private fun ByteArray.toSagaStepResult(v: Any?): SagaStepResult = SagaStepResult(
    v.field("step") as String,
    if (v.field("value") == null) null else copyOfRange(v.field("value") as List<*>),
)

private fun ByteArray.toServiceInstance(v: Any?): ServiceInstance = ServiceInstance(
    v.field("id") as String,
    (v.field("metadata") as List<*>).map { toServiceMetadataEntry(it) },
    (v.field("fencing_token") as Number).toLong(),
    toClientInfo(v.field("client")),
)

private fun ByteArray.toServiceMetadataEntry(v: Any?): ServiceMetadataEntry = ServiceMetadataEntry(
    v.field("key") as String,
    v.field("value") as String,
)

private fun ByteArray.toStats(v: Any?): Stats = Stats(
    toLockStats(v.field("total")),
    (v.field("locks") as List<*>).map { toLockStats(it) },
)

private fun ByteArray.toStoreHealth(v: Any?): StoreHealth = StoreHealth(
    v.field("store") as String,
    v.field("url") as String,
    if (v.field("round_trip") == null) null else toDuration((v.field("round_trip") as Number).toDouble()),
    if (v.field("error") == null) null else fromFailure(v.field("error")),
    (v.field("held") as Number).toLong(),
    (v.field("waiting") as Number).toLong(),
)

private fun ByteArray.toStoreLockInfo(v: Any?): StoreLockInfo = StoreLockInfo(
    v.field("store") as String,
    toLockInfo(v.field("lock")),
)

private fun ByteArray.toTableSql(v: Any?): TableSql = TableSql(
    v.field("create") as String,
    (v.field("validate") as List<*>).map { it as String },
    v.field("remove") as String,
)

private fun ByteArray.toTtlEstimate(v: Any?): TtlEstimate = TtlEstimate(
    toDuration((v.field("ttl") as Number).toDouble()),
    toDuration((v.field("wait") as Number).toDouble()),
    (v.field("samples") as Number).toInt(),
    toDuration((v.field("hold_p95") as Number).toDouble()),
    toDuration((v.field("wait_p95") as Number).toDouble()),
    (v.field("contention") as Number).toDouble(),
    v.field("summary") as String,
)

private fun ByteArray.toWaiterInfo(v: Any?): WaiterInfo = WaiterInfo(
    toLockMode(v.field("mode")),
    if (v.field("permits") == null) null else (v.field("permits") as Number).toInt(),
    toClientInfo(v.field("client")),
)
