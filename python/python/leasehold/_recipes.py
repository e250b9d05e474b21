"""The methods of a client that create jobs, rate limiters, caches, sagas, services and batchers."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Iterable
from typing import Literal

from leasehold import _protocol, job
from leasehold._native import Handle
from leasehold._operation import call, call_async, open_handle
from leasehold._options import (
    lease_duration,
    optional_duration,
    optional_int,
    optional_lease_duration,
    optional_str,
    require_bool,
    require_int,
    require_name,
)
from leasehold._source import Source
from leasehold.batcher import Batcher
from leasehold.cache import Cache
from leasehold.codec import JSON, Codec
from leasehold.job import Job, Tick
from leasehold.rate_limiter import RateLimiter
from leasehold.records import JobRun
from leasehold.registry import Service
from leasehold.saga import Saga, SagaStep
from leasehold.types import Duration, Name


class _Recipes(Source):
    __slots__ = ()

    def scheduled(
        self,
        name: Name,
        *,
        cron: str | None = None,
        timezone: str | None = None,
        every: Duration | None = None,
        missed: Literal["skip", "latest", "all"] | None = None,
        grace: Duration | None = None,
        max_run_time: Duration | None = None,
        ttl: Duration | None = None,
    ) -> Callable[[Callable[[Tick], object]], Job]:
        """Returns a decorator that makes a ``Job``. Each tick starts on at most one process.

        Durations are seconds, a ``timedelta`` or a text such as ``"5m"``.

        Args:
            name: The name of the job and of its lock.
            cron: Five fields, six with leading seconds, or an alias such as ``@daily``.
            timezone: The time zone of ``cron``. The default is UTC.
            every: Instead of ``cron``, a period that is counted from the Unix epoch.
            missed: Which missed ticks run. ``"skip"``, the default, runs the most recent one if it
                is within ``grace``, and ``"latest"`` runs that one regardless.
            grace: How late a tick may start under ``"skip"``. The default is a minute.
            max_run_time: The time after which a run loses its lease. The default is unlimited.
            ttl: How long a crashed run delays later ticks. The default is 30 s.

        Raises:
            InvalidInput: For an invalid schedule or option.

        Examples:
            >>> @client.scheduled("report", cron="0 2 * * *", timezone="Europe/Berlin")
            ... def report(tick): ...
            >>> report.start().stop()  # report.run() and await report.run_async() wait instead
        """
        name = require_name(name, "the job's name")
        spec = _protocol.open_job(
            name=name,
            cron=optional_str("cron", cron),
            timezone=optional_str("timezone", timezone),
            every=optional_lease_duration("every", every),
            missed=optional_str("missed", missed),
            grace=optional_duration("grace", grace),
            max_run_time=optional_lease_duration("max_run_time", max_run_time),
            ttl=optional_lease_duration("ttl", ttl),
        )
        return functools.partial(Job, open_handle(self._handle, spec, name), name)

    def run_once(self, name: Name, period: Duration, function: Callable[[Tick], object]) -> bool:
        """Calls ``function(tick)``, unless the job is running or has started in this ``period``.

        Use it inside a scheduler that fires on every host.

        Args:
            name: The name of the job and of its lock.
            period: In seconds, counted from the Unix epoch.
            function: Its error is raised, and still uses up the period.

        Returns:
            Whether it ran.

        Raises:
            LockLost: If the run lost its lease.

        Examples:
            >>> client.run_once("cleanup", "1h", lambda tick: None)
            True
        """
        return job.run_once(*self._periodic_job(name, period), function)

    async def run_once_async(
        self, name: Name, period: Duration, function: Callable[[Tick], Awaitable[object]]
    ) -> bool:
        """Like ``run_once``, for asyncio."""
        return await job.run_once_async(*self._periodic_job(name, period), function)

    def last_run(self, name: Name) -> JobRun | None:
        """Returns the most recent run of a job, or ``None`` if it has never run."""
        name = require_name(name, "the job's name")
        return call(self._handle, _protocol.job_last_run(name=name), name)

    async def last_run_async(self, name: Name) -> JobRun | None:
        """Like ``last_run``, for asyncio."""
        name = require_name(name, "the job's name")
        return await call_async(self._handle, _protocol.job_last_run(name=name), name)

    def rate_limiter(
        self,
        name: Name,
        limit: int,
        window: Duration,
        *,
        algorithm: Literal["sliding_window", "token_bucket"] | None = None,
        burst: int | None = None,
        fail_open: bool = False,
    ) -> RateLimiter:
        """Returns a rate limiter that admits ``limit`` permits per ``window``.

        Args:
            name: Each user or tenant can have one.
            limit: From 1 to 10^12.
            window: In seconds, from 1 ms to 365 days.
            algorithm: The default is the sliding window.
            burst: How many permits a token bucket holds. The default is ``limit``.
            fail_open: Whether calls are allowed during an outage instead of failing.

        Examples:
            >>> client.rate_limiter("api:alice", 100, "1m").try_acquire().remaining
            99
        """
        name = require_name(name, "the limiter's name")
        spec = _protocol.open_rate_limiter(
            name=name,
            limit=require_int("limit", limit),
            window=lease_duration("window", window),
            algorithm=optional_str("algorithm", algorithm),
            burst=optional_int("burst", burst),
            fail_open=require_bool("fail_open", fail_open),
        )
        return RateLimiter(self, name, spec)

    def cache(
        self,
        name: Name,
        *,
        ttl: Duration,
        stale_while_revalidate: Duration | None = None,
        absent_ttl: Duration | None = None,
        local_capacity: int | None = None,
        local_ttl: Duration | None = None,
        lease_ttl: Duration | None = None,
        load_timeout: Duration | None = None,
        wait: Duration | None = None,
        fail_open: bool = False,
        codec: Codec = JSON,
    ) -> Cache:
        """Returns a cache whose values are fresh for ``ttl``.

        Args:
            name: The same in all processes that share the cache.
            ttl: In seconds, like the other durations.
            stale_while_revalidate: How long after that a value is still served while it is
                reloaded in the background. The default is 0.
            absent_ttl: The ttl of ``None``. The default is ``ttl``, and 0 does not cache it.
            local_capacity: How many entries are also kept in memory. The default is 0.
            local_ttl: How long an entry stays in memory at most. The default is 5 s.
            lease_ttl: How soon a dead loader is replaced. The default is 30 s.
            load_timeout: How long a loader or writer may run. The default is unlimited.
            wait: How long to wait for another loader or writer. The default is unlimited.
            fail_open: Whether a read during an outage runs its loader instead of failing.
            codec: Encodes the values. The default is JSON.

        Examples:
            >>> client.cache("users", ttl="5m").get_or_compute("42", lambda: "Ada")
            'Ada'
        """
        name = require_name(name, "the cache's name")
        stale = optional_duration("stale_while_revalidate", stale_while_revalidate)
        spec = _protocol.cache_open(
            name=name,
            ttl=lease_duration("ttl", ttl),
            stale_while_revalidate=stale,
            absent_ttl=optional_duration("absent_ttl", absent_ttl),
            local_capacity=optional_int("local_capacity", local_capacity),
            local_ttl=optional_duration("local_ttl", local_ttl),
            lease_ttl=optional_lease_duration("lease_ttl", lease_ttl),
            load_timeout=optional_duration("load_timeout", load_timeout),
            wait=optional_duration("wait", wait),
            fail_open=require_bool("fail_open", fail_open),
        )
        return Cache(open_handle(self._handle, spec, name), name, codec)

    def saga(
        self,
        name: Name,
        steps: Iterable[SagaStep] = (),
        *,
        ttl: Duration | None = None,
        retention: Duration | None = None,
        codec: Codec = JSON,
    ) -> Saga:
        """Returns the definition of a saga. ``status`` and ``list`` need no steps.

        Args:
            name: To change the steps, use a new name.
            steps: Up to 100 steps.
            ttl: The ttl of all its leases, in seconds. The default is 30 s.
            retention: How long a completed or compensated saga is kept. The default is 24 hours.
            codec: Encodes inputs and results. The default is JSON.

        Examples:
            >>> orders = client.saga("order", [leasehold.SagaStep("charge", lambda task: None)])
            >>> print(orders.run("order-42").state)
            completed
        """
        name = require_name(name, "the saga's name")
        durations = optional_lease_duration("ttl", ttl), optional_duration("retention", retention)
        return Saga(self, name, steps, *durations, codec)

    def service(self, name: Name) -> Service:
        """Returns a service, whose instances can be registered, listed and watched."""
        return Service(self, require_name(name, "the service's name"))

    def batcher(
        self, *, size: int | None = None, flush_interval: Duration | None = None
    ) -> Batcher:
        """Returns a batcher, which sends the acquires of concurrent callers as one request.

        Args:
            size: A batch is sent when it has this many requests, from 1 to 1,000. The default is
                100.
            flush_interval: A batch is also sent this long after its first request, in seconds. The
                default is 2 ms.

        Examples:
            >>> batcher = client.batcher(size=100, flush_interval="2ms")
            >>> with batcher.lock("order:42") as lease:
            ...     lease.name
            'order:42'
        """
        interval = optional_duration("flush_interval", flush_interval)
        spec = _protocol.open_batcher(size=optional_int("size", size), flush_interval=interval)
        return Batcher(self, spec)

    def _periodic_job(self, name: Name, period: Duration) -> tuple[Handle, str]:
        name = require_name(name, "the job's name")
        spec = _protocol.open_job(name=name, every=lease_duration("period", period))
        return open_handle(self._handle, spec, name), name
