// Code generated from bindings/ffi/src/features by `make stubs`. DO NOT EDIT.

package leasehold

import "time"

// auditAction is an administrative action on another holder's lease.
type auditAction string

// The values of auditAction.
const (
	// The lease is ended without its holder's cooperation.
	auditActionForceRelease auditAction = "force_release"

	// The holder is asked to release the lease.
	auditActionRequestRelease auditAction = "request_release"
)

// auditEvent is one entry of the audit log. It contains no credentials.
type auditEvent struct {
	// When it happened.
	At time.Time `json:"at"`

	// The process that performs the action.
	Actor ClientInfo `json:"actor"`

	// The action.
	Action auditAction `json:"action"`

	// The store's URL, without credentials.
	Store string `json:"store"`

	// The lock's name.
	Lock string `json:"lock"`

	// The fencing token that was specified or found, if any.
	FencingToken *int64 `json:"fencing_token,omitzero"`

	// The reason that the caller gave.
	Reason string `json:"reason"`

	// The affected holder, if it is known.
	Holder *ClientInfo `json:"holder,omitzero"`

	// The progress or result.
	Outcome auditOutcome `json:"outcome"`

	// The error message, if the action failed or was denied.
	Error string `json:"error,omitzero"`
}

// auditOutcome is the progress or result of an administrative action.
type auditOutcome string

// The values of auditOutcome.
const (
	// The action is about to start. Another event reports its result.
	auditOutcomeStarted auditOutcome = "started"

	// The configuration does not permit the action.
	auditOutcomeDenied auditOutcome = "denied"

	// The lock was not held, or not with the given fencing token.
	auditOutcomeNotHeld auditOutcome = "not_held"

	// The lease was force-released.
	auditOutcomeForceReleased auditOutcome = "force_released"

	// The holder was asked, and the lease ended within the grace period.
	auditOutcomeReleased auditOutcome = "released"

	// The holder was asked, and still holds the lock.
	auditOutcomeStillHeld auditOutcome = "still_held"

	// The action failed, and may or may not have taken effect.
	auditOutcomeFailed auditOutcome = "failed"
)

// cacheEntry is what a cache holds for a key.
type cacheEntry struct {
	// The value, unless the source has none.
	Value []byte `json:"value,omitzero"`

	// Whether the entry is older than its ttl, and is served until it has been refreshed.
	Stale bool `json:"stale"`
}

// ClientInfo is the process of a holder or waiter, for diagnostics.
type ClientInfo struct {
	// The host name.
	Host string `json:"host"`

	// The process id, or 0 for another library.
	PID int `json:"pid"`

	// The client's language, such as `python` or `cli`.
	Language string `json:"language"`

	// When the attempt started, by the client's wall clock.
	Since time.Time `json:"since"`

	// The free text that the caller gave with its request.
	Note string `json:"note"`
}

// columnSQL is the fragments for a column that stores a row's fencing token.
type columnSQL struct {
	DefinitionSQL string `json:"definition_sql"`

	SetSQL string `json:"set_sql"`

	WhereSQL string `json:"where_sql"`
}

// credentialsRequest is a request for the credentials of a new connection.
type credentialsRequest struct {
	ID int64 `json:"id"`
}

// DeadlockStats is the counters of one client's deadlock detection in this process.
type DeadlockStats struct {
	// The number of checks that were started.
	Checks int64 `json:"checks"`

	// The number of times a check found a cycle, whichever wait was its victim.
	CyclesFound int64 `json:"cycles_found"`

	// The number of this client's waits that failed as deadlock victims.
	Victims int64 `json:"victims"`

	// The number of owners in the longest cycle found.
	MaxCycleLen int64 `json:"max_cycle_len"`

	// The number of owners in the longest chain of waits, whether or not it was a cycle.
	MaxChainLen int64 `json:"max_chain_len"`

	// The most waiters that were blocked by a deadlock whose victim belonged to this client.
	MaxBlockedWaiters int64 `json:"max_blocked_waiters"`

	// The number of checks that were abandoned after 5 s or at the search depth.
	TruncatedChecks int64 `json:"truncated_checks"`
}

