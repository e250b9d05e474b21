// Code generated from bindings/ffi/src/features by `make stubs`. DO NOT EDIT.

package leasehold

import "time"

// Version is the release of this package, which the native library must have too.
const Version = "0.1.0"

// clientSpec is the options of a client or a manager.
type clientSpec struct {
	// The name of the caller's language, which is shown when a lock is inspected.
	Language string `json:"language"`

	// Buffers audit events for the topic `AuditEvents`.
	AuditEvents *bool `json:"audit_events,omitzero"`

	// Appends audit events to this file.
	AuditFile string `json:"audit_file,omitzero"`

	DeadlockSearchDepth *int `json:"deadlock_search_depth,omitzero"`

	Metrics *metricsSpec `json:"metrics,omitzero"`

	Retry *retrySpec `json:"retry,omitzero"`
}

// configFormat is the form of a configuration.
type configFormat string

// The values of configFormat.
const (
	// TOML text.
	configFormatToml configFormat = "toml"

	// The path of a TOML file.
	configFormatFile configFormat = "file"

	// JSON text.
	configFormatJson configFormat = "json"
)

// labelSpec is a label for every series.
type labelSpec struct {
	Name string `json:"name"`

	Value string `json:"value"`
}

// lockSpec is a lock within a message.
type lockSpec struct {
	Name string `json:"name"`

	Options optionsSpec `json:"options"`

	// The owner's id, in hexadecimal.
	Owner string `json:"owner,omitzero"`
}

// lockType is the type of a managed lock.
type lockType string

// The values of lockType.
const (
	// An exclusive lock.
	lockTypeExclusive lockType = "exclusive"

	// A read-write lock.
	lockTypeRwlock lockType = "rwlock"

	// A semaphore.
	lockTypeSemaphore lockType = "semaphore"
)

// metricsSpec is the options of metrics. A field that is absent has its default.
type metricsSpec struct {
	Enabled *bool `json:"enabled,omitzero"`

	Groups []string `json:"groups,omitzero"`

	Labels []labelSpec `json:"labels,omitzero"`

	ReportInterval string `json:"report_interval,omitzero"`
}

// optionsSpec is a lock's mode and options. An option that is absent comes from the client or the manager.
type optionsSpec struct {
	Capacity *int `json:"capacity,omitzero"`

	DeadlockPriority *int `json:"deadlock_priority,omitzero"`

	Fair *bool `json:"fair,omitzero"`

	MaxHold string `json:"max_hold,omitzero"`

	MaxQueue *int `json:"max_queue,omitzero"`

	MinHold string `json:"min_hold,omitzero"`

	Note string `json:"note,omitzero"`

	// `wait`, `fail` or `local`.
	OnUnavailable string `json:"on_unavailable,omitzero"`

	// Requests this many permits of a semaphore with `capacity` permits.
	Permits *int `json:"permits,omitzero"`

	Priority *int `json:"priority,omitzero"`

	Renew *bool `json:"renew,omitzero"`

	// Requests a read lock.
	Shared *bool `json:"shared,omitzero"`

	TTL string `json:"ttl,omitzero"`

	Wait string `json:"wait,omitzero"`
}

// releaseRequestSpec is the lock and the options of a release request.
type releaseRequestSpec struct {
	Name string `json:"name"`

	Reason string `json:"reason"`

	GracePeriod string `json:"grace_period"`

	FencingToken *int64 `json:"fencing_token,omitzero"`
}

// retrySpec is a retry policy. A field that is absent has its default.
type retrySpec struct {
	BreakerThreshold *int `json:"breaker_threshold,omitzero"`

	InitialDelay string `json:"initial_delay,omitzero"`

	MaxDelay string `json:"max_delay,omitzero"`

	ProbeInterval string `json:"probe_interval,omitzero"`
}

// sagaRetrySpec is a retry policy. By default, an action has 3 attempts and a compensation 10, with delays that
// double from 100 ms to 10 s.
type sagaRetrySpec struct {
	InitialDelay string `json:"initial_delay,omitzero"`

	MaxAttempts *int `json:"max_attempts,omitzero"`

	MaxDelay string `json:"max_delay,omitzero"`
}

// sagaStepLocks is the locks that one step requires.
type sagaStepLocks struct {
	Step string `json:"step"`

	Names []string `json:"names"`
}

// sagaStepSpec is one step of a saga. Its locks are given in `StartSaga`, because they can depend on the input.
type sagaStepSpec struct {
	Name string `json:"name"`

	// Whether the user supplied a compensation.
	HasCompensation bool `json:"has_compensation"`

	CompensationRetry *sagaRetrySpec `json:"compensation_retry,omitzero"`

	// How long an attempt waits for its locks. Default 60 s.
	LockWait string `json:"lock_wait,omitzero"`

	// Releases the step's locks after its action, instead of at the end of the saga.
	ReleaseEarly *bool `json:"release_early,omitzero"`

	Retry *sagaRetrySpec `json:"retry,omitzero"`

	// The time limit of one attempt. Default 60 s.
	Timeout string `json:"timeout,omitzero"`
}

