# Generated from bindings/ffi/src/features by `make stubs`. Do not edit.
"""Encodes the messages to the native module, and decodes their results."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Any, Generic, Literal, NotRequired, TypeAlias, TypedDict, TypeVar

from leasehold import records
from leasehold.errors import LockError, from_failure

_T = TypeVar("_T")
_encode = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode

#: The JSON of a response or an event, and the byte strings that it refers to.
Payload: TypeAlias = tuple[str, bytes]


def _time(seconds: float) -> datetime:
    # Another process may have stored a time after the year 9999, which `datetime` rejects.
    return datetime.fromtimestamp(min(seconds, 253_402_300_799), UTC)


class _Message:
    __slots__ = ("data", "json", "name")

    def __init__(self, name: str, fields: dict[str, object], data: bytes | None = None) -> None:
        self.name = name
        self.json = _encode(fields)
        self.data = data or b""


class _MessageWithResult(_Message, Generic[_T]):
    __slots__ = ("_convert",)

    def __init__(
        self,
        name: str,
        fields: dict[str, object],
        convert: Callable[[Any, bytes], _T],
        data: bytes | None = None,
    ) -> None:
        super().__init__(name, fields, data)
        self._convert = convert

    def decode(self, payload: Payload) -> _T:
        text, data = payload
        return self._convert(json.loads(text), data)


class Spec(_Message):
    __slots__ = ()


class Acquisition(_Message):
    __slots__ = ()


class Request(_MessageWithResult[_T]):
    __slots__ = ()


class Topic(_MessageWithResult[_T]):
    __slots__ = ()


class ClientSpec(TypedDict):
    """The options of a client or a manager."""

    language: str
    audit_events: NotRequired[bool | None]
    audit_file: NotRequired[str | None]
    deadlock_search_depth: NotRequired[int | None]
    metrics: NotRequired[MetricsSpec | None]
    retry: NotRequired[RetrySpec | None]


ConfigFormat: TypeAlias = Literal["toml"] | Literal["file"] | Literal["json"]


class LabelSpec(TypedDict):
    """A label for every series."""

    name: str
    value: str


class LockSpec(TypedDict):
    """A lock within a message."""

    name: str
    options: OptionsSpec
    owner: NotRequired[str | None]


LockType: TypeAlias = Literal["exclusive"] | Literal["rwlock"] | Literal["semaphore"]


class MetricsSpec(TypedDict):
    """The options of metrics. A field that is absent has its default."""

    enabled: NotRequired[bool | None]
    groups: NotRequired[tuple[str, ...] | None]
    labels: NotRequired[tuple[LabelSpec, ...] | None]
    report_interval: NotRequired[str | None]


class OptionsSpec(TypedDict):
    """A lock's mode and options. An option that is absent comes from the client or the manager."""

    capacity: NotRequired[int | None]
    deadlock_priority: NotRequired[int | None]
    fair: NotRequired[bool | None]
    max_hold: NotRequired[str | None]
    max_queue: NotRequired[int | None]
    min_hold: NotRequired[str | None]
    note: NotRequired[str | None]
    on_unavailable: NotRequired[str | None]
    permits: NotRequired[int | None]
    priority: NotRequired[int | None]
    renew: NotRequired[bool | None]
    shared: NotRequired[bool | None]
    ttl: NotRequired[str | None]
    wait: NotRequired[str | None]


class ReleaseRequestSpec(TypedDict):
    """The lock and the options of a release request."""

    name: str
    reason: str
    grace_period: str
    fencing_token: NotRequired[int | None]


class RetrySpec(TypedDict):
    """A retry policy. A field that is absent has its default."""

    breaker_threshold: NotRequired[int | None]
    initial_delay: NotRequired[str | None]
    max_delay: NotRequired[str | None]
    probe_interval: NotRequired[str | None]


class SagaRetrySpec(TypedDict):
    """A retry policy. By default, an action has 3 attempts and a compensation 10, with delays that
    double from 100 ms to 10 s."""

    initial_delay: NotRequired[str | None]
    max_attempts: NotRequired[int | None]
    max_delay: NotRequired[str | None]


class SagaStepLocks(TypedDict):
    """The locks that one step requires."""

    step: str
    names: Sequence[str]


class SagaStepSpec(TypedDict):
    """One step of a saga. Its locks are given in `StartSaga`, because they can depend on the input."""

    name: str
    has_compensation: bool
    compensation_retry: NotRequired[SagaRetrySpec | None]
    lock_wait: NotRequired[str | None]
    release_early: NotRequired[bool | None]
    retry: NotRequired[SagaRetrySpec | None]
    timeout: NotRequired[str | None]


class ServiceMetadataInput(TypedDict):
    """One entry of the metadata to publish. Of entries with the same key, the last one counts."""

    key: str
    value: str


class Thrown(TypedDict):
    """An error of the user's code."""

    type_name: str
    message: str


def open_adaptive_ttl() -> Spec:
    """Creates an empty history."""
    return Spec("OpenAdaptiveTtl", {})


def estimate() -> Request[records.TtlEstimate]:
    """Returns a history's estimate."""
    return Request("Estimate", {}, lambda v, b: _ttl_estimate(v, b))


def record_sample(*, hold: str | None = None, wait: str | None = None) -> Request[None]:
    """Adds a hold time, a wait time, or both, to a history."""
    return Request("RecordSample", {"hold": hold, "wait": wait}, lambda v, b: v)


