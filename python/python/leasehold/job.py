"""Scheduled jobs."""

from __future__ import annotations

import contextlib
import threading
import warnings
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Self

from leasehold import _protocol
from leasehold._claim import Claim, NotGranted, describe, spawn
from leasehold._functions import is_async, require_function
from leasehold._logging import logger
from leasehold._native import Handle
from leasehold._operation import reject_in_loop, running_loop
from leasehold.errors import Cancelled
from leasehold.lease import Lease

if TYPE_CHECKING:
    from asyncio import Task


@dataclass(frozen=True, slots=True)
class Tick:
    """One run of a job, which the job's function receives."""

    #: The time of the tick, in UTC. It identifies the run.
    scheduled_at: datetime
    #: The lease that keeps other runs from starting. Its loss cancels an ``async def``. A ``def``
    #: should call ``lease.check()``.
    lease: Lease


class Job:
    """A function with a schedule, from ``@client.scheduled``. Call ``run`` or ``start`` on it.

    It runs until it is stopped or the client is closed. A run that fails is logged and recorded,
    and the schedule continues. A job that was neither started nor stopped issues a
    ``RuntimeWarning`` when it is collected or the process exits.
    """

    def __init__(self, handle: Handle, name: str, function: Callable[[Tick], object]) -> None:
        require_function(function)
        self._handle = handle
        self._name = name
        self._function = function
        self._stopped = False
        # The claims that `stop` may cancel. Popping one is atomic, and decides a race with `stop`.
        self._waiting: dict[Claim[Lease], bool] = {}
        self._thread: threading.Thread | None = None
        self._task: Task[None] | None = None
        message = f"job {name!r} was never started: call its run(), run_async() or start()"
        self._reminder = weakref.finalize(self, warnings.warn, message, RuntimeWarning)

    @property
    def name(self) -> str:
        """The job's name."""
        return self._name

    def run(self) -> None:
        """Runs the schedule in this thread, also through store outages.

        Raises a permanent store error, ``TypeError`` for an ``async def``, and ``RuntimeError`` in
        a running event loop.
        """
        self._reminder.detach()
        reject_in_loop("run()", "await run_async(), or start()")
        if is_async(self._function):
            raise TypeError(f"job {self._name!r} is an async def: use await run_async()")
        for claim in self._claims():
            with self._handle_errors(claim), claim as lease:
                if self._waiting.pop(claim, False):
                    _run_tick(claim, lease, self._function)

    async def run_async(self) -> None:
        """Like ``run``, for asyncio. A ``def`` runs in a thread.

        Cancelling it cancels a run of an ``async def``, and waits for a run of a ``def``.
        """
        self._reminder.detach()
        for claim in self._claims():
            with self._handle_errors(claim):
                async with claim as lease:
                    if self._waiting.pop(claim, False):
                        await _run_tick_async(claim, lease, self._function)

    def start(self) -> Self:
        """Runs the schedule in the background, and returns this job. A permanent error is logged.

        A ``def`` runs in a daemon thread, and an ``async def`` in a task of the running event loop.
        Raises ``RuntimeError`` if there is no such loop, or if the job is started or was stopped.

        If the process exits during a run in that thread, even normally, the run is killed and its
        lease expires after the ttl. Call ``stop`` before the exit to let the run finish.
        """
        self._reminder.detach()
        in_thread = self._thread is not None and self._thread.is_alive()
        if self._stopped or in_thread or not (self._task is None or self._task.done()):
            raise RuntimeError(f"cannot start job {self._name!r}: it is started or was stopped")
        if not is_async(self._function):
            self._thread = threading.Thread(target=self._serve, name=repr(self), daemon=True)
            self._thread.start()
        elif running_loop() is None:
            raise RuntimeError(f"job {self._name!r} is an async def: start it in an event loop")
        else:
            self._task = spawn(self._serve_async())
        return self

    def stop(self) -> None:
        """Ends the schedule permanently, and waits for the thread of ``start``, if there is one.

        A run in progress finishes. Any thread may call it, and so may the job's function.
        """
        self._request_stop()
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join()

    async def stop_async(self) -> None:
        """Like ``stop``, for asyncio. It waits for the thread or the task of ``start``."""
        import asyncio

        self._request_stop()
        if self._task is not None and self._task is not asyncio.current_task():
            await asyncio.wait([self._task])
        if self._thread is not None and self._thread is not threading.current_thread():
            await asyncio.to_thread(self._thread.join)

    def _request_stop(self) -> None:
        self._reminder.detach()
        self._stopped = True
        for claim in self._waiting.copy():
            if self._waiting.pop(claim, False):
                claim.cancel()

    def _claims(self) -> Iterator[Claim[Lease]]:
        while True:
            claim = Claim(self._handle, self._name, _protocol.job_next_tick(), Lease)
            # Registered before the check, so that a concurrent `stop` is never missed.
            self._waiting[claim] = True
            if self._stopped:
                return
            yield claim

    @contextlib.contextmanager
    def _handle_errors(self, claim: Claim[Lease]) -> Iterator[None]:
        """Logs the error of a run, and raises that of a claim."""
        try:
            yield
        except NotGranted:
            # The client is closed.
            self._stopped = True
        except Exception as error:
            if claim in self._waiting:
                raise
            if not (self._stopped and isinstance(error, Cancelled)):
                logger.exception("a run of job %r failed", self._name)
        finally:
            self._waiting.pop(claim, False)

    def _serve(self) -> None:
        try:
            self.run()
        except Exception:
            logger.exception("job %r has stopped", self._name)

    async def _serve_async(self) -> None:
        try:
            await self.run_async()
        except Exception:
            logger.exception("job %r has stopped", self._name)

    def __repr__(self) -> str:
        return f"<Job {self._name!r}>"


def run_once(handle: Handle, name: str, function: Callable[[Tick], object]) -> bool:
    require_function(function)
    if is_async(function):
        raise TypeError(f"{function!r} is an async def: use await run_once_async()")
    claim = Claim(handle, name, _protocol.job_try_tick(), Lease)
    try:
        with claim as lease:
            _run_tick(claim, lease, function)
    except NotGranted:
        return False
    return True


async def run_once_async(handle: Handle, name: str, function: Callable[[Tick], object]) -> bool:
    require_function(function)
    claim = Claim(handle, name, _protocol.job_try_tick(), Lease)
    try:
        async with claim as lease:
            await _run_tick_async(claim, lease, function)
    except NotGranted:
        return False
    return True


def _run_tick(claim: Claim[Lease], lease: Lease, function: Callable[[Tick], object]) -> None:
    tick = Tick(lease._call_local(_protocol.job_describe_tick()), lease)
    try:
        claim.call(function, tick)
    except Exception as error:
        lease._call(_protocol.job_report(error=describe(error)))
        raise
    lease._call(_protocol.job_report())


async def _run_tick_async(
    claim: Claim[Lease], lease: Lease, function: Callable[[Tick], object]
) -> None:
    from asyncio import CancelledError

    tick = Tick(lease._call_local(_protocol.job_describe_tick()), lease)
    try:
        await claim.call_async(function, tick)
    except (Exception, CancelledError) as error:
        # A run that its caller cancelled is abandoned, which needs no report.
        if isinstance(error, Exception) or lease.lost_reason is not None:
            await lease._call_async(_protocol.job_report(error=describe(error)))
        raise
    await lease._call_async(_protocol.job_report())