// Distribution is a summary of durations. All are zero if there are none. Percentiles are estimates.
type Distribution struct {
	// The number of durations.
	Count int64 `json:"count"`

	// Their sum.
	Total time.Duration `json:"total"`

	// The median.
	P50 time.Duration `json:"p50"`

	// The 95th percentile.
	P95 time.Duration `json:"p95"`

	// The 99th percentile.
	P99 time.Duration `json:"p99"`

	// The longest.
	Max time.Duration `json:"max"`
}

// eachResult is the result for one lock. If it has neither field, the lock is busy.
type eachResult struct {
	// The index of the lease's part.
	Part *int `json:"part,omitzero"`

	Error *Error `json:"error,omitzero"`
}

// etcdCondition is the comparison for an etcd transaction that is true only while etcd has a lease: the key's create
// revision equals the given one.
type etcdCondition struct {
	// The holder's key.
	Key string `json:"key"`

	// The revision at which the key was created.
	CreateRevision int64 `json:"create_revision"`
}

// fencingConstants is the constants for HTTP and Redis.
type fencingConstants struct {
	HTTPHeader string `json:"http_header"`

	HTTPStaleStatus int `json:"http_stale_status"`

	RedisScript string `json:"redis_script"`

	// The start of the script's error for a stale token.
	RedisStaleError string `json:"redis_stale_error"`
}

// fencingHeader is the content of the HTTP header that carries a fencing token.
type fencingHeader struct {
	// The lock's name.
	Lock string `json:"lock"`

	// The lease's fencing token.
	FencingToken int64 `json:"fencing_token"`
}

// finishedSpan is a span that has ended.
type finishedSpan struct {
	Name string `json:"name"`

	// The W3C `traceparent` of the caller's span.
	Parent string `json:"parent"`

	// The `traceparent` of the holder that the call waited for.
	Blocker string `json:"blocker,omitzero"`

	// In microseconds since the Unix epoch, because JavaScript's dates have only milliseconds.
	StartUs int64 `json:"start_us"`

	EndUs int64 `json:"end_us"`

	Lock string `json:"lock"`

	Outcome string `json:"outcome"`

	FencingToken *int64 `json:"fencing_token,omitzero"`

	Error string `json:"error,omitzero"`
}

// HolderInfo is a snapshot of one holder of a lock.
type HolderInfo struct {
	// The mode in which the lock is held.
	Mode LockMode `json:"mode"`

	// The number of permits, if the lock is a semaphore.
	Permits *int `json:"permits,omitzero"`

	// The lease's fencing token. Another library's lock has none.
	FencingToken *int64 `json:"fencing_token,omitzero"`

	// The time until the lease expires, excluding the lock-delay.
	RemainingTTL time.Duration `json:"remaining_ttl"`

	// The time until the store frees the lock, including the lock-delay.
	StoreTTL time.Duration `json:"store_ttl"`

	// The holder's process.
	Client ClientInfo `json:"client"`
}

// JobRun is a run of a scheduled job. Times are by the clock of the process that ran it.
type JobRun struct {
	// The time of the tick.
	ScheduledAt time.Time `json:"scheduled_at"`

	// When the run started.
	StartedAt time.Time `json:"started_at"`

	// When the run ended, if that is known.
	FinishedAt *time.Time `json:"finished_at,omitzero"`

	// Whether the run is in progress, or how it ended.
	Status JobStatus `json:"status"`

	// The type of a failed run's error. Its text is only logged, because it may contain secrets.
	Error string `json:"error,omitzero"`

	// The fencing token of the run's lease.
	FencingToken int64 `json:"fencing_token"`

	// The process that ran it.
	Client ClientInfo `json:"client"`
}

// JobStatus is the state of a run of a scheduled job.
type JobStatus string

// The values of JobStatus.
const (
	// The run holds the job's lock.
	JobStatusRunning JobStatus = "running"

	// The job's function returned.
	JobStatusSucceeded JobStatus = "succeeded"

	// The job's function failed.
	JobStatusFailed JobStatus = "failed"

	// The run reached the maximum run time.
	JobStatusTimedOut JobStatus = "timed_out"

	// The run was cancelled, or its client was closed before it had finished.
	JobStatusCancelled JobStatus = "cancelled"

	// The run's lease ended without an outcome, for example because its process crashed.
	JobStatusAbandoned JobStatus = "abandoned"
)