// serviceMetadataInput is one entry of the metadata to publish. Of entries with the same key, the last one counts.
type serviceMetadataInput struct {
	Key string `json:"key"`

	Value string `json:"value"`
}

// thrown is an error of the user's code.
type thrown struct {
	// The name of its class or type.
	TypeName string `json:"type_name"`

	Message string `json:"message"`
}

// Creates an empty history.
type msgOpenAdaptiveTTL struct{}

func (msgOpenAdaptiveTTL) name() string { return "OpenAdaptiveTtl" }

func (msgOpenAdaptiveTTL) isSpec() {}

// Returns a history's estimate.
type msgEstimate struct{}

func (msgEstimate) name() string { return "Estimate" }

func (msgEstimate) isRequest(TTLEstimate) {}

// Adds a hold time, a wait time, or both, to a history.
type msgRecordSample struct {
	Hold string `json:"hold,omitzero"`

	Wait string `json:"wait,omitzero"`
}

func (msgRecordSample) name() string { return "RecordSample" }

func (msgRecordSample) isRequest(struct{}) {}

// Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
// with a client or a managed lock.
type msgAcquireAdaptive struct {
	Lock lockSpec `json:"lock"`
}

func (msgAcquireAdaptive) name() string { return "AcquireAdaptive" }

func (msgAcquireAdaptive) isAcquisition() {}

// The audit events of a client or manager that was opened with `audit_events`. It never ends. While
// events are buffered, `ready` finishes immediately.
type msgAuditEvents struct{}

func (msgAuditEvents) name() string { return "AuditEvents" }

func (msgAuditEvents) isTopic(auditEvent) {}

// Opens a cache on a client. Keep the handle, because it owns the local tier.
type msgCacheOpen struct {
	Name string `json:"name"`

	// How long a value is fresh.
	TTL string `json:"ttl"`

	// The ttl of an absent value. Default: `ttl`. If zero, absent values are not cached.
	AbsentTTL string `json:"absent_ttl,omitzero"`

	// Whether a read during an outage runs its loader instead of failing. Default false.
	FailOpen *bool `json:"fail_open,omitzero"`

	// The ttl of a loader's lease, after which a dead loader is replaced. Default: the client's.
	LeaseTTL string `json:"lease_ttl,omitzero"`

	// How long a loader or writer may run. Default: the client's `max_hold`.
	LoadTimeout string `json:"load_timeout,omitzero"`

	// How many entries are kept in memory. Default 0, which disables the local tier.
	LocalCapacity *int `json:"local_capacity,omitzero"`

	// How long an entry stays in the local tier at most. Default 5 s.
	LocalTTL string `json:"local_ttl,omitzero"`

	// How long after its ttl a value is still served while it is reloaded. Default 0.
	StaleWhileRevalidate string `json:"stale_while_revalidate,omitzero"`

	// How long to wait for another loader or writer. Default: forever.
	Wait string `json:"wait,omitzero"`
}

func (msgCacheOpen) name() string { return "CacheOpen" }

func (msgCacheOpen) isSpec() {}

// Opens a cache's handle for memoizing one function. It never gets another function's values.
type msgCacheForFunction struct {
	// The function's name, which appears in log messages.
	Name string `json:"name"`

	// Whatever else tells functions apart and is the same in every process. Only its hash is stored.
	Source string `json:"source"`
}

func (msgCacheForFunction) name() string { return "CacheForFunction" }

func (msgCacheForFunction) isSpec() {}

// Returns a key's entry, or nothing on a miss. It does not wait for a loader.
type msgCacheGet struct {
	Key string `json:"key"`
}

func (msgCacheGet) name() string { return "CacheGet" }

func (msgCacheGet) isRequest(*cacheEntry) {}

// Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it.
type msgCacheSet struct {
	Key string `json:"key"`

	Value []byte `json:"value,omitzero"`
}

func (msgCacheSet) name() string { return "CacheSet" }

func (msgCacheSet) isRequest(struct{}) {}

// Removes a key's value. The result of a load in progress is not cached.
type msgCacheInvalidate struct {
	Key string `json:"key"`
}

func (msgCacheInvalidate) name() string { return "CacheInvalidate" }

func (msgCacheInvalidate) isRequest(struct{}) {}

// Opens one call's miss on a cache.
type msgCacheOpenMiss struct {
	Key string `json:"key"`
}

func (msgCacheOpenMiss) name() string { return "CacheOpenMiss" }

func (msgCacheOpenMiss) isSpec() {}

// Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
// value, which `CacheLoaded` then returns.
type msgCacheBeginLoad struct {
	// The codec's error for that value.
	Error *thrown `json:"error,omitzero"`

	// The key's value, if the caller could not decode it. It is discarded first.
	Undecodable []byte `json:"undecodable,omitzero"`
}

func (msgCacheBeginLoad) name() string { return "CacheBeginLoad" }

func (msgCacheBeginLoad) isAcquisition() {}