def acquire_adaptive(*, lock: LockSpec) -> Acquisition:
    """Acquires a lock with the estimated ttl and wait, and records the times. The handle joins a history
    with a client or a managed lock."""
    return Acquisition("AcquireAdaptive", {"lock": lock})


def audit_events() -> Topic[records.AuditEvent]:
    """The audit events of a client or manager that was opened with `audit_events`. It never ends. While
    events are buffered, `ready` finishes immediately."""
    return Topic("AuditEvents", {}, lambda v, b: _audit_event(v, b))


def cache_open(*, name: str, ttl: str, absent_ttl: str | None = None, fail_open: bool | None = None, lease_ttl: str | None = None, load_timeout: str | None = None, local_capacity: int | None = None, local_ttl: str | None = None, stale_while_revalidate: str | None = None, wait: str | None = None) -> Spec:
    """Opens a cache on a client. Keep the handle, because it owns the local tier."""
    return Spec("CacheOpen", {"name": name, "ttl": ttl, "absent_ttl": absent_ttl, "fail_open": fail_open, "lease_ttl": lease_ttl, "load_timeout": load_timeout, "local_capacity": local_capacity, "local_ttl": local_ttl, "stale_while_revalidate": stale_while_revalidate, "wait": wait})


def cache_for_function(*, name: str, source: str) -> Spec:
    """Opens a cache's handle for memoizing one function. It never gets another function's values."""
    return Spec("CacheForFunction", {"name": name, "source": source})


def cache_get(*, key: str) -> Request[records.CacheEntry | None]:
    """Returns a key's entry, or nothing on a miss. It does not wait for a loader."""
    return Request("CacheGet", {"key": key}, lambda v, b: None if v is None else _cache_entry(v, b))


def cache_set(*, key: str, value: bytes | None = None) -> Request[None]:
    """Caches a value of at most 60 KiB, or its absence. A load in progress cannot overwrite it."""
    return Request("CacheSet", {"key": key, "value": None if value is None else (0, len(value))}, lambda v, b: v, value)


def cache_invalidate(*, key: str) -> Request[None]:
    """Removes a key's value. The result of a load in progress is not cached."""
    return Request("CacheInvalidate", {"key": key}, lambda v, b: v)


def cache_open_miss(*, key: str) -> Spec:
    """Opens one call's miss on a cache."""
    return Spec("CacheOpenMiss", {"key": key})


def cache_begin_load(*, error: Thrown | None = None, undecodable: bytes | None = None) -> Acquisition:
    """Waits for the right to load the key of a miss. Returns no lease if another caller has produced the
    value, which `CacheLoaded` then returns."""
    return Acquisition("CacheBeginLoad", {"error": error, "undecodable": None if undecodable is None else (0, len(undecodable))}, undecodable)


def cache_loaded() -> Request[records.CacheEntry]:
    """Returns the value of a miss for which `CacheBeginLoad` has returned no lease."""
    return Request("CacheLoaded", {}, lambda v, b: _cache_entry(v, b))


def cache_begin_refresh(*, key: str) -> Acquisition:
    """Takes the right to reload a stale key, or returns no lease. It does not wait for the lock or
    report store errors, and contacts the store at most once per second for each key."""
    return Acquisition("CacheBeginRefresh", {"key": key})


def cache_begin_write(*, key: str) -> Acquisition:
    """Waits for the right to update a key's source, and removes the cached value. It always returns a
    lease. Release the lease even if it was lost, because that invalidates the key if necessary."""
    return Acquisition("CacheBeginWrite", {"key": key})


def open_batcher(*, flush_interval: str | None = None, size: int | None = None) -> Spec:
    """Creates a batcher on a client. Each lock of its handle is acquired as part of the next batch. It
    needs no closing."""
    return Spec("OpenBatcher", {"flush_interval": flush_interval, "size": size})


def connect(*, url: str, client: ClientSpec) -> Spec:
    """Creates a client."""
    return Spec("Connect", {"url": url, "client": client})


def default_url(*, ignore_environment: bool) -> Request[str]:
    """Returns `LEASEHOLD_URL`, or else the URL of the user's SQLite file."""
    return Request("DefaultUrl", {"ignore_environment": ignore_environment}, lambda v, b: v)


def client_url() -> Request[str | None]:
    """Returns a client's URL without credentials. A client of a test store has none."""
    return Request("ClientUrl", {}, lambda v, b: v)


def new_owner() -> Request[str]:
    """Returns the id of a new owner, as 32 hexadecimal digits."""
    return Request("NewOwner", {}, lambda v, b: v)


def ping() -> Request[None]:
    """Checks that a client's store responds."""
    return Request("Ping", {}, lambda v, b: v)


def close(*, timeout: str) -> Request[bool]:
    """Closes a client or a manager, and returns whether its leases were released in time. It does not
    wait for the leases of the handle, which are the caller's own."""
    return Request("Close", {"timeout": timeout}, lambda v, b: v)


def get_deadlock_stats() -> Request[records.DeadlockStats]:
    """Returns a client's deadlock counters."""
    return Request("GetDeadlockStats", {}, lambda v, b: _deadlock_stats(v, b))


def error_codes() -> Request[tuple[str, ...]]:
    """Returns every error code, for the test that each has an exception."""
    return Request("ErrorCodes", {}, lambda v, b: tuple(x for x in v))


