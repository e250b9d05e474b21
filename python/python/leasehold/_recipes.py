"""The methods of a client that create jobs, rate limiters, caches, sagas, services and batchers."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Iterable
from typing import Literal

from leasehold import _protocol, job
from leasehold._native import Handle
from leasehold._operation import call, call_async, open_handle
from leasehold._options import (
    duration,
    optional_duration,
    optional_int,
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

            @client.scheduled("report", cron="0 2 * * *", timezone="Europe/Berlin")
            def report(tick): ...

            report.run()    # or report.start(), or await report.run_async()

        - ``cron``: five fields, six with leading seconds, or an alias such as ``@daily``.
        - ``timezone``: the time zone of ``cron``. The default is UTC.
        - ``every``: instead of ``cron``, a period that is counted from the Unix epoch.
        - ``missed``: which missed ticks run. ``"skip"``, the default, runs the most recent one if
          it is at most ``grace`` late, by default a minute. ``"latest"`` runs that one regardless.
        - ``max_run_time``: the time after which a run loses its lease. The default is unlimited.
        - ``ttl``: how long a crashed run delays later ticks. The default is 30 s.

        Raises ``InvalidInput`` for an invalid schedule or option.
        """
        name = require_name(name, "the job's name")
        spec = _protocol.open_job(
            name=name,
            cron=optional_str("cron", cron),
            timezone=optional_str("timezone", timezone),
            every=optional_duration("every", every),
            missed=optional_str("missed", missed),
            grace=optional_duration("grace", grace),
            max_run_time=optional_duration("max_run_time", max_run_time),
            ttl=optional_duration("ttl", ttl),
        )
        return functools.partial(Job, open_handle(self._handle, spec, name), name)

    def run_once(self, name: Name, period: Duration, function: Callable[[Tick], object]) -> bool:
        """Calls ``function(tick)``, unless the job is running or has started in this ``period``.

        Returns whether it ran. Use it inside a scheduler that fires on every host. Periods are
        counted from the Unix epoch. Raises the error of ``function``, which still uses up the
        period, ``LockLost`` if the run lost its lease, or a store error.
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

        The default algorithm is the sliding window. ``burst`` is how many permits a token bucket
        holds, by default ``limit``. With ``fail_open``, calls are allowed during an outage instead
        of failing.
        """
        name = require_name(name, "the limiter's name")
        spec = _protocol.open_rate_limiter(
            name=name,
            limit=require_int("limit", limit),
            window=duration("window", window),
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

        - ``stale_while_revalidate``: how long after that a value is still served while it is
          reloaded in the background. The default is 0.
        - ``absent_ttl``: the ttl of ``None``. The default is ``ttl``, and 0 does not cache it.
        - ``local_capacity``: how many entries are also kept in memory. The default is 0.
        - ``local_ttl``: how long an entry stays in memory at most. The default is 5 s.
        - ``lease_ttl``: how soon a dead loader is replaced. The default is 30 s.
        - ``load_timeout``: how long a loader or writer may run. The default is unlimited.
        - ``wait``: how long to wait for another loader or writer. The default is unlimited.
        - ``fail_open``: whether a read during an outage runs its loader instead of failing.
        - ``codec``: encodes the values. The default is JSON.
        """
        name = require_name(name, "the cache's name")
        stale = optional_duration("stale_while_revalidate", stale_while_revalidate)
        spec = _protocol.cache_open(
            name=name,
            ttl=duration("ttl", ttl),
            stale_while_revalidate=stale,
            absent_ttl=optional_duration("absent_ttl", absent_ttl),
            local_capacity=optional_int("local_capacity", local_capacity),
            local_ttl=optional_duration("local_ttl", local_ttl),
            lease_ttl=optional_duration("lease_ttl", lease_ttl),
            load_timeout=optional_duration("load_timeout", load_timeout),
            wait=optional_duration("wait", wait),
            fail_open=require_bool("fail_open", fail_open),
        )
        return Cache(self, name, spec, codec)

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

        ``ttl`` applies to all of its leases, and is 30 s by default. A completed or compensated
        saga is kept for ``retention``, 24 hours by default. ``codec`` encodes inputs and results,
        as JSON by default. An empty encoding stands for ``None``.
        """
        name = require_name(name, "the saga's name")
        durations = optional_duration("ttl", ttl), optional_duration("retention", retention)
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
        spec = _protocol.open_job(name=name, every=duration("period", period))
        return open_handle(self._handle, spec, name), name
