# Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
"""The values that calls return. Durations are in seconds, and times are in UTC."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from leasehold.errors import LockError


class AuditAction(StrEnum):
    """An administrative action on another holder's lease."""

    #: The lease is ended without its holder's cooperation.
    FORCE_RELEASE = "force_release"
    #: The holder is asked to release the lease.
    REQUEST_RELEASE = "request_release"


@dataclass(frozen=True, slots=True)
class AuditEvent:
    """One entry of the audit log. It contains no credentials."""

    #: When it happened.
    at: datetime
    #: The process that performs the action.
    actor: ClientInfo
    #: The action.
    action: AuditAction
    #: The store's URL, without credentials.
    store: str
    #: The lock's name.
    lock: str
    #: The fencing token that was specified or found, if any.
    fencing_token: int | None
    #: The reason that the caller gave.
    reason: str
    #: The affected holder, if it is known.
    holder: ClientInfo | None
    #: The progress or result.
    outcome: AuditOutcome
    #: The error message, if the action failed or was denied.
    error: str | None


class AuditOutcome(StrEnum):
    """The progress or result of an administrative action."""

    #: The action is about to start. Another event reports its result.
    STARTED = "started"
    #: The configuration does not permit the action.
    DENIED = "denied"
    #: The lock was not held, or not with the given fencing token.
    NOT_HELD = "not_held"
    #: The lease was force-released.
    FORCE_RELEASED = "force_released"
    #: The holder was asked, and the lease ended within the grace period.
    RELEASED = "released"
    #: The holder was asked, and still holds the lock.
    STILL_HELD = "still_held"
    #: The action failed, and may or may not have taken effect.
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class CacheEntry:
    """What a cache holds for a key."""

    #: The value, unless the source has none.
    value: bytes | None
    #: Whether the entry is older than its ttl, and is served until it has been refreshed.
    stale: bool


@dataclass(frozen=True, slots=True)
class ClientInfo:
    """The process of a holder or waiter, for diagnostics."""

    #: The host name.
    host: str
    #: The process id, or 0 for another library.
    pid: int
    #: The client's language, such as `python` or `cli`.
    language: str
    #: When the attempt started, by the client's wall clock.
    since: datetime
    #: The free text that the caller gave with its request.
    note: str


@dataclass(frozen=True, slots=True)
class ColumnSql:
    """The fragments for a column that stores a row's fencing token."""

    definition_sql: str
    set_sql: str
    where_sql: str


@dataclass(frozen=True, slots=True)
class CredentialsRequest:
    """A request for the credentials of a new connection."""

    id: int


@dataclass(frozen=True, slots=True)
class DeadlockStats:
    """The counters of one client's deadlock detection in this process."""

    #: The number of checks that were started.
    checks: int
    #: The number of times a check found a cycle, whichever wait was its victim.
    cycles_found: int
    #: The number of this client's waits that failed as deadlock victims.
    victims: int
    #: The number of owners in the longest cycle found.
    max_cycle_len: int
    #: The number of owners in the longest chain of waits, whether or not it was a cycle.
    max_chain_len: int
    #: The most waiters that were blocked by a deadlock whose victim belonged to this client.
    max_blocked_waiters: int
    #: The number of checks that were abandoned after 5 s or at the search depth.
    truncated_checks: int


@dataclass(frozen=True, slots=True)
class Distribution:
    """A summary of durations. All are zero if there are none. Percentiles are estimates."""

    #: The number of durations.
    count: int
    #: Their sum.
    total: float
    #: The median.
    p50: float
    #: The 95th percentile.
    p95: float
    #: The 99th percentile.
    p99: float
    #: The longest.
    max: float


@dataclass(frozen=True, slots=True)
class EachResult:
    """The result for one lock. If it has neither field, the lock is busy."""

    #: The index of the lease's part.
    part: int | None
    error: LockError | None


@dataclass(frozen=True, slots=True)
class EtcdCondition:
    """The comparison for an etcd transaction that is true only while etcd has a lease: the key's create
    revision equals the given one."""

    #: The holder's key.
    key: str
    #: The revision at which the key was created.
    create_revision: int


@dataclass(frozen=True, slots=True)
class FencingConstants:
    """The constants for HTTP and Redis."""

    http_header: str
    http_stale_status: int
    redis_script: str
    #: The start of the script's error for a stale token.
    redis_stale_error: str