def open_latch(*, name: str, count: int, retention: str | None = None) -> Spec:
    """Opens a latch on a client. Keep the handle to count down more than once."""
    return Spec("OpenLatch", {"name": name, "count": count, "retention": retention})


def count_down(*, count: int) -> Request[int]:
    """Counts a latch down, and returns the remaining count."""
    return Request("CountDown", {"count": count}, lambda v, b: v)


def latch_count() -> Request[int]:
    """Returns a latch's remaining count."""
    return Request("LatchCount", {}, lambda v, b: v)


def await_latch(*, wait: str | None = None) -> Request[None]:
    """Waits until a latch is open."""
    return Request("AwaitLatch", {"wait": wait}, lambda v, b: v)


def open_credentials_channel() -> Spec:
    """Creates a channel. The client that is opened from it gets its credentials through the channel."""
    return Spec("OpenCredentialsChannel", {})


def credentials_requests() -> Topic[records.CredentialsRequest]:
    """The requests of a channel, until its client is closed or dropped."""
    return Topic("CredentialsRequests", {}, lambda v, b: _credentials_request(v, b))


def provide_credentials(*, id: int, password: str, username: str | None = None) -> Request[None]:
    """Responds to a request with the provider's result."""
    return Request("ProvideCredentials", {"id": id, "password": password, "username": username}, lambda v, b: v)


def fail_credentials(*, id: int, error_type: str) -> Request[None]:
    """Responds to a request with the type of the provider's exception, whose message may contain a secret."""
    return Request("FailCredentials", {"id": id, "error_type": error_type}, lambda v, b: v)


def enter_barrier(*, lock: LockSpec, parties: int) -> Acquisition:
    """Enters a barrier, and waits for the other parties. Uses the lock's name, ttl, wait and note."""
    return Acquisition("EnterBarrier", {"lock": lock, "parties": parties})


def leave_barrier(*, wait: str | None = None) -> Request[None]:
    """Leaves a barrier, and waits until all members have. If it is cancelled, release the lease."""
    return Request("LeaveBarrier", {"wait": wait}, lambda v, b: v)


def campaign(*, lock: LockSpec, value: bytes, try_only: bool | None = None) -> Acquisition:
    """Becomes the leader of the election with the lock's name."""
    return Acquisition("Campaign", {"lock": lock, "value": (0, len(value)), "try_only": try_only}, value)


def proclaim(*, value: bytes) -> Request[None]:
    """Publishes a new value under a leadership lease."""
    return Request("Proclaim", {"value": (0, len(value))}, lambda v, b: v, value)


def get_leader(*, name: str) -> Request[records.Leader | None]:
    """Returns an election's leader, if it has one."""
    return Request("GetLeader", {"name": name}, lambda v, b: None if v is None else _leader(v, b))


def leader_changes(*, name: str) -> Topic[records.Leader | None]:
    """An election's current leader, and then each change. It never ends."""
    return Topic("LeaderChanges", {"name": name}, lambda v, b: None if v is None else _leader(v, b))


def lock_events() -> Topic[records.LockEvent]:
    """The events of a client or a manager from now on, until it is closed."""
    return Topic("LockEvents", {}, lambda v, b: _lock_event(v, b))


def fencing_table_sql(*, vendor: str, name: str, param_style: str) -> Request[records.TableSql]:
    """Returns the statements for a table."""
    return Request("FencingTableSql", {"vendor": vendor, "name": name, "param_style": param_style}, lambda v, b: _table_sql(v, b))


def fencing_column_sql(*, vendor: str, name: str, placeholder: str) -> Request[records.ColumnSql]:
    """Returns the fragments for a column. `placeholder` stands for the token."""
    return Request("FencingColumnSql", {"vendor": vendor, "name": name, "placeholder": placeholder}, lambda v, b: _column_sql(v, b))


def format_header(*, lock: str, fencing_token: int) -> Request[str]:
    """Returns the value of the HTTP header."""
    return Request("FormatHeader", {"lock": lock, "fencing_token": fencing_token}, lambda v, b: v)


def parse_header(*, value: str) -> Request[records.FencingHeader]:
    """Parses the value of the HTTP header."""
    return Request("ParseHeader", {"value": value}, lambda v, b: _fencing_header(v, b))


def get_etcd_condition() -> Request[records.EtcdCondition]:
    """Returns the condition of a single lease."""
    return Request("GetEtcdCondition", {}, lambda v, b: _etcd_condition(v, b))


def get_fencing_constants() -> Request[records.FencingConstants]:
    """Returns the constants."""
    return Request("GetFencingConstants", {}, lambda v, b: _fencing_constants(v, b))


def open_validator() -> Spec:
    """Creates an in-process record of the highest token of each resource."""
    return Spec("OpenValidator", {})


def validate_token(*, resource: str, fencing_token: int) -> Request[None]:
    """Fails if a validator has seen a higher token for the resource."""
    return Request("ValidateToken", {"resource": resource, "fencing_token": fencing_token}, lambda v, b: v)


def remove_resource(*, resource: str) -> Request[None]:
    """Removes a resource from a validator."""
    return Request("RemoveResource", {"resource": resource}, lambda v, b: v)