// Leader is the current leader of an election.
type Leader struct {
	// The fencing token of its lease, which is greater than that of every earlier leader.
	FencingToken int64 `json:"fencing_token"`

	// The value that it proclaimed last.
	Value []byte `json:"value"`

	// The leader's process.
	Client ClientInfo `json:"client"`
}

// leaseDetails is the properties of a single lease that have no getter.
type leaseDetails struct {
	Mode LockMode `json:"mode"`

	// For a read lease, at least the previous writer's fencing token, and below the next one's.
	Epoch *int64 `json:"epoch,omitzero"`

	// The owner's id, in hexadecimal.
	Owner string `json:"owner,omitzero"`

	// Whether the lease was granted without the store.
	Degraded bool `json:"degraded"`
}

// LockEvent is something that happened to one of a client's locks, or to its store.
type LockEvent struct {
	// What happened.
	Kind LockEventKind `json:"kind"`

	// When it happened.
	At time.Time `json:"at"`

	// The lock's name, unless the event is about the store.
	Lock string `json:"lock,omitzero"`

	// The fencing token of the lease, if there is one.
	FencingToken *int64 `json:"fencing_token,omitzero"`

	// How long the acquire call took or, after a release or loss, how long the lease was held.
	Duration *time.Duration `json:"duration,omitzero"`

	// The reason of a loss.
	LostReason *LostReason `json:"lost_reason,omitzero"`

	// The error message of a timeout or deadlock, the reason that was given for a force release, or
	// the URL of the store that is down or up, without credentials.
	Detail string `json:"detail,omitzero"`

	// The number of events that this subscriber missed just before this one, because it was slow.
	Dropped int64 `json:"dropped"`
}

// LockEventKind is what happened to a lock or a store.
type LockEventKind string

// The values of LockEventKind.
const (
	// A caller got a lease.
	LockEventKindAcquired LockEventKind = "acquired"

	// A holder released or detached its lease. A loss follows if the store then reports that the
	// lease had already ended.
	LockEventKindReleased LockEventKind = "released"

	// A wait expired. A call that does not wait has no such event.
	LockEventKindTimedOut LockEventKind = "timed_out"

	// A lease ended before its release.
	LockEventKindLost LockEventKind = "lost"

	// A renewal failed or got no response. It is retried until the lease's deadline.
	LockEventKindRenewalFailed LockEventKind = "renewal_failed"

	// An acquire failed as the victim of a deadlock.
	LockEventKindDeadlock LockEventKind = "deadlock"

	// This client force-released a lease. Its holder's client reports a loss.
	LockEventKindForceReleased LockEventKind = "force_released"

	// Two consecutive requests found the store unavailable.
	LockEventKindStoreDown LockEventKind = "store_down"

	// The store responds again.
	LockEventKindStoreUp LockEventKind = "store_up"
)

// LockInfo is a snapshot of one lock's holders and waiters.
type LockInfo struct {
	// The lock's name.
	Name string `json:"name"`

	// Up to 100 holders. Empty if the lock is free.
	Holders []HolderInfo `json:"holders"`

	// The total number of holders, including those that are not listed.
	HolderCount int64 `json:"holder_count"`

	// Up to 100 waiters in queue order, except that readers may be listed last.
	Waiters []WaiterInfo `json:"waiters"`

	// The total number of waiters, including those that are not listed.
	WaiterCount int64 `json:"waiter_count"`
}

// LockMode is how a lock is held.
type LockMode string

// The values of LockMode.
const (
	// By one holder.
	LockModeExclusive LockMode = "exclusive"

	// Together with other readers, but no writer.
	LockModeShared LockMode = "shared"

	// As permits of a semaphore.
	LockModePermits LockMode = "permits"
)

// LockStats is what a client has done with a lock, or with all of its locks, in this process.
type LockStats struct {
	// The lock's name. It is empty for the total.
	Name string `json:"name"`

	// The number of acquire calls that have ended, whatever their outcome.
	Calls int64 `json:"calls"`

	// The number of calls that returned a lease.
	Acquires int64 `json:"acquires"`

	// The number of calls that found the lock busy and did not wait.
	Busy int64 `json:"busy"`

	// The number of calls whose wait expired.
	Timeouts int64 `json:"timeouts"`

	// The number of calls that failed as deadlock victims.
	Deadlocks int64 `json:"deadlocks"`

	// The number of calls that failed for another reason, except for a cancellation.
	Failures int64 `json:"failures"`

	// The number of leases that ended before their release.
	Losses int64 `json:"losses"`

	// The number of leases that are held now.
	Held int64 `json:"held"`

	// The number of acquire calls in progress.
	Waiting int64 `json:"waiting"`

	// The durations of the calls that returned a lease.
	AcquireTime Distribution `json:"acquire_time"`

	// The durations of the calls that waited for another holder, whatever their outcome.
	WaitTime Distribution `json:"wait_time"`

	// How long the leases that have ended were held.
	HoldTime Distribution `json:"hold_time"`
}

