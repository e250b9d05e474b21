"""Scheduled jobs."""

from __future__ import annotations

import contextlib
import contextvars
import functools
import sys
import threading
import warnings
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Self

from leasehold import _protocol, _scope
from leasehold._claim import Claim, NotGranted, discard, spawn
from leasehold._functions import is_async, require_function
from leasehold._logging import logger
from leasehold._native import Handle
from leasehold._operation import call_local, in_trio, reject_in_loop, running_loop
from leasehold.errors import LockLost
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

    Examples:
        >>> @client.scheduled("report", cron="0 2 * * *")
        ... def report(tick):
        ...     print(tick.scheduled_at)
        >>> report.start().stop()
    """

    def __init__(self, handle: Handle, name: str, function: Callable[[Tick], object]) -> None:
        require_function(function)
        self._handle = handle
        self._name = name
        self._function = function if is_async(function) else _without_exit(function)
        self._stopped = False
        self._claim: Claim[Lease] | None = None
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

        In the main thread, ``KeyboardInterrupt`` and ``SystemExit`` end it, because they may come
        from a signal handler. Elsewhere, ``sys.exit`` ends only the run.

        Raises:
            TypeError: If the function is an ``async def``.
            RuntimeError: In a running event loop.
            LockError: If the schedule cannot continue, for example with ``Unsupported``.
        """
        self._reminder.detach()
        reject_in_loop("run()", "await run_async(), or start()")
        if is_async(self._function):
            raise TypeError(f"job {self._name!r} is an async def: use await run_async()")
        with contextlib.suppress(NotGranted):
            while True:
                with self._next_tick() as claim, claim as lease:
                    claim.run(lease, self._function, _tick(lease), encode=discard)

    async def run_async(self) -> None:
        """Like ``run``, for asyncio. A ``def`` runs in a thread.

        Cancelling it cancels a run of an ``async def``, and waits for a run of a ``def``.
        """
        self._reminder.detach()
        with contextlib.suppress(NotGranted):
            while True:
                with self._next_tick() as claim:
                    async with claim as lease:
                        await claim.run_async(lease, self._function, _tick(lease), encode=discard)

    def start(self) -> Self:
        """Runs the schedule in the background, and returns this job. A permanent error is logged.

        A ``def`` runs in a daemon thread, and an ``async def`` in a task of the running event loop.
        Both see the caller's context variables.

        If the process exits during a run in that thread, even normally, the run is killed and its
        lease expires after the ttl. Call ``stop`` before the exit to let the run finish.

        Raises:
            RuntimeError: If an ``async def`` has no asyncio loop, if uWSGI runs no threads, or if
                the job is started or stopped.
        """
        self._reminder.detach()
        in_thread = self._thread is not None and self._thread.is_alive()
        if self._stopped or in_thread or not (self._task is None or self._task.done()):
            raise RuntimeError(f"cannot start job {self._name!r}: it is started or was stopped")
        if not is_async(self._function):
            _require_threads(self._name)
            serve = functools.partial(contextvars.copy_context().run, self._serve)
            thread = threading.Thread(target=serve, name=repr(self), daemon=True)
            # `stop` may be called meanwhile, and cannot join a thread that has not started.
            thread.start()
            self._thread = thread
        elif running_loop() is None:
            raise RuntimeError(
                f"job {self._name!r} is an async def: start it in an event loop of asyncio, "
                "or with Trio's nursery.start_soon(job.run_async)"
            )
        else:
            self._task = spawn(self._serve_async())
        return self

    def stop(self) -> None:
        """Ends the schedule for good, and waits for the thread of ``start``, if there is one.

        A run in progress finishes. Any thread may call it, and so may the job's function.

        Examples:
            >>> report = client.scheduled("report", cron="0 2 * * *")(print).start()
            >>> limit = threading.Timer(20, report.cancel)  # gives a run 20 s to finish
            >>> limit.start()
            >>> report.stop()
            >>> limit.cancel()
        """
        self._end(_protocol.job_stop())
        if self._thread is not None and not self._is_in_run():
            self._thread.join()

    async def stop_async(self) -> None:
        """Like ``stop``, for asyncio. It waits for the thread or the task of ``start``."""
        import asyncio

        self._end(_protocol.job_stop())
        if self._is_in_run():
            return
        if self._task is not None:
            await asyncio.wait([self._task])
        if self._thread is not None:
            to_thread = sys.modules["trio"].to_thread.run_sync if in_trio() else asyncio.to_thread
            await to_thread(self._thread.join)

    def cancel(self) -> None:
        """Ends the schedule, and cancels a run in progress. Call ``stop`` to wait for its end.

        The run's lease is reported as lost, which cancels an ``async def`` and fails
        ``tick.lease.check()``. The lock stays held until the function has returned.
        """
        self._end(_protocol.job_cancel())

    def _is_in_run(self) -> bool:
        """Returns whether the caller is part of a run, and so would wait for itself."""
        lease = None if self._claim is None else self._claim.lease
        is_enclosing = any(it is lease for it in _scope.leases_of_blocks())
        return is_enclosing or self._thread is threading.current_thread()

    def _end(self, request: _protocol.Request[None]) -> None:
        self._reminder.detach()
        self._stopped = True
        call_local(self._handle, request)

    @contextlib.contextmanager
    def _next_tick(self) -> Iterator[Claim[Lease]]:
        """Logs the error of a run, and raises that of its claim."""
        claim = self._claim = Claim(self._handle, self._name, _protocol.job_next_tick(), Lease)
        try:
            yield claim
        except Exception as error:
            if claim.lease is None:
                raise
            # The core has logged why the lease was lost.
            if not isinstance(error, LockLost) or claim.lease.lost_reason is None:
                logger.exception("a run of job %r failed", self._name)
        except BaseException as error:
            if claim.lease is not None:
                logger.warning("job %r was stopped by %s", self._name, type(error).__name__)
            raise

    def _serve(self) -> None:
        # A run can begin before `start` has recorded the thread, and `stop` must wait for it.
        self._thread = threading.current_thread()
        with self._in_background():
            self.run()

    async def _serve_async(self) -> None:
        with self._in_background():
            await self.run_async()

    @contextlib.contextmanager
    def _in_background(self) -> Iterator[None]:
        _scope.leave_all()
        try:
            yield
        except Exception:
            logger.exception("job %r has stopped", self._name)

    def __repr__(self) -> str:
        return f"<Job {self._name!r}>"