// Returns the value of a miss for which `CacheBeginLoad` has returned no lease.
type msgCacheLoaded struct{}

func (msgCacheLoaded) name() string { return "CacheLoaded" }

func (msgCacheLoaded) isRequest(cacheEntry) {}

// Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
// report store errors, and contacts the store at most once per second for each key.
type msgCacheBeginRefresh struct {
	Key string `json:"key"`
}

func (msgCacheBeginRefresh) name() string { return "CacheBeginRefresh" }

func (msgCacheBeginRefresh) isAcquisition() {}

// Waits for the right to update a key's source, and removes the cached value. It always returns a
// lease. Release the lease even if it was lost, because that invalidates the key if necessary.
type msgCacheBeginWrite struct {
	Key string `json:"key"`
}

func (msgCacheBeginWrite) name() string { return "CacheBeginWrite" }

func (msgCacheBeginWrite) isAcquisition() {}

// Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
// needs no closing.
type msgOpenBatcher struct {
	// The longest delay between a batch's first request and its sending. Default 2 ms.
	FlushInterval string `json:"flush_interval,omitzero"`

	// The most requests in one batch, from 1 to 1,000. Default 100.
	Size *int `json:"size,omitzero"`
}

func (msgOpenBatcher) name() string { return "OpenBatcher" }

func (msgOpenBatcher) isSpec() {}

// Creates a client.
type msgConnect struct {
	URL string `json:"url"`

	Client clientSpec `json:"client"`
}

func (msgConnect) name() string { return "Connect" }

func (msgConnect) isSpec() {}

// Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file.
type msgDefaultURL struct {
	// Skips the variable, for a runtime whose threads have their own environment.
	IgnoreEnvironment bool `json:"ignore_environment"`
}

func (msgDefaultURL) name() string { return "DefaultUrl" }

func (msgDefaultURL) isRequest(string) {}

// Returns a client's URL without credentials. A client of a test store has none.
type msgClientURL struct{}

func (msgClientURL) name() string { return "ClientUrl" }

func (msgClientURL) isRequest(string) {}

// Returns the id of a new owner, as 32 hexadecimal digits.
type msgNewOwner struct{}

func (msgNewOwner) name() string { return "NewOwner" }

func (msgNewOwner) isRequest(string) {}

// Checks that a client's store responds.
type msgPing struct{}

func (msgPing) name() string { return "Ping" }

func (msgPing) isRequest(struct{}) {}

// Closes a client or a manager, and returns whether its leases were released in time. It does not
// wait for the leases of the handle, which are the caller's own.
type msgClose struct {
	Timeout string `json:"timeout"`
}

func (msgClose) name() string { return "Close" }

func (msgClose) isRequest(bool) {}

// Returns a client's deadlock counters.
type msgGetDeadlockStats struct{}

func (msgGetDeadlockStats) name() string { return "GetDeadlockStats" }

func (msgGetDeadlockStats) isRequest(DeadlockStats) {}

// Returns every error code, for the test that each has an exception.
type msgErrorCodes struct{}

func (msgErrorCodes) name() string { return "ErrorCodes" }

func (msgErrorCodes) isRequest([]string) {}

// Opens a latch on a client. Keep the handle to count down more than once.
type msgOpenLatch struct {
	Name string `json:"name"`

	Count int64 `json:"count"`

	Retention string `json:"retention,omitzero"`
}

func (msgOpenLatch) name() string { return "OpenLatch" }

func (msgOpenLatch) isSpec() {}

// Counts a latch down, and returns the remaining count.
type msgCountDown struct {
	Count int64 `json:"count"`
}

func (msgCountDown) name() string { return "CountDown" }

func (msgCountDown) isRequest(int64) {}

// Returns a latch's remaining count.
type msgLatchCount struct{}

func (msgLatchCount) name() string { return "LatchCount" }

func (msgLatchCount) isRequest(int64) {}

// Waits until a latch is open.
type msgAwaitLatch struct {
	Wait string `json:"wait,omitzero"`
}

func (msgAwaitLatch) name() string { return "AwaitLatch" }

func (msgAwaitLatch) isRequest(struct{}) {}

// Creates a channel. The client that is opened from it gets its credentials through the channel.
type msgOpenCredentialsChannel struct{}

func (msgOpenCredentialsChannel) name() string { return "OpenCredentialsChannel" }

func (msgOpenCredentialsChannel) isSpec() {}

// The requests of a channel, until its client is closed or dropped.
type msgCredentialsRequests struct{}

func (msgCredentialsRequests) name() string { return "CredentialsRequests" }

func (msgCredentialsRequests) isTopic(credentialsRequest) {}

// Responds to a request with the provider's result.
type msgProvideCredentials struct {
	ID int64 `json:"id"`

	Password string `json:"password"`

	Username string `json:"username,omitzero"`
}

func (msgProvideCredentials) name() string { return "ProvideCredentials" }

func (msgProvideCredentials) isRequest(struct{}) {}