@dataclass(frozen=True, slots=True)
class FencingHeader:
    """The content of the HTTP header that carries a fencing token."""

    #: The lock's name.
    lock: str
    #: The lease's fencing token.
    fencing_token: int


@dataclass(frozen=True, slots=True)
class FinishedSpan:
    """A span that has ended."""

    name: str
    #: The W3C `traceparent` of the caller's span.
    parent: str
    #: The `traceparent` of the holder that the call waited for.
    blocker: str | None
    #: In microseconds since the Unix epoch, because JavaScript's dates have only milliseconds.
    start_us: int
    end_us: int
    lock: str
    outcome: str
    fencing_token: int | None
    error: str | None


@dataclass(frozen=True, slots=True)
class HolderInfo:
    """A snapshot of one holder of a lock."""

    #: The mode in which the lock is held.
    mode: LockMode
    #: The number of permits, if the lock is a semaphore.
    permits: int | None
    #: The lease's fencing token. Another library's lock has none.
    fencing_token: int | None
    #: The time until the lease expires, excluding the lock-delay.
    remaining_ttl: float
    #: The time until the store frees the lock, including the lock-delay.
    store_ttl: float
    #: The holder's process.
    client: ClientInfo


@dataclass(frozen=True, slots=True)
class JobRun:
    """A run of a scheduled job. Times are by the clock of the process that ran it."""

    #: The time of the tick.
    scheduled_at: datetime
    #: When the run started.
    started_at: datetime
    #: When the run ended, if that is known.
    finished_at: datetime | None
    #: Whether the run is in progress, or how it ended.
    status: JobStatus
    #: The type of a failed run's error. Its text is only logged, because it may contain secrets.
    error: str | None
    #: The fencing token of the run's lease.
    fencing_token: int
    #: The process that ran it.
    client: ClientInfo


class JobStatus(StrEnum):
    """The state of a run of a scheduled job."""

    #: The run holds the job's lock.
    RUNNING = "running"
    #: The job's function returned.
    SUCCEEDED = "succeeded"
    #: The job's function failed.
    FAILED = "failed"
    #: The run reached the maximum run time.
    TIMED_OUT = "timed_out"
    #: The run was cancelled, or its client was closed before it had finished.
    CANCELLED = "cancelled"
    #: The run's lease ended without an outcome, for example because its process crashed.
    ABANDONED = "abandoned"


@dataclass(frozen=True, slots=True)
class Leader:
    """The current leader of an election."""

    #: The fencing token of its lease, which is greater than that of every earlier leader.
    fencing_token: int
    #: The value that it proclaimed last.
    value: bytes
    #: The leader's process.
    client: ClientInfo


@dataclass(frozen=True, slots=True)
class LeaseDetails:
    """The properties of a single lease that have no getter."""

    mode: LockMode
    #: For a read lease, at least the previous writer's fencing token, and below the next one's.
    epoch: int | None
    #: The owner's id, in hexadecimal.
    owner: str | None
    #: Whether the lease was granted without the store.
    degraded: bool


@dataclass(frozen=True, slots=True)
class LockEvent:
    """Something that happened to one of a client's locks, or to its store."""

    #: What happened.
    kind: LockEventKind
    #: When it happened.
    at: datetime
    #: The lock's name, unless the event is about the store.
    lock: str | None
    #: The fencing token of the lease, if there is one.
    fencing_token: int | None
    #: How long the acquire call took or, after a release or loss, how long the lease was held.
    duration: float | None
    #: The reason of a loss.
    lost_reason: LostReason | None
    #: The error message of a timeout or deadlock, the reason that was given for a force release, or
    #: the URL of the store that is down or up, without credentials.
    detail: str | None
    #: The number of events that this subscriber missed just before this one, because it was slow.
    dropped: int