def inspect(*, name: str) -> Request[records.LockInfo]:
    """Returns a snapshot of a lock, through a client or a manager."""
    return Request("Inspect", {"name": name}, lambda v, b: _lock_info(v, b))


def list_locks(*, prefix: str, limit: int, after: str | None = None) -> Request[tuple[records.LockInfo, ...]]:
    """Returns a page of a client's locks that are held or waited for."""
    return Request("ListLocks", {"prefix": prefix, "limit": limit, "after": after}, lambda v, b: tuple(_lock_info(x, b) for x in v))


def force_release(*, name: str, reason: str, foreign: bool, fencing_token: int | None = None) -> Request[bool]:
    """Ends leases without their holders' cooperation, through a client or a manager. Returns whether
    there was one."""
    return Request("ForceRelease", {"name": name, "reason": reason, "foreign": foreign, "fencing_token": fencing_token}, lambda v, b: v)


def open_job(*, name: str, cron: str | None = None, every: str | None = None, grace: str | None = None, max_run_time: str | None = None, missed: str | None = None, timezone: str | None = None, ttl: str | None = None) -> Spec:
    """Opens a scheduled job on a client, and validates all options. Give either `cron` or `every`."""
    return Spec("OpenJob", {"name": name, "cron": cron, "every": every, "grace": grace, "max_run_time": max_run_time, "missed": missed, "timezone": timezone, "ttl": ttl})


def job_next_tick() -> Acquisition:
    """Waits until this process has claimed a tick of a job, also through store outages. Returns no lease
    once the job is stopped or the client is closed. An error is permanent."""
    return Acquisition("JobNextTick", {})


def job_try_tick() -> Acquisition:
    """Claims a job's most recent tick. Returns no lease if it has been claimed or a run is in progress."""
    return Acquisition("JobTryTick", {})


def job_describe_tick() -> Request[datetime]:
    """Returns the scheduled time of a tick, through its lease. It does not contact the store."""
    return Request("JobDescribeTick", {}, lambda v, b: _time(v))


def job_stop() -> Request[None]:
    """Ends a job's schedule, and lets a run in progress finish. It does not contact the store."""
    return Request("JobStop", {}, lambda v, b: v)


def job_cancel() -> Request[None]:
    """Like `JobStop`, but a run in progress is told that its lease is lost."""
    return Request("JobCancel", {}, lambda v, b: v)


def job_last_run(*, name: str) -> Request[records.JobRun | None]:
    """Returns the most recent run of a job, if it has run, through a client or a job."""
    return Request("JobLastRun", {"name": name}, lambda v, b: None if v is None else _job_run(v, b))


def describe_lease() -> Request[records.LeaseDetails]:
    """Describes a single lease."""
    return Request("DescribeLease", {}, lambda v, b: _lease_details(v, b))


def check(*, min_remaining: str) -> Request[None]:
    """Fails unless the leases are held and have at least `min_remaining` left."""
    return Request("Check", {"min_remaining": min_remaining}, lambda v, b: v)


def lost_error() -> Request[LockError | None]:
    """Returns the error that reports the loss of a lease, if one was lost."""
    return Request("LostError", {}, lambda v, b: None if v is None else from_failure(v))


def extend(*, ttl: str) -> Request[None]:
    """Renews the leases now for `ttl`, which later renewals also use."""
    return Request("Extend", {"ttl": ttl}, lambda v, b: v)


def touch() -> Request[None]:
    """Restarts the `max_hold` timer."""
    return Request("Touch", {}, lambda v, b: v)


def cancel_min_hold() -> Request[None]:
    """Makes a release free the locks immediately, despite `min_hold`."""
    return Request("CancelMinHold", {}, lambda v, b: v)


def downgrade() -> Request[None]:
    """Turns a write lease into a read lease."""
    return Request("Downgrade", {}, lambda v, b: v)


def upgrade() -> Request[None]:
    """Turns the only read lease into a write lease, with a new fencing token."""
    return Request("Upgrade", {}, lambda v, b: v)


def detach() -> Request[str]:
    """Ends a lease without releasing its lock, and returns a ticket for `Resume`. Cancelling it before
    it has finished releases the lock."""
    return Request("Detach", {}, lambda v, b: v)


def parse_options(*, options: OptionsSpec) -> Spec:
    """Parses options for any number of acquires. The handle refers to no client, so all can share it."""
    return Spec("ParseOptions", {"options": options})


def resume(*, ticket: str) -> Acquisition:
    """Takes over a detached lease, through a client."""
    return Acquisition("Resume", {"ticket": ticket})


def resize(*, name: str, new_capacity: int, capacity: int | None = None) -> Request[int]:
    """Changes a semaphore's capacity, through a client or a managed lock. Returns the change's version."""
    return Request("Resize", {"name": name, "new_capacity": new_capacity, "capacity": capacity}, lambda v, b: v)


def logs() -> Topic[records.LogEvent]:
    """The log events of this process from now on. It never ends. A forked child must subscribe again."""
    return Topic("Logs", {}, lambda v, b: _log_event(v, b))


def flush_logs() -> Request[None]:
    """Passes all losses so far to the subscriptions, for a process that exits. It blocks for at most a second."""
    return Request("FlushLogs", {}, lambda v, b: v)


def open_manager(*, format: ConfigFormat, config: str, client: ClientSpec) -> Spec:
    """Creates a manager."""
    return Spec("OpenManager", {"format": format, "config": config, "client": client})