def run_once(handle: Handle, name: str, function: Callable[[Tick], object]) -> bool:
    require_function(function)
    if is_async(function):
        raise TypeError(f"{function!r} is an async def: use await run_once_async()")
    claim = Claim(handle, name, _protocol.job_try_tick(), Lease)
    with contextlib.suppress(NotGranted), claim as lease:
        claim.run(lease, function, _tick(lease), encode=discard)
    return claim.lease is not None


async def run_once_async(handle: Handle, name: str, function: Callable[[Tick], object]) -> bool:
    require_function(function)
    claim = Claim(handle, name, _protocol.job_try_tick(), Lease)
    with contextlib.suppress(NotGranted):
        async with claim as lease:
            await claim.run_async(lease, function, _tick(lease), encode=discard)
    return claim.lease is not None


def _require_threads(name: str) -> None:
    """Before version 2.0.27, uWSGI lets a thread start, but by default never lets it run."""
    if not getattr(sys.modules.get("uwsgi"), "has_threads", True):
        raise RuntimeError(
            f"cannot start job {name!r}, because uWSGI runs no threads: set enable-threads"
        )


def _tick(lease: Lease) -> Tick:
    return Tick(lease._call_local(_protocol.job_describe_tick()), lease)


def _without_exit(function: Callable[[Tick], object]) -> Callable[[Tick], object]:
    """Turns ``sys.exit``, with which a command ends, into the result of one run."""

    @functools.wraps(function)
    def run(tick: Tick) -> object:
        try:
            return function(tick)
        except SystemExit as error:
            if threading.current_thread() is threading.main_thread():
                raise
            if error.code not in (None, 0):
                raise RuntimeError(f"the job exited with {error.code!r}") from error
            return None

    return run