class LockEventKind(StrEnum):
    """What happened to a lock or a store."""

    #: A caller got a lease.
    ACQUIRED = "acquired"
    #: A holder released or detached its lease. A loss follows if the store then reports that the
    #: lease had already ended.
    RELEASED = "released"
    #: A wait expired. A call that does not wait has no such event.
    TIMED_OUT = "timed_out"
    #: A lease ended before its release.
    LOST = "lost"
    #: A renewal failed or got no response. It is retried until the lease's deadline.
    RENEWAL_FAILED = "renewal_failed"
    #: An acquire failed as the victim of a deadlock.
    DEADLOCK = "deadlock"
    #: This client force-released a lease. Its holder's client reports a loss.
    FORCE_RELEASED = "force_released"
    #: Two consecutive requests found the store unavailable.
    STORE_DOWN = "store_down"
    #: The store responds again.
    STORE_UP = "store_up"


@dataclass(frozen=True, slots=True)
class LockInfo:
    """A snapshot of one lock's holders and waiters."""

    #: The lock's name.
    name: str
    #: Up to 100 holders. Empty if the lock is free.
    holders: tuple[HolderInfo, ...]
    #: The total number of holders, including those that are not listed.
    holder_count: int
    #: Up to 100 waiters in queue order, except that readers may be listed last.
    waiters: tuple[WaiterInfo, ...]
    #: The total number of waiters, including those that are not listed.
    waiter_count: int


class LockMode(StrEnum):
    """How a lock is held."""

    #: By one holder.
    EXCLUSIVE = "exclusive"
    #: Together with other readers, but no writer.
    SHARED = "shared"
    #: As permits of a semaphore.
    PERMITS = "permits"


@dataclass(frozen=True, slots=True)
class LockStats:
    """What a client has done with a lock, or with all of its locks, in this process."""

    #: The lock's name. It is empty for the total.
    name: str
    #: The number of acquire calls that have ended, whatever their outcome.
    calls: int
    #: The number of calls that returned a lease.
    acquires: int
    #: The number of calls that found the lock busy and did not wait.
    busy: int
    #: The number of calls whose wait expired.
    timeouts: int
    #: The number of calls that failed as deadlock victims.
    deadlocks: int
    #: The number of calls that failed for another reason, except for a cancellation.
    failures: int
    #: The number of leases that ended before their release.
    losses: int
    #: The number of leases that are held now.
    held: int
    #: The number of acquire calls in progress.
    waiting: int
    #: The durations of the calls that returned a lease.
    acquire_time: Distribution
    #: The durations of the calls that waited for another holder, whatever their outcome.
    wait_time: Distribution
    #: How long the leases that have ended were held.
    hold_time: Distribution


@dataclass(frozen=True, slots=True)
class LockUsage:
    """This process's use of one lock through a manager."""

    #: The lock's name.
    name: str
    #: The number of leases that are held.
    held: int
    #: The number of acquire calls in flight.
    waiting: int
    #: The number of lock objects, plus leases that have ended but were not collected yet.
    idle: int
    #: When the lock was last requested, granted, released or lost. Absent if it never was.
    last_used: datetime | None


@dataclass(frozen=True, slots=True)
class LogEvent:
    """One log event."""

    level: LogLevel
    #: The message, followed by its fields as `name=value`.
    message: str


class LogLevel(StrEnum):
    """The severity of a log event."""

    #: A retry, or a failure without consequences.
    DEBUG = "debug"
    #: A choice that the library made, or a fault that it has handled or reported to the caller.
    INFO = "info"
    #: A problem of which no caller is told, such as a long wait, and any lost lease.
    WARN = "warn"
    #: A failure of a listener or of the audit log.
    ERROR = "error"


class LostReason(StrEnum):
    """Why a lease ended before its release."""

    #: It was not renewed in time, because the process was paused or the lease is non-renewing.
    EXPIRED = "expired"
    #: It was force-released.
    REVOKED = "revoked"
    #: Another holder has the lock, with a newer fencing token.
    SUPERSEDED = "superseded"
    #: The store did not respond to renewals before the lease's deadline.
    STORE_UNREACHABLE = "store_unreachable"
    #: The store session that the lease belonged to has ended.
    SESSION_EXPIRED = "session_expired"
    #: It reached its maximum hold time.
    MAX_HOLD = "max_hold"
    #: It belongs to the parent of this forked process.
    FORKED = "forked"
    #: The client was closed, or the process is exiting.
    SHUTDOWN = "shutdown"
    #: It was degraded, and the store is available again.
    STORE_RECOVERED = "store_recovered"
    #: The lock's Redis key has a value that leasehold did not write, such as the application's own data.
    OVERWRITTEN = "overwritten"