// Responds to a request with the type of the provider's exception, whose message may contain a secret.
type msgFailCredentials struct {
	ID int64 `json:"id"`

	ErrorType string `json:"error_type"`
}

func (msgFailCredentials) name() string { return "FailCredentials" }

func (msgFailCredentials) isRequest(struct{}) {}

// Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note.
type msgEnterBarrier struct {
	Lock lockSpec `json:"lock"`

	Parties int `json:"parties"`
}

func (msgEnterBarrier) name() string { return "EnterBarrier" }

func (msgEnterBarrier) isAcquisition() {}

// Leaves a barrier, and waits until all members have. If it is cancelled, release the lease.
type msgLeaveBarrier struct {
	Wait string `json:"wait,omitzero"`
}

func (msgLeaveBarrier) name() string { return "LeaveBarrier" }

func (msgLeaveBarrier) isRequest(struct{}) {}

// Becomes the leader of the election with the lock's name.
type msgCampaign struct {
	Lock lockSpec `json:"lock"`

	Value []byte `json:"value"`

	// Returns no lease, instead of waiting, if there is a leader.
	TryOnly *bool `json:"try_only,omitzero"`
}

func (msgCampaign) name() string { return "Campaign" }

func (msgCampaign) isAcquisition() {}

// Publishes a new value under a leadership lease.
type msgProclaim struct {
	Value []byte `json:"value"`
}

func (msgProclaim) name() string { return "Proclaim" }

func (msgProclaim) isRequest(struct{}) {}

// Returns an election's leader, if it has one.
type msgGetLeader struct {
	Name string `json:"name"`
}

func (msgGetLeader) name() string { return "GetLeader" }

func (msgGetLeader) isRequest(*Leader) {}

// An election's current leader, and then each change. It never ends.
type msgLeaderChanges struct {
	Name string `json:"name"`
}

func (msgLeaderChanges) name() string { return "LeaderChanges" }

func (msgLeaderChanges) isTopic(*Leader) {}

// The events of a client or a manager from now on, until it is closed.
type msgLockEvents struct{}

func (msgLockEvents) name() string { return "LockEvents" }

func (msgLockEvents) isTopic(LockEvent) {}

// Returns the statements for a table.
type msgFencingTableSQL struct {
	Vendor string `json:"vendor"`

	Name string `json:"name"`

	ParamStyle string `json:"param_style"`
}

func (msgFencingTableSQL) name() string { return "FencingTableSql" }

func (msgFencingTableSQL) isRequest(tableSQL) {}

// Returns the fragments for a column. `placeholder` stands for the token.
type msgFencingColumnSQL struct {
	Vendor string `json:"vendor"`

	Name string `json:"name"`

	Placeholder string `json:"placeholder"`
}

func (msgFencingColumnSQL) name() string { return "FencingColumnSql" }

func (msgFencingColumnSQL) isRequest(columnSQL) {}

// Returns the value of the HTTP header.
type msgFormatHeader struct {
	Lock string `json:"lock"`

	FencingToken int64 `json:"fencing_token"`
}

func (msgFormatHeader) name() string { return "FormatHeader" }

func (msgFormatHeader) isRequest(string) {}

// Parses the value of the HTTP header.
type msgParseHeader struct {
	Value string `json:"value"`
}

func (msgParseHeader) name() string { return "ParseHeader" }

func (msgParseHeader) isRequest(fencingHeader) {}

// Returns the condition of a single lease.
type msgGetEtcdCondition struct{}

func (msgGetEtcdCondition) name() string { return "GetEtcdCondition" }

func (msgGetEtcdCondition) isRequest(etcdCondition) {}

// Returns the constants.
type msgGetFencingConstants struct{}

func (msgGetFencingConstants) name() string { return "GetFencingConstants" }

func (msgGetFencingConstants) isRequest(fencingConstants) {}

// Creates an in-process record of the highest token of each resource.
type msgOpenValidator struct{}

func (msgOpenValidator) name() string { return "OpenValidator" }

func (msgOpenValidator) isSpec() {}

// Fails if a validator has seen a higher token for the resource.
type msgValidateToken struct {
	Resource string `json:"resource"`

	FencingToken int64 `json:"fencing_token"`
}

func (msgValidateToken) name() string { return "ValidateToken" }

func (msgValidateToken) isRequest(struct{}) {}

// Removes a resource from a validator.
type msgRemoveResource struct {
	Resource string `json:"resource"`
}

func (msgRemoveResource) name() string { return "RemoveResource" }

func (msgRemoveResource) isRequest(struct{}) {}

// Returns a snapshot of a lock, through a client or a manager.
type msgInspect struct {
	Name string `json:"name"`
}

func (msgInspect) name() string { return "Inspect" }

func (msgInspect) isRequest(LockInfo) {}

// Returns a page of a client's locks that are held or waited for.
type msgListLocks struct {
	Prefix string `json:"prefix"`

	Limit int `json:"limit"`

	After string `json:"after,omitzero"`
}

func (msgListLocks) name() string { return "ListLocks" }

func (msgListLocks) isRequest([]LockInfo) {}