def open_managed_lock(*, name: str, lock_type: LockType) -> Spec:
    """Opens a lock that the configuration describes. Its handle can acquire it, and accepts `Resize`."""
    return Spec("OpenManagedLock", {"name": name, "lock_type": lock_type})


def managed_capacity() -> Request[int]:
    """Returns the configured capacity of a managed semaphore."""
    return Request("ManagedCapacity", {}, lambda v, b: v)


def get_holder(*, name: str) -> Request[records.HolderInfo | None]:
    """Returns one holder of a manager's lock, if it is held."""
    return Request("GetHolder", {"name": name}, lambda v, b: None if v is None else _holder_info(v, b))


def list_managed_locks(*, prefix: str, limit: int, after: str | None = None) -> Request[tuple[records.StoreLockInfo, ...]]:
    """Returns a page of the locks in all of a manager's stores."""
    return Request("ListManagedLocks", {"prefix": prefix, "limit": limit, "after": after}, lambda v, b: tuple(_store_lock_info(x, b) for x in v))


def check_health() -> Request[tuple[records.StoreHealth, ...]]:
    """Checks all of a manager's stores concurrently."""
    return Request("CheckHealth", {}, lambda v, b: tuple(_store_health(x, b) for x in v))


def get_usage(*, name: str) -> Request[records.LockUsage | None]:
    """Returns the use of one lock, if this process uses it."""
    return Request("GetUsage", {"name": name}, lambda v, b: None if v is None else _lock_usage(v, b))


def list_usage() -> Request[tuple[records.LockUsage, ...]]:
    """Returns the use of every lock that this process uses, by name."""
    return Request("ListUsage", {}, lambda v, b: tuple(_lock_usage(x, b) for x in v))


def metrics_text() -> Request[str]:
    """Returns the metrics in the Prometheus text format."""
    return Request("MetricsText", {}, lambda v, b: v)


def collect_metrics() -> Request[tuple[records.MetricFamily, ...]]:
    """Returns the metrics, for a language's own metrics library."""
    return Request("CollectMetrics", {}, lambda v, b: tuple(_metric_family(x, b) for x in v))


def get_stats() -> Request[records.Stats]:
    """Returns the statistics."""
    return Request("GetStats", {}, lambda v, b: _stats(v, b))


def acquire_all(*, locks: Sequence[LockSpec], try_only: bool | None = None, wait: str | None = None) -> Acquisition:
    """Acquires all locks or none. The default `wait` is the shortest of their own."""
    return Acquisition("AcquireAll", {"locks": locks, "try_only": try_only, "wait": wait})


def try_acquire_each(*, locks: Sequence[LockSpec]) -> Acquisition:
    """Tries each lock independently. The lease has a part for each lock that was acquired."""
    return Acquisition("TryAcquireEach", {"locks": locks})


def each_results() -> Request[tuple[records.EachResult, ...]]:
    """Returns one result per requested lock, for the lease of `TryAcquireEach`."""
    return Request("EachResults", {}, lambda v, b: tuple(_each_result(x, b) for x in v))


def report_value(*, value: bytes | None = None) -> Request[None]:
    """Reports that the function returned, even if its lease was lost or its caller cancelled meanwhile."""
    return Request("ReportValue", {"value": None if value is None else (0, len(value))}, lambda v, b: v, value)


def report_error(*, error: Thrown, permanent: bool) -> Request[None]:
    """Reports that the function failed."""
    return Request("ReportError", {"error": error, "permanent": permanent}, lambda v, b: v)


def report_unencodable(*, error: Thrown) -> Request[None]:
    """Reports that the function returned a value that cannot be encoded."""
    return Request("ReportUnencodable", {"error": error}, lambda v, b: v)


def report_undecodable(*, error: Thrown) -> Request[None]:
    """Reports that a stored value that the function needs cannot be decoded."""
    return Request("ReportUndecodable", {"error": error}, lambda v, b: v)


def report_cancelled() -> Request[None]:
    """Reports that the function ended early, because its caller was cancelled or its lease was lost."""
    return Request("ReportCancelled", {}, lambda v, b: v)


def open_rate_limiter(*, name: str, limit: int, window: str, algorithm: str | None = None, burst: int | None = None, fail_open: bool | None = None) -> Spec:
    """Opens a rate limiter on a client. It admits `limit` permits per `window`."""
    return Spec("OpenRateLimiter", {"name": name, "limit": limit, "window": window, "algorithm": algorithm, "burst": burst, "fail_open": fail_open})


def rate_limiter_try_acquire(*, weight: int) -> Request[records.RateDecision]:
    """Takes `weight` permits if they are all available, without waiting for them."""
    return Request("RateLimiterTryAcquire", {"weight": weight}, lambda v, b: _rate_decision(v, b))


def rate_limiter_acquire(*, weight: int, wait: str | None = None) -> Request[records.RateDecision]:
    """Waits until it has taken `weight` permits. It fails with a timeout as soon as they cannot be
    available within `wait`. Without `wait`, it waits forever."""
    return Request("RateLimiterAcquire", {"weight": weight, "wait": wait}, lambda v, b: _rate_decision(v, b))


def rate_limiter_peek(*, weight: int) -> Request[records.RateDecision]:
    """Returns whether `weight` permits are available, without taking any."""
    return Request("RateLimiterPeek", {"weight": weight}, lambda v, b: _rate_decision(v, b))