@dataclass(frozen=True, slots=True)
class MetricFamily:
    """One metric, with all of its series."""

    #: The Prometheus name, without a counter's `_total`.
    name: str
    help: str
    kind: MetricKind
    #: The upper bounds of a histogram's buckets. One more bucket has no bound.
    bounds: tuple[float, ...]
    series: tuple[MetricSeries, ...]


class MetricKind(StrEnum):
    """The type of a metric."""

    #: A count that only increases.
    COUNTER = "counter"
    #: A current value.
    GAUGE = "gauge"
    #: A distribution of durations, in seconds.
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class MetricSeries:
    """The value of a metric for one combination of labels."""

    label_names: tuple[str, ...]
    label_values: tuple[str, ...]
    #: The value, or the sum of a histogram.
    value: float
    #: The count in each bucket of a histogram. They are not cumulative.
    buckets: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class RateDecision:
    """A rate limiter's response to a request for permits."""

    #: Whether the permits were available. A denied request takes none.
    allowed: bool
    #: How many permits are available after this request.
    remaining: int
    #: How long until the same request is allowed, unless others take permits first. Zero if it was
    #: allowed.
    retry_after: float


@dataclass(frozen=True, slots=True)
class ReleaseRequest:
    """A request to release a lease, as its holder receives it."""

    #: The process that made the request.
    requester: ClientInfo
    #: The requester's reason.
    reason: str
    #: The time that was left on receipt. After it, the requester may force-release the lease.
    grace_period: float


class ReleaseStatus(StrEnum):
    """The outcome of releasing a lease."""

    #: The lease was released. A reentrant lock stays held until its owner's last lease is released.
    RELEASED = "released"
    #: The store has not confirmed the release. It is retried in the background.
    PENDING = "pending"
    #: The lease was lost before the release, so another holder may have had the lock since.
    LOST = "lost"
    #: The lease had already been released or detached.
    ALREADY_RELEASED = "already_released"

    def __bool__(self) -> bool:
        """Returns ``self in ("released", "pending")``."""
        return self in ("released", "pending")


@dataclass(frozen=True, slots=True)
class RequestReleaseResult:
    """The result of a release request."""

    #: The outcome.
    status: RequestReleaseStatus
    #: The lease's fencing token, or the lowest of several. Absent if the lock was not held.
    fencing_token: int | None
    #: The process that holds or held that lease.
    holder: ClientInfo | None
    #: The fencing tokens of the other holders that were asked and still hold the lock.
    others: tuple[int, ...]

    def __bool__(self) -> bool:
        """Returns ``self.status != "still_held"``."""
        return self.status != "still_held"


class RequestReleaseStatus(StrEnum):
    """The outcome of a release request."""

    #: The lock was not held, or not with the given fencing token.
    NOT_HELD = "not_held"
    #: The lease ended within the grace period, by release or otherwise.
    RELEASED = "released"
    #: The grace period has passed, and the lock is still held.
    STILL_HELD = "still_held"
    #: The holder did not release the lock in time, so a manager's `revoke` force-released it.
    FORCE_RELEASED = "force_released"


@dataclass(frozen=True, slots=True)
class SagaContext:
    """One attempt of a step's action or compensation."""

    #: The id with which the saga was started.
    saga_id: str
    #: The step's name.
    step: str
    #: Whether this is an attempt of the compensation instead of the action.
    is_compensation: bool
    #: The number of this attempt, from 1.
    attempt: int
    #: The same for all attempts of this action or compensation, and different for every other.
    idempotency_key: str
    #: The idempotency key of the step's action, with which a compensation can find its effects.
    action_key: str
    #: Greater than the tokens of all earlier attempts in this saga, unless the store issues none.
    fencing_token: int | None
    #: The saga's input, if it has one.
    input: bytes | None
    #: The results of the actions that succeeded, in order. The step that failed has none, but is
    #: compensated too.
    results: tuple[SagaStepResult, ...]
    #: The locks that are held for this step and the earlier ones.
    locks: tuple[SagaLock, ...]


@dataclass(frozen=True, slots=True)
class SagaLock:
    """A lock that a saga holds."""

    #: The lock's name.
    name: str
    #: The fencing token of its lease, unless the store issues none.
    fencing_token: int | None