// Ends leases without their holders' cooperation, through a client or a manager. Returns whether
// there was one.
type msgForceRelease struct {
	Name string `json:"name"`

	Reason string `json:"reason"`

	Foreign bool `json:"foreign"`

	FencingToken *int64 `json:"fencing_token,omitzero"`
}

func (msgForceRelease) name() string { return "ForceRelease" }

func (msgForceRelease) isRequest(bool) {}

// Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`.
type msgOpenJob struct {
	Name string `json:"name"`

	// Five fields, six with leading seconds, or an alias such as `@daily`.
	Cron string `json:"cron,omitzero"`

	// The period between ticks, counted from the Unix epoch.
	Every string `json:"every,omitzero"`

	// How late a tick may start under `skip`. Default: 1 minute.
	Grace string `json:"grace,omitzero"`

	// The time after which a run loses its lease. Default: no limit.
	MaxRunTime string `json:"max_run_time,omitzero"`

	// The policy for missed ticks: `skip` (the default), `latest` or `all`.
	Missed string `json:"missed,omitzero"`

	// The time zone of `cron`: a name, an offset such as `+05:30`, or a POSIX rule. Default: UTC.
	Timezone string `json:"timezone,omitzero"`

	// The ttl of a run's lease. Default: the client's.
	TTL string `json:"ttl,omitzero"`
}

func (msgOpenJob) name() string { return "OpenJob" }

func (msgOpenJob) isSpec() {}

// Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
// once the job is stopped or the client is closed. An error is permanent.
type msgJobNextTick struct{}

func (msgJobNextTick) name() string { return "JobNextTick" }

func (msgJobNextTick) isAcquisition() {}

// Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress.
type msgJobTryTick struct{}

func (msgJobTryTick) name() string { return "JobTryTick" }

func (msgJobTryTick) isAcquisition() {}

// Returns the scheduled time of a tick, through its lease. It does not contact the store.
type msgJobDescribeTick struct{}

func (msgJobDescribeTick) name() string { return "JobDescribeTick" }

func (msgJobDescribeTick) isRequest(time.Time) {}

// Ends a job's schedule, and lets a run in progress finish. It does not contact the store.
type msgJobStop struct{}

func (msgJobStop) name() string { return "JobStop" }

func (msgJobStop) isRequest(struct{}) {}

// Like `JobStop`, but a run in progress is told that its lease is lost.
type msgJobCancel struct{}

func (msgJobCancel) name() string { return "JobCancel" }

func (msgJobCancel) isRequest(struct{}) {}

// Returns the most recent run of a job, if it has run, through a client or a job.
type msgJobLastRun struct {
	Name string `json:"name"`
}

func (msgJobLastRun) name() string { return "JobLastRun" }

func (msgJobLastRun) isRequest(*JobRun) {}

// Describes a single lease.
type msgDescribeLease struct{}

func (msgDescribeLease) name() string { return "DescribeLease" }

func (msgDescribeLease) isRequest(leaseDetails) {}

// Fails unless the leases are held and have at least `min_remaining` left.
type msgCheck struct {
	MinRemaining string `json:"min_remaining"`
}

func (msgCheck) name() string { return "Check" }

func (msgCheck) isRequest(struct{}) {}

// Returns the error that reports the loss of a lease, if one was lost.
type msgLostError struct{}

func (msgLostError) name() string { return "LostError" }

func (msgLostError) isRequest(*Error) {}

// Renews the leases now for `ttl`, which later renewals also use.
type msgExtend struct {
	TTL string `json:"ttl"`
}

func (msgExtend) name() string { return "Extend" }

func (msgExtend) isRequest(struct{}) {}

// Restarts the `max_hold` timer.
type msgTouch struct{}

func (msgTouch) name() string { return "Touch" }

func (msgTouch) isRequest(struct{}) {}

// Makes a release free the locks immediately, despite `min_hold`.
type msgCancelMinHold struct{}

func (msgCancelMinHold) name() string { return "CancelMinHold" }

func (msgCancelMinHold) isRequest(struct{}) {}

// Turns a write lease into a read lease.
type msgDowngrade struct{}

func (msgDowngrade) name() string { return "Downgrade" }

func (msgDowngrade) isRequest(struct{}) {}

// Turns the only read lease into a write lease, with a new fencing token.
type msgUpgrade struct{}

func (msgUpgrade) name() string { return "Upgrade" }

func (msgUpgrade) isRequest(struct{}) {}

// Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
// it has finished releases the lock.
type msgDetach struct{}

func (msgDetach) name() string { return "Detach" }

func (msgDetach) isRequest(string) {}

// Parses options for any number of acquires. The handle refers to no client, so all can share it.
type msgParseOptions struct {
	Options optionsSpec `json:"options"`
}

func (msgParseOptions) name() string { return "ParseOptions" }

func (msgParseOptions) isSpec() {}

// Takes over a detached lease, through a client.
type msgResume struct {
	Ticket string `json:"ticket"`
}