def rate_limiter_reset() -> Request[None]:
    """Frees all permits of a rate limiter."""
    return Request("RateLimiterReset", {}, lambda v, b: v)


def service_register(*, name: str, metadata: Sequence[ServiceMetadataInput], id: str | None = None, ttl: str | None = None, wait: str | None = None) -> Acquisition:
    """Registers an instance of a service, and always returns a lease. Releasing it deregisters."""
    return Acquisition("ServiceRegister", {"name": name, "metadata": metadata, "id": id, "ttl": ttl, "wait": wait})


def service_instance_id() -> Request[str]:
    """Returns the id of the instance that a lease registers, without contacting the store."""
    return Request("ServiceInstanceId", {}, lambda v, b: v)


def service_set_metadata(*, metadata: Sequence[ServiceMetadataInput]) -> Request[None]:
    """Replaces all metadata of the instance that a lease registers."""
    return Request("ServiceSetMetadata", {"metadata": metadata}, lambda v, b: v)


def service_list(*, name: str) -> Request[tuple[records.ServiceInstance, ...]]:
    """Returns a service's live instances, sorted by id."""
    return Request("ServiceList", {"name": name}, lambda v, b: tuple(_service_instance(x, b) for x in v))


def service_changes(*, name: str) -> Topic[tuple[records.ServiceInstance, ...]]:
    """A service's live instances, sorted by id, and then the whole list again after each change. It
    never ends."""
    return Topic("ServiceChanges", {"name": name}, lambda v, b: tuple(_service_instance(x, b) for x in v))


def request_release(*, request: ReleaseRequestSpec) -> Request[records.RequestReleaseResult]:
    """Asks a lock's holders to release it and waits for them, through a client or a manager."""
    return Request("RequestRelease", {"request": request}, lambda v, b: _request_release_result(v, b))


def revoke(*, request: ReleaseRequestSpec) -> Request[records.RequestReleaseResult]:
    """Requests a release through a manager, and force-releases the leases that remain."""
    return Request("Revoke", {"request": request}, lambda v, b: _request_release_result(v, b))


def release_requests() -> Topic[records.ReleaseRequest]:
    """The release requests for a single lease, until it ends. Each request goes to one subscription, so
    a lease's listeners should share one."""
    return Topic("ReleaseRequests", {}, lambda v, b: _release_request(v, b))


def open_saga(*, name: str, steps: Sequence[SagaStepSpec], retention: str | None = None, ttl: str | None = None) -> Spec:
    """Opens the definition of a saga on a client. Inspecting sagas requires no steps."""
    return Spec("OpenSaga", {"name": name, "steps": steps, "retention": retention, "ttl": ttl})


def start_saga(*, id: str, locks: Sequence[SagaStepLocks], input: bytes | None = None) -> Acquisition:
    """Starts a saga through its definition, and always returns the lease of its run. If the id exists,
    it waits until no other process runs that saga, and continues it."""
    return Acquisition("StartSaga", {"id": id, "locks": locks, "input": None if input is None else (0, len(input))}, input)


def resume_saga(*, id: str) -> Acquisition:
    """Takes over a saga through its definition. Returns the lease of its run, or no lease if another
    process runs it."""
    return Acquisition("ResumeSaga", {"id": id})


def retry_saga(*, id: str) -> Acquisition:
    """Continues a failed saga through its definition, and always returns the lease of its run."""
    return Acquisition("RetrySaga", {"id": id})


def get_saga_status(*, id: str) -> Request[records.SagaStatus | None]:
    """Returns the status of a saga of a definition, if it exists."""
    return Request("GetSagaStatus", {"id": id}, lambda v, b: None if v is None else _saga_status(v, b))


def list_sagas() -> Request[tuple[records.SagaStatus, ...]]:
    """Returns all sagas of a definition, sorted by id."""
    return Request("ListSagas", {}, lambda v, b: tuple(_saga_status(x, b) for x in v))


def open_saga_recovery() -> Spec:
    """Opens one pass over the unfinished sagas of a definition."""
    return Spec("OpenSagaRecovery", {})


def next_recovered_saga() -> Acquisition:
    """Takes over the next saga of a recovery. Returns the lease of its run, or no lease after the last."""
    return Acquisition("NextRecoveredSaga", {})


def next_saga_task() -> Acquisition:
    """Returns a run's next task as a multi-lock lease, or no lease once the saga has finished. The
    previous task's function must have ended, and its lease must have been released. The last parts of the lease are the context's `locks`.
    
    The lease is lost at the step's timeout, and with any lock that the task needs. That is not an
    error: release it and request the next task, which fails if the run cannot continue."""
    return Acquisition("NextSagaTask", {})


def get_saga_outcome() -> Request[records.SagaStatus | None]:
    """Returns the status of a run that has no more tasks, without contacting the store. It is absent only
    if a recovery has skipped the saga."""
    return Request("GetSagaOutcome", {}, lambda v, b: None if v is None else _saga_status(v, b))


def describe_saga_task() -> Request[records.SagaContext]:
    """Describes a task, without contacting the store."""
    return Request("DescribeSagaTask", {}, lambda v, b: _saga_context(v, b))


def open_tracer() -> Spec:
    """Creates a tracer."""
    return Spec("OpenTracer", {})