class SagaState(StrEnum):
    """The state of a saga."""

    #: Actions remain to be run.
    RUNNING = "running"
    #: An action has failed, and compensations remain to be run.
    COMPENSATING = "compensating"
    #: Every action has succeeded.
    COMPLETED = "completed"
    #: An action has failed, and every step that had started was compensated.
    COMPENSATED = "compensated"
    #: A compensation has failed. The saga stays in this state until it is retried.
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class SagaStatus:
    """A snapshot of one saga."""

    #: The id with which it was started.
    id: str
    #: Its state.
    state: SagaState
    #: The step that is due, or whose compensation failed. Absent if it is completed or compensated.
    step: str | None
    #: The number of attempts of that action or compensation so far.
    attempts: int
    #: The input with which it was started, if it has one.
    input: bytes | None
    #: The results of the actions that succeeded, in order.
    results: tuple[SagaStepResult, ...]
    #: The step whose action failed, which caused the compensation.
    failed_step: str | None
    #: The error of that action's last attempt.
    cause: str | None
    #: The error of the last failed attempt of `step`.
    last_error: str | None


@dataclass(frozen=True, slots=True)
class SagaStepResult:
    """The result of a step whose action succeeded."""

    #: The step's name.
    step: str
    #: What its action returned, unless that was nothing.
    value: bytes | None


@dataclass(frozen=True, slots=True)
class ServiceInstance:
    """A live instance of a service."""

    #: The id, which is unique among the service's live instances.
    id: str
    #: The metadata that it published last, sorted by key.
    metadata: tuple[ServiceMetadataEntry, ...]
    #: The fencing token of its lease, which is greater than that of every earlier instance with
    #: this id.
    fencing_token: int
    #: The instance's process.
    client: ClientInfo


@dataclass(frozen=True, slots=True)
class ServiceMetadataEntry:
    """One entry of an instance's metadata."""

    #: The key.
    key: str
    #: The value.
    value: str


@dataclass(frozen=True, slots=True)
class Stats:
    """A snapshot of a client's statistics."""

    #: The statistics of all locks together.
    total: LockStats
    #: Up to 512 locks, ordered by their number of calls, hottest first. If more names are used, those
    #: with the fewest recent calls are forgotten.
    locks: tuple[LockStats, ...]


@dataclass(frozen=True, slots=True)
class StoreHealth:
    """The result of one store's health check."""

    #: The store's name in the configuration.
    store: str
    #: Its URL, without credentials.
    url: str
    #: How long it took to respond. Absent if it did not.
    round_trip: float | None
    #: Why it did not respond.
    error: LockError | None
    #: The number of leases that this process holds in it through the manager.
    held: int
    #: The number of this process's acquire calls that are in flight there.
    waiting: int

    def __bool__(self) -> bool:
        """Returns ``self.error is None``."""
        return self.error is None


@dataclass(frozen=True, slots=True)
class StoreLockInfo:
    """A lock in one of a manager's stores."""

    #: The store's name in the configuration.
    store: str
    #: The lock's holders and waiters.
    lock: LockInfo


@dataclass(frozen=True, slots=True)
class TableSql:
    """The statements for a table of fencing tokens."""

    create: str
    #: To be run in order, each with the resource and the token. The last changes one row, or none if
    #: the token is stale.
    validate: tuple[str, ...]
    remove: str


@dataclass(frozen=True, slots=True)
class TtlEstimate:
    """A recommended ttl and wait, with the statistics behind them."""

    #: The recommended ttl, from 1 s to 30 s. It is 30 s until five holds have been recorded.
    ttl: float
    #: The recommended wait, from 1 s to 30 s. It is never less than the ttl.
    wait: float
    #: The number of recent holds that the estimate is based on, at most 50.
    samples: int
    #: The 95th percentile of the recent hold times.
    hold_p95: float
    #: The 95th percentile of the recent wait times.
    wait_p95: float
    #: The fraction of recent acquires that had to wait, from 0 to 1.
    contention: float
    #: All of the above as one line.
    summary: str


@dataclass(frozen=True, slots=True)
class WaiterInfo:
    """A snapshot of one waiter for a lock."""

    #: The requested mode.
    mode: LockMode
    #: The requested number of permits, if the lock is a semaphore.
    permits: int | None
    #: The waiter's process.
    client: ClientInfo