func (msgResume) name() string { return "Resume" }

func (msgResume) isAcquisition() {}

// Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version.
type msgResize struct {
	Name string `json:"name"`

	NewCapacity int `json:"new_capacity"`

	Capacity *int `json:"capacity,omitzero"`
}

func (msgResize) name() string { return "Resize" }

func (msgResize) isRequest(int64) {}

// The log events of this process from now on. It never ends. A forked child must subscribe again.
type msgLogs struct{}

func (msgLogs) name() string { return "Logs" }

func (msgLogs) isTopic(logEvent) {}

// Passes all losses so far to the subscriptions, for a process that exits. It blocks for at most a second.
type msgFlushLogs struct{}

func (msgFlushLogs) name() string { return "FlushLogs" }

func (msgFlushLogs) isRequest(struct{}) {}

// Creates a manager.
type msgOpenManager struct {
	Format configFormat `json:"format"`

	Config string `json:"config"`

	Client clientSpec `json:"client"`
}

func (msgOpenManager) name() string { return "OpenManager" }

func (msgOpenManager) isSpec() {}

// Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`.
type msgOpenManagedLock struct {
	Name string `json:"name"`

	LockType lockType `json:"lock_type"`
}

func (msgOpenManagedLock) name() string { return "OpenManagedLock" }

func (msgOpenManagedLock) isSpec() {}

// Returns the configured capacity of a managed semaphore.
type msgManagedCapacity struct{}

func (msgManagedCapacity) name() string { return "ManagedCapacity" }

func (msgManagedCapacity) isRequest(int) {}

// Returns one holder of a manager's lock, if it is held.
type msgGetHolder struct {
	Name string `json:"name"`
}

func (msgGetHolder) name() string { return "GetHolder" }

func (msgGetHolder) isRequest(*HolderInfo) {}

// Returns a page of the locks in all of a manager's stores.
type msgListManagedLocks struct {
	Prefix string `json:"prefix"`

	Limit int `json:"limit"`

	After string `json:"after,omitzero"`
}

func (msgListManagedLocks) name() string { return "ListManagedLocks" }

func (msgListManagedLocks) isRequest([]StoreLockInfo) {}

// Checks all of a manager's stores concurrently.
type msgCheckHealth struct{}

func (msgCheckHealth) name() string { return "CheckHealth" }

func (msgCheckHealth) isRequest([]StoreHealth) {}

// Returns the use of one lock, if this process uses it.
type msgGetUsage struct {
	Name string `json:"name"`
}

func (msgGetUsage) name() string { return "GetUsage" }

func (msgGetUsage) isRequest(*LockUsage) {}

// Returns the use of every lock that this process uses, by name.
type msgListUsage struct{}

func (msgListUsage) name() string { return "ListUsage" }

func (msgListUsage) isRequest([]LockUsage) {}

// Returns the metrics in the Prometheus text format.
type msgMetricsText struct{}

func (msgMetricsText) name() string { return "MetricsText" }

func (msgMetricsText) isRequest(string) {}

// Returns the metrics, for a language's own metrics library.
type msgCollectMetrics struct{}

func (msgCollectMetrics) name() string { return "CollectMetrics" }

func (msgCollectMetrics) isRequest([]metricFamily) {}

// Returns the statistics.
type msgGetStats struct{}

func (msgGetStats) name() string { return "GetStats" }

func (msgGetStats) isRequest(Stats) {}

// Acquires all locks or none. The default `wait` is the shortest of their own.
type msgAcquireAll struct {
	Locks []lockSpec `json:"locks"`

	// Returns no lease, instead of waiting, if a lock is busy.
	TryOnly *bool `json:"try_only,omitzero"`

	Wait string `json:"wait,omitzero"`
}

func (msgAcquireAll) name() string { return "AcquireAll" }

func (msgAcquireAll) isAcquisition() {}

// Tries each lock independently. The lease has a part for each lock that was acquired.
type msgTryAcquireEach struct {
	Locks []lockSpec `json:"locks"`
}

func (msgTryAcquireEach) name() string { return "TryAcquireEach" }

func (msgTryAcquireEach) isAcquisition() {}

// Returns one result per requested lock, for the lease of `TryAcquireEach`.
type msgEachResults struct{}

func (msgEachResults) name() string { return "EachResults" }

func (msgEachResults) isRequest([]eachResult) {}

// Reports that the function returned, even if its lease was lost or its caller cancelled meanwhile.
type msgReportValue struct {
	// The encoded value. It is absent for the language's null or unit, which no codec receives.
	Value []byte `json:"value,omitzero"`
}

func (msgReportValue) name() string { return "ReportValue" }

func (msgReportValue) isRequest(struct{}) {}

// Reports that the function failed.
type msgReportError struct {
	Error thrown `json:"error"`

	// Whether the error is the language's `PermanentFailure`.
	Permanent bool `json:"permanent"`
}

func (msgReportError) name() string { return "ReportError" }

func (msgReportError) isRequest(struct{}) {}