def spans() -> Topic[records.FinishedSpan]:
    """The spans of a tracer. It never ends."""
    return Topic("Spans", {}, lambda v, b: _finished_span(v, b))


def open_test_store() -> Spec:
    """Creates an empty test store."""
    return Spec("OpenTestStore", {})


def connect_test_store(*, client: ClientSpec) -> Spec:
    """Creates a client of a test store."""
    return Spec("ConnectTestStore", {"client": client})


def advance(*, duration: str) -> Request[None]:
    """Skips time in a test store. The renewals and expiries in between happen before it finishes."""
    return Request("Advance", {"duration": duration}, lambda v, b: v)


def lose(*, name: str) -> Request[bool]:
    """Ends all leases of a lock in a test store immediately, and returns whether there was one."""
    return Request("Lose", {"name": name}, lambda v, b: v)


def set_outage(*, outage: bool) -> Request[None]:
    """Starts or ends an outage of a test store."""
    return Request("SetOutage", {"outage": outage}, lambda v, b: v)


def _audit_action(v: Any, b: bytes) -> records.AuditAction:
    return records.AuditAction(v)


def _audit_event(v: Any, b: bytes) -> records.AuditEvent:
    return records.AuditEvent(_time(v["at"]), _client_info(v["actor"], b), _audit_action(v["action"], b), v["store"], v["lock"], v["fencing_token"], v["reason"], None if v["holder"] is None else _client_info(v["holder"], b), _audit_outcome(v["outcome"], b), v["error"])


def _audit_outcome(v: Any, b: bytes) -> records.AuditOutcome:
    return records.AuditOutcome(v)


def _cache_entry(v: Any, b: bytes) -> records.CacheEntry:
    return records.CacheEntry(None if v["value"] is None else b[slice(*v["value"])], v["stale"])


def _client_info(v: Any, b: bytes) -> records.ClientInfo:
    return records.ClientInfo(v["host"], v["pid"], v["language"], _time(v["since"]), v["note"])


def _column_sql(v: Any, b: bytes) -> records.ColumnSql:
    return records.ColumnSql(v["definition_sql"], v["set_sql"], v["where_sql"])


def _credentials_request(v: Any, b: bytes) -> records.CredentialsRequest:
    return records.CredentialsRequest(v["id"])


def _deadlock_stats(v: Any, b: bytes) -> records.DeadlockStats:
    return records.DeadlockStats(v["checks"], v["cycles_found"], v["victims"], v["max_cycle_len"], v["max_chain_len"], v["max_blocked_waiters"], v["truncated_checks"])


def _distribution(v: Any, b: bytes) -> records.Distribution:
    return records.Distribution(v["count"], v["total"], v["p50"], v["p95"], v["p99"], v["max"])


def _each_result(v: Any, b: bytes) -> records.EachResult:
    return records.EachResult(v["part"], None if v["error"] is None else from_failure(v["error"]))


def _etcd_condition(v: Any, b: bytes) -> records.EtcdCondition:
    return records.EtcdCondition(v["key"], v["create_revision"])


def _fencing_constants(v: Any, b: bytes) -> records.FencingConstants:
    return records.FencingConstants(v["http_header"], v["http_stale_status"], v["redis_script"], v["redis_stale_error"])


def _fencing_header(v: Any, b: bytes) -> records.FencingHeader:
    return records.FencingHeader(v["lock"], v["fencing_token"])


def _finished_span(v: Any, b: bytes) -> records.FinishedSpan:
    return records.FinishedSpan(v["name"], v["parent"], v["blocker"], v["start_us"], v["end_us"], v["lock"], v["outcome"], v["fencing_token"], v["error"])


def _holder_info(v: Any, b: bytes) -> records.HolderInfo:
    return records.HolderInfo(_lock_mode(v["mode"], b), v["permits"], v["fencing_token"], v["remaining_ttl"], v["store_ttl"], _client_info(v["client"], b))


def _job_run(v: Any, b: bytes) -> records.JobRun:
    return records.JobRun(_time(v["scheduled_at"]), _time(v["started_at"]), None if v["finished_at"] is None else _time(v["finished_at"]), _job_status(v["status"], b), v["error"], v["fencing_token"], _client_info(v["client"], b))


def _job_status(v: Any, b: bytes) -> records.JobStatus:
    return records.JobStatus(v)


def _leader(v: Any, b: bytes) -> records.Leader:
    return records.Leader(v["fencing_token"], b[slice(*v["value"])], _client_info(v["client"], b))


def _lease_details(v: Any, b: bytes) -> records.LeaseDetails:
    return records.LeaseDetails(_lock_mode(v["mode"], b), v["epoch"], v["owner"], v["degraded"])


def _lock_event(v: Any, b: bytes) -> records.LockEvent:
    return records.LockEvent(_lock_event_kind(v["kind"], b), _time(v["at"]), v["lock"], v["fencing_token"], v["duration"], None if v["lost_reason"] is None else _lost_reason(v["lost_reason"], b), v["detail"], v["dropped"])


def _lock_event_kind(v: Any, b: bytes) -> records.LockEventKind:
    return records.LockEventKind(v)


def _lock_info(v: Any, b: bytes) -> records.LockInfo:
    return records.LockInfo(v["name"], tuple(_holder_info(x, b) for x in v["holders"]), v["holder_count"], tuple(_waiter_info(x, b) for x in v["waiters"]), v["waiter_count"])