// LockUsage is this process's use of one lock through a manager.
type LockUsage struct {
	// The lock's name.
	Name string `json:"name"`

	// The number of leases that are held.
	Held int64 `json:"held"`

	// The number of acquire calls in flight.
	Waiting int64 `json:"waiting"`

	// The number of lock objects, plus leases that have ended but were not collected yet.
	Idle int64 `json:"idle"`

	// When the lock was last requested, granted, released or lost. Absent if it never was.
	LastUsed *time.Time `json:"last_used,omitzero"`
}

// logEvent is one log event.
type logEvent struct {
	Level logLevel `json:"level"`

	// The message, followed by its fields as `name=value`.
	Message string `json:"message"`
}

// logLevel is the severity of a log event.
type logLevel string

// The values of logLevel.
const (
	// A retry, or a failure without consequences.
	logLevelDebug logLevel = "debug"

	// A choice that the library made, or a fault that it has handled or reported to the caller.
	logLevelInfo logLevel = "info"

	// A problem of which no caller is told, such as a long wait, and any lost lease.
	logLevelWarn logLevel = "warn"

	// A failure of a listener or of the audit log.
	logLevelError logLevel = "error"
)

// LostReason is why a lease ended before its release.
type LostReason string

// The values of LostReason.
const (
	// It was not renewed in time, because the process was paused or the lease is non-renewing.
	LostReasonExpired LostReason = "expired"

	// It was force-released.
	LostReasonRevoked LostReason = "revoked"

	// Another holder has the lock, with a newer fencing token.
	LostReasonSuperseded LostReason = "superseded"

	// The store did not respond to renewals before the lease's deadline.
	LostReasonStoreUnreachable LostReason = "store_unreachable"

	// The store session that the lease belonged to has ended.
	LostReasonSessionExpired LostReason = "session_expired"

	// It reached its maximum hold time.
	LostReasonMaxHold LostReason = "max_hold"

	// It belongs to the parent of this forked process.
	LostReasonForked LostReason = "forked"

	// The client was closed, or the process is exiting.
	LostReasonShutdown LostReason = "shutdown"

	// It was degraded, and the store is available again.
	LostReasonStoreRecovered LostReason = "store_recovered"

	// The lock's Redis key has a value that leasehold did not write, such as the application's own data.
	LostReasonOverwritten LostReason = "overwritten"
)

// metricFamily is one metric, with all of its series.
type metricFamily struct {
	// The Prometheus name, without a counter's `_total`.
	Name string `json:"name"`

	Help string `json:"help"`

	Kind metricKind `json:"kind"`

	// The upper bounds of a histogram's buckets. One more bucket has no bound.
	Bounds []float64 `json:"bounds"`

	Series []metricSeries `json:"series"`
}

// metricKind is the type of a metric.
type metricKind string

// The values of metricKind.
const (
	// A count that only increases.
	metricKindCounter metricKind = "counter"

	// A current value.
	metricKindGauge metricKind = "gauge"

	// A distribution of durations, in seconds.
	metricKindHistogram metricKind = "histogram"
)

// metricSeries is the value of a metric for one combination of labels.
type metricSeries struct {
	LabelNames []string `json:"label_names"`

	LabelValues []string `json:"label_values"`

	// The value, or the sum of a histogram.
	Value float64 `json:"value"`

	// The count in each bucket of a histogram. They are not cumulative.
	Buckets []int64 `json:"buckets"`
}

// RateDecision is a rate limiter's response to a request for permits.
type RateDecision struct {
	// Whether the permits were available. A denied request takes none.
	Allowed bool `json:"allowed"`

	// How many permits are available after this request.
	Remaining int64 `json:"remaining"`

	// How long until the same request is allowed, unless others take permits first. Zero if it was
	// allowed.
	RetryAfter time.Duration `json:"retry_after"`
}