// Reports that the function returned a value that cannot be encoded.
type msgReportUnencodable struct {
	Error thrown `json:"error"`
}

func (msgReportUnencodable) name() string { return "ReportUnencodable" }

func (msgReportUnencodable) isRequest(struct{}) {}

// Reports that a stored value that the function needs cannot be decoded.
type msgReportUndecodable struct {
	Error thrown `json:"error"`
}

func (msgReportUndecodable) name() string { return "ReportUndecodable" }

func (msgReportUndecodable) isRequest(struct{}) {}

// Reports that the function ended early, because its caller was cancelled or its lease was lost.
type msgReportCancelled struct{}

func (msgReportCancelled) name() string { return "ReportCancelled" }

func (msgReportCancelled) isRequest(struct{}) {}

// Opens a rate limiter on a client. It admits `limit` permits per `window`.
type msgOpenRateLimiter struct {
	Name string `json:"name"`

	Limit int64 `json:"limit"`

	Window string `json:"window"`

	// Either `sliding_window`, which is the default, or `token_bucket`.
	Algorithm string `json:"algorithm,omitzero"`

	// How many permits a token bucket holds. The default is the limit.
	Burst *int64 `json:"burst,omitzero"`

	// Whether calls are allowed during an outage instead of failing. Default false.
	FailOpen *bool `json:"fail_open,omitzero"`
}

func (msgOpenRateLimiter) name() string { return "OpenRateLimiter" }

func (msgOpenRateLimiter) isSpec() {}

// Takes `weight` permits if they are all available, without waiting for them.
type msgRateLimiterTryAcquire struct {
	Weight int64 `json:"weight"`
}

func (msgRateLimiterTryAcquire) name() string { return "RateLimiterTryAcquire" }

func (msgRateLimiterTryAcquire) isRequest(RateDecision) {}

// Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
// available within `wait`. Without `wait`, it waits forever.
type msgRateLimiterAcquire struct {
	Weight int64 `json:"weight"`

	Wait string `json:"wait,omitzero"`
}

func (msgRateLimiterAcquire) name() string { return "RateLimiterAcquire" }

func (msgRateLimiterAcquire) isRequest(RateDecision) {}

// Returns whether `weight` permits are available, without taking any.
type msgRateLimiterPeek struct {
	Weight int64 `json:"weight"`
}

func (msgRateLimiterPeek) name() string { return "RateLimiterPeek" }

func (msgRateLimiterPeek) isRequest(RateDecision) {}

// Frees all permits of a rate limiter.
type msgRateLimiterReset struct{}

func (msgRateLimiterReset) name() string { return "RateLimiterReset" }

func (msgRateLimiterReset) isRequest(struct{}) {}

// Registers an instance of a service, and always returns a lease. Releasing it deregisters.
type msgServiceRegister struct {
	Name string `json:"name"`

	Metadata []serviceMetadataInput `json:"metadata"`

	// The instance's id, without a slash. Default: random.
	ID string `json:"id,omitzero"`

	// How long a crashed instance stays listed. Default: the client's ttl.
	TTL string `json:"ttl,omitzero"`

	// How long to wait if another instance has the same id. Default: the client's wait.
	Wait string `json:"wait,omitzero"`
}

func (msgServiceRegister) name() string { return "ServiceRegister" }

func (msgServiceRegister) isAcquisition() {}

// Returns the id of the instance that a lease registers, without contacting the store.
type msgServiceInstanceID struct{}

func (msgServiceInstanceID) name() string { return "ServiceInstanceId" }

func (msgServiceInstanceID) isRequest(string) {}

// Replaces all metadata of the instance that a lease registers.
type msgServiceSetMetadata struct {
	Metadata []serviceMetadataInput `json:"metadata"`
}

func (msgServiceSetMetadata) name() string { return "ServiceSetMetadata" }

func (msgServiceSetMetadata) isRequest(struct{}) {}

// Returns a service's live instances, sorted by id.
type msgServiceList struct {
	Name string `json:"name"`
}

func (msgServiceList) name() string { return "ServiceList" }

func (msgServiceList) isRequest([]ServiceInstance) {}

// A service's live instances, sorted by id, and then the whole list again after each change. It
// never ends.
type msgServiceChanges struct {
	Name string `json:"name"`
}

func (msgServiceChanges) name() string { return "ServiceChanges" }

func (msgServiceChanges) isTopic([]ServiceInstance) {}

// Asks a lock's holders to release it and waits for them, through a client or a manager.
type msgRequestRelease struct {
	Request releaseRequestSpec `json:"request"`
}

func (msgRequestRelease) name() string { return "RequestRelease" }

func (msgRequestRelease) isRequest(RequestReleaseResult) {}

// Requests a release through a manager, and force-releases the leases that remain.
type msgRevoke struct {
	Request releaseRequestSpec `json:"request"`
}

func (msgRevoke) name() string { return "Revoke" }

func (msgRevoke) isRequest(RequestReleaseResult) {}

// The release requests for a single lease, until it ends. Each request goes to one subscription, so
// a lease's listeners should share one.
type msgReleaseRequests struct{}