def _lock_mode(v: Any, b: bytes) -> records.LockMode:
    return records.LockMode(v)


def _lock_stats(v: Any, b: bytes) -> records.LockStats:
    return records.LockStats(v["name"], v["calls"], v["acquires"], v["busy"], v["timeouts"], v["deadlocks"], v["failures"], v["losses"], v["held"], v["waiting"], _distribution(v["acquire_time"], b), _distribution(v["wait_time"], b), _distribution(v["hold_time"], b))


def _lock_usage(v: Any, b: bytes) -> records.LockUsage:
    return records.LockUsage(v["name"], v["held"], v["waiting"], v["idle"], None if v["last_used"] is None else _time(v["last_used"]))


def _log_event(v: Any, b: bytes) -> records.LogEvent:
    return records.LogEvent(_log_level(v["level"], b), v["message"])


def _log_level(v: Any, b: bytes) -> records.LogLevel:
    return records.LogLevel(v)


def _lost_reason(v: Any, b: bytes) -> records.LostReason:
    return records.LostReason(v)


def _metric_family(v: Any, b: bytes) -> records.MetricFamily:
    return records.MetricFamily(v["name"], v["help"], _metric_kind(v["kind"], b), tuple(x for x in v["bounds"]), tuple(_metric_series(x, b) for x in v["series"]))


def _metric_kind(v: Any, b: bytes) -> records.MetricKind:
    return records.MetricKind(v)


def _metric_series(v: Any, b: bytes) -> records.MetricSeries:
    return records.MetricSeries(tuple(x for x in v["label_names"]), tuple(x for x in v["label_values"]), v["value"], tuple(x for x in v["buckets"]))


def _rate_decision(v: Any, b: bytes) -> records.RateDecision:
    return records.RateDecision(v["allowed"], v["remaining"], v["retry_after"])


def _release_request(v: Any, b: bytes) -> records.ReleaseRequest:
    return records.ReleaseRequest(_client_info(v["requester"], b), v["reason"], v["grace_period"])


def _release_status(v: Any, b: bytes) -> records.ReleaseStatus:
    return records.ReleaseStatus(v)


def _request_release_result(v: Any, b: bytes) -> records.RequestReleaseResult:
    return records.RequestReleaseResult(_request_release_status(v["status"], b), v["fencing_token"], None if v["holder"] is None else _client_info(v["holder"], b), tuple(x for x in v["others"]))


def _request_release_status(v: Any, b: bytes) -> records.RequestReleaseStatus:
    return records.RequestReleaseStatus(v)


def _saga_context(v: Any, b: bytes) -> records.SagaContext:
    return records.SagaContext(v["saga_id"], v["step"], v["is_compensation"], v["attempt"], v["idempotency_key"], v["action_key"], v["fencing_token"], None if v["input"] is None else b[slice(*v["input"])], tuple(_saga_step_result(x, b) for x in v["results"]), tuple(_saga_lock(x, b) for x in v["locks"]))


def _saga_lock(v: Any, b: bytes) -> records.SagaLock:
    return records.SagaLock(v["name"], v["fencing_token"])


def _saga_state(v: Any, b: bytes) -> records.SagaState:
    return records.SagaState(v)


def _saga_status(v: Any, b: bytes) -> records.SagaStatus:
    return records.SagaStatus(v["id"], _saga_state(v["state"], b), v["step"], v["attempts"], None if v["input"] is None else b[slice(*v["input"])], tuple(_saga_step_result(x, b) for x in v["results"]), v["failed_step"], v["cause"], v["last_error"])


def _saga_step_result(v: Any, b: bytes) -> records.SagaStepResult:
    return records.SagaStepResult(v["step"], None if v["value"] is None else b[slice(*v["value"])])


def _service_instance(v: Any, b: bytes) -> records.ServiceInstance:
    return records.ServiceInstance(v["id"], tuple(_service_metadata_entry(x, b) for x in v["metadata"]), v["fencing_token"], _client_info(v["client"], b))


def _service_metadata_entry(v: Any, b: bytes) -> records.ServiceMetadataEntry:
    return records.ServiceMetadataEntry(v["key"], v["value"])


def _stats(v: Any, b: bytes) -> records.Stats:
    return records.Stats(_lock_stats(v["total"], b), tuple(_lock_stats(x, b) for x in v["locks"]))


def _store_health(v: Any, b: bytes) -> records.StoreHealth:
    return records.StoreHealth(v["store"], v["url"], v["round_trip"], None if v["error"] is None else from_failure(v["error"]), v["held"], v["waiting"])


def _store_lock_info(v: Any, b: bytes) -> records.StoreLockInfo:
    return records.StoreLockInfo(v["store"], _lock_info(v["lock"], b))


def _table_sql(v: Any, b: bytes) -> records.TableSql:
    return records.TableSql(v["create"], tuple(x for x in v["validate"]), v["remove"])


def _ttl_estimate(v: Any, b: bytes) -> records.TtlEstimate:
    return records.TtlEstimate(v["ttl"], v["wait"], v["samples"], v["hold_p95"], v["wait_p95"], v["contention"], v["summary"])


def _waiter_info(v: Any, b: bytes) -> records.WaiterInfo:
    return records.WaiterInfo(_lock_mode(v["mode"], b), v["permits"], _client_info(v["client"], b))