// ReleaseRequest is a request to release a lease, as its holder receives it.
type ReleaseRequest struct {
	// The process that made the request.
	Requester ClientInfo `json:"requester"`

	// The requester's reason.
	Reason string `json:"reason"`

	// The time that was left on receipt. After it, the requester may force-release the lease.
	GracePeriod time.Duration `json:"grace_period"`
}

// ReleaseStatus is the outcome of releasing a lease.
type ReleaseStatus string

// The values of ReleaseStatus.
const (
	// The lease was released. A reentrant lock stays held until its owner's last lease is released.
	ReleaseStatusReleased ReleaseStatus = "released"

	// The store has not confirmed the release. It is retried in the background.
	ReleaseStatusPending ReleaseStatus = "pending"

	// The lease was lost before the release, so another holder may have had the lock since.
	ReleaseStatusLost ReleaseStatus = "lost"

	// The lease had already been released or detached.
	ReleaseStatusAlreadyReleased ReleaseStatus = "already_released"
)

// RequestReleaseResult is the result of a release request.
type RequestReleaseResult struct {
	// The outcome.
	Status RequestReleaseStatus `json:"status"`

	// The lease's fencing token, or the lowest of several. Absent if the lock was not held.
	FencingToken *int64 `json:"fencing_token,omitzero"`

	// The process that holds or held that lease.
	Holder *ClientInfo `json:"holder,omitzero"`

	// The fencing tokens of the other holders that were asked and still hold the lock.
	Others []int64 `json:"others"`
}

// RequestReleaseStatus is the outcome of a release request.
type RequestReleaseStatus string

// The values of RequestReleaseStatus.
const (
	// The lock was not held, or not with the given fencing token.
	RequestReleaseStatusNotHeld RequestReleaseStatus = "not_held"

	// The lease ended within the grace period, by release or otherwise.
	RequestReleaseStatusReleased RequestReleaseStatus = "released"

	// The grace period has passed, and the lock is still held.
	RequestReleaseStatusStillHeld RequestReleaseStatus = "still_held"

	// The holder did not release the lock in time, so a manager's `revoke` force-released it.
	RequestReleaseStatusForceReleased RequestReleaseStatus = "force_released"
)

// sagaContext is one attempt of a step's action or compensation.
type sagaContext struct {
	// The id with which the saga was started.
	SagaID string `json:"saga_id"`

	// The step's name.
	Step string `json:"step"`

	// Whether this is an attempt of the compensation instead of the action.
	IsCompensation bool `json:"is_compensation"`

	// The number of this attempt, from 1.
	Attempt int `json:"attempt"`

	// The same for all attempts of this action or compensation, and different for every other.
	IdempotencyKey string `json:"idempotency_key"`

	// The idempotency key of the step's action, with which a compensation can find its effects.
	ActionKey string `json:"action_key"`

	// Greater than the tokens of all earlier attempts in this saga, unless the store issues none.
	FencingToken *int64 `json:"fencing_token,omitzero"`

	// The saga's input, if it has one.
	Input []byte `json:"input,omitzero"`

	// The results of the actions that succeeded, in order. The step that failed has none, but is
	// compensated too.
	Results []SagaStepResult `json:"results"`

	// The locks that are held for this step and the earlier ones.
	Locks []sagaLock `json:"locks"`
}

// sagaLock is a lock that a saga holds.
type sagaLock struct {
	// The lock's name.
	Name string `json:"name"`

	// The fencing token of its lease, unless the store issues none.
	FencingToken *int64 `json:"fencing_token,omitzero"`
}

// SagaState is the state of a saga.
type SagaState string

// The values of SagaState.
const (
	// Actions remain to be run.
	SagaStateRunning SagaState = "running"

	// An action has failed, and compensations remain to be run.
	SagaStateCompensating SagaState = "compensating"

	// Every action has succeeded.
	SagaStateCompleted SagaState = "completed"

	// An action has failed, and every step that had started was compensated.
	SagaStateCompensated SagaState = "compensated"

	// A compensation has failed. The saga stays in this state until it is retried.
	SagaStateFailed SagaState = "failed"
)