func (msgReleaseRequests) name() string { return "ReleaseRequests" }

func (msgReleaseRequests) isTopic(ReleaseRequest) {}

// Opens the definition of a saga on a client. Inspecting sagas requires no steps.
type msgOpenSaga struct {
	Name string `json:"name"`

	Steps []sagaStepSpec `json:"steps"`

	// How long a completed or compensated saga is kept. Default 24 hours.
	Retention string `json:"retention,omitzero"`

	// The ttl of all leases. Default: the client's.
	TTL string `json:"ttl,omitzero"`
}

func (msgOpenSaga) name() string { return "OpenSaga" }

func (msgOpenSaga) isSpec() {}

// Starts a saga through its definition, and always returns the lease of its run. If the id exists,
// it waits until no other process runs that saga, and continues it.
type msgStartSaga struct {
	ID string `json:"id"`

	Locks []sagaStepLocks `json:"locks"`

	Input []byte `json:"input,omitzero"`
}

func (msgStartSaga) name() string { return "StartSaga" }

func (msgStartSaga) isAcquisition() {}

// Takes over a saga through its definition. Returns the lease of its run, or no lease if another
// process runs it.
type msgResumeSaga struct {
	ID string `json:"id"`
}

func (msgResumeSaga) name() string { return "ResumeSaga" }

func (msgResumeSaga) isAcquisition() {}

// Continues a failed saga through its definition, and always returns the lease of its run.
type msgRetrySaga struct {
	ID string `json:"id"`
}

func (msgRetrySaga) name() string { return "RetrySaga" }

func (msgRetrySaga) isAcquisition() {}

// Returns the status of a saga of a definition, if it exists.
type msgGetSagaStatus struct {
	ID string `json:"id"`
}

func (msgGetSagaStatus) name() string { return "GetSagaStatus" }

func (msgGetSagaStatus) isRequest(*SagaStatus) {}

// Returns all sagas of a definition, sorted by id.
type msgListSagas struct{}

func (msgListSagas) name() string { return "ListSagas" }

func (msgListSagas) isRequest([]SagaStatus) {}

// Opens one pass over the unfinished sagas of a definition.
type msgOpenSagaRecovery struct{}

func (msgOpenSagaRecovery) name() string { return "OpenSagaRecovery" }

func (msgOpenSagaRecovery) isSpec() {}

// Takes over the next saga of a recovery. Returns the lease of its run, or no lease after the last.
type msgNextRecoveredSaga struct{}

func (msgNextRecoveredSaga) name() string { return "NextRecoveredSaga" }

func (msgNextRecoveredSaga) isAcquisition() {}

// Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
// previous task's function must have ended, and its lease must have been released. The last parts of the lease are the context's `locks`.
//
// The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
// error: release it and request the next task, which fails if the run cannot continue.
type msgNextSagaTask struct{}

func (msgNextSagaTask) name() string { return "NextSagaTask" }

func (msgNextSagaTask) isAcquisition() {}

// Returns the status of a run that has no more tasks, without contacting the store. It is absent only
// if a recovery has skipped the saga.
type msgGetSagaOutcome struct{}

func (msgGetSagaOutcome) name() string { return "GetSagaOutcome" }

func (msgGetSagaOutcome) isRequest(*SagaStatus) {}

// Describes a task, without contacting the store.
type msgDescribeSagaTask struct{}

func (msgDescribeSagaTask) name() string { return "DescribeSagaTask" }

func (msgDescribeSagaTask) isRequest(sagaContext) {}

// Creates a tracer.
type msgOpenTracer struct{}

func (msgOpenTracer) name() string { return "OpenTracer" }

func (msgOpenTracer) isSpec() {}

// The spans of a tracer. It never ends.
type msgSpans struct{}

func (msgSpans) name() string { return "Spans" }

func (msgSpans) isTopic(finishedSpan) {}

// Creates an empty test store.
type msgOpenTestStore struct{}

func (msgOpenTestStore) name() string { return "OpenTestStore" }

func (msgOpenTestStore) isSpec() {}

// Creates a client of a test store.
type msgConnectTestStore struct {
	Client clientSpec `json:"client"`
}

func (msgConnectTestStore) name() string { return "ConnectTestStore" }

func (msgConnectTestStore) isSpec() {}

// Skips time in a test store. The renewals and expiries in between happen before it finishes.
type msgAdvance struct {
	Duration string `json:"duration"`
}

func (msgAdvance) name() string { return "Advance" }

func (msgAdvance) isRequest(struct{}) {}

// Ends all leases of a lock in a test store immediately, and returns whether there was one.
type msgLose struct {
	Name string `json:"name"`
}

func (msgLose) name() string { return "Lose" }

func (msgLose) isRequest(bool) {}

// Starts or ends an outage of a test store.
type msgSetOutage struct {
	Outage bool `json:"outage"`
}

func (msgSetOutage) name() string { return "SetOutage" }

func (msgSetOutage) isRequest(struct{}) {}