// SagaStatus is a snapshot of one saga.
type SagaStatus struct {
	// The id with which it was started.
	ID string `json:"id"`

	// Its state.
	State SagaState `json:"state"`

	// The step that is due, or whose compensation failed. Absent if it is completed or compensated.
	Step string `json:"step,omitzero"`

	// The number of attempts of that action or compensation so far.
	Attempts int `json:"attempts"`

	// The input with which it was started, if it has one.
	Input []byte `json:"input,omitzero"`

	// The results of the actions that succeeded, in order.
	Results []SagaStepResult `json:"results"`

	// The step whose action failed, which caused the compensation.
	FailedStep string `json:"failed_step,omitzero"`

	// The error of that action's last attempt.
	Cause string `json:"cause,omitzero"`

	// The error of the last failed attempt of `step`.
	LastError string `json:"last_error,omitzero"`
}

// SagaStepResult is the result of a step whose action succeeded.
type SagaStepResult struct {
	// The step's name.
	Step string `json:"step"`

	// What its action returned, unless that was nothing.
	Value []byte `json:"value,omitzero"`
}

// ServiceInstance is a live instance of a service.
type ServiceInstance struct {
	// The id, which is unique among the service's live instances.
	ID string `json:"id"`

	// The metadata that it published last, sorted by key.
	Metadata []ServiceMetadataEntry `json:"metadata"`

	// The fencing token of its lease, which is greater than that of every earlier instance with
	// this id.
	FencingToken int64 `json:"fencing_token"`

	// The instance's process.
	Client ClientInfo `json:"client"`
}

// ServiceMetadataEntry is one entry of an instance's metadata.
type ServiceMetadataEntry struct {
	// The key.
	Key string `json:"key"`

	// The value.
	Value string `json:"value"`
}

// Stats is a snapshot of a client's statistics.
type Stats struct {
	// The statistics of all locks together.
	Total LockStats `json:"total"`

	// Up to 512 locks, ordered by their number of calls, hottest first. If more names are used, those
	// with the fewest recent calls are forgotten.
	Locks []LockStats `json:"locks"`
}

// StoreHealth is the result of one store's health check.
type StoreHealth struct {
	// The store's name in the configuration.
	Store string `json:"store"`

	// Its URL, without credentials.
	URL string `json:"url"`

	// How long it took to respond. Absent if it did not.
	RoundTrip *time.Duration `json:"round_trip,omitzero"`

	// Why it did not respond.
	Error *Error `json:"error,omitzero"`

	// The number of leases that this process holds in it through the manager.
	Held int64 `json:"held"`

	// The number of this process's acquire calls that are in flight there.
	Waiting int64 `json:"waiting"`
}

// StoreLockInfo is a lock in one of a manager's stores.
type StoreLockInfo struct {
	// The store's name in the configuration.
	Store string `json:"store"`

	// The lock's holders and waiters.
	Lock LockInfo `json:"lock"`
}

// tableSQL is the statements for a table of fencing tokens.
type tableSQL struct {
	Create string `json:"create"`

	// To be run in order, each with the resource and the token. The last changes one row, or none if
	// the token is stale.
	Validate []string `json:"validate"`

	Remove string `json:"remove"`
}

// TTLEstimate is a recommended ttl and wait, with the statistics behind them.
type TTLEstimate struct {
	// The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded.
	TTL time.Duration `json:"ttl"`

	// The recommended wait, from 1 s to 30 s. It is never less than the ttl.
	Wait time.Duration `json:"wait"`

	// The number of recent holds that the estimate is based on, at most 50.
	Samples int `json:"samples"`

	// The 95th percentile of the recent hold times.
	HoldP95 time.Duration `json:"hold_p95"`

	// The 95th percentile of the recent wait times.
	WaitP95 time.Duration `json:"wait_p95"`

	// The fraction of recent acquires that had to wait, from 0 to 1.
	Contention float64 `json:"contention"`

	// All of the above as one line.
	Summary string `json:"summary"`
}

// WaiterInfo is a snapshot of one waiter for a lock.
type WaiterInfo struct {
	// The requested mode.
	Mode LockMode `json:"mode"`

	// The requested number of permits, if the lock is a semaphore.
	Permits *int `json:"permits,omitzero"`

	// The waiter's process.
	Client ClientInfo `json:"client"`
}
