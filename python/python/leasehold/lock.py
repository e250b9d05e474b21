"""A lock as a description, and the ways to take it: ``with``, ``async with``, ``acquire()`` and
``await acquire_async()``, on one object that may be used again and by many at once.

The order of things is what makes an interrupt harmless: the attempt exists before the lock is held,
and whatever is raised until the lease is in the caller's hand cancels it. So does the cancellation
of the task, at every ``await``.
"""

from __future__ import annotations

import sys
import threading
from abc import abstractmethod
from collections.abc import Coroutine
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, overload

from leasehold import _calls, _process
from leasehold._convert import flag, refuse_on_loop, refuse_trios_tasks
from leasehold._native import Attempt, Client, Failure, Held, Request, Scope
from leasehold.errors import LockError
from leasehold.lease import Lease, Tenure
from leasehold.plain import Release

_Got = TypeVar("_Got", bound=Tenure)

#: Above this many unreleased leases, a lock object stops tracking the expired ones.
_MAX_TRACKED = 1024


class Takeable(Scope, Generic[_Got]):
    """The base class of everything that can be acquired. ``_Got`` is the type of its lease."""

    __slots__ = ("_acquired", "_client", "_name")

    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._name = name
        # The leases from acquire(), oldest first, each with the thread or task that acquired it.
        self._acquired: dict[Tenure, object] = {}

    @property
    def name(self) -> str:
        """The lock's name; of several their names."""
        return self._name

    @overload
    def acquire(self, blocking: Literal[True] = True) -> _Got: ...
    @overload
    def acquire(self, blocking: bool) -> _Got | None: ...
    def acquire(self, blocking: bool = True) -> _Got | None:
        """Acquires the lock and returns its lease. Release it with ``release()`` on either object.

        With ``blocking=False``, returns ``None`` immediately if the lock is busy::

            if lock.acquire(blocking=False):
                try:
                    work()
                finally:
                    lock.release()

        Raises ``LockTimeout`` if the lock's ``wait`` expires, and ``RuntimeError`` in a thread that
        runs an event loop."""
        refuse_on_loop("acquire()", "await acquire_async()")
        attempt = self._start(flag("blocking", blocking))
        try:
            return self._track(_calls.obtain(attempt, self._name))
        except BaseException:
            attempt.cancel()
            raise

    @overload
    async def acquire_async(self, blocking: Literal[True] = True) -> _Got: ...
    @overload
    async def acquire_async(self, blocking: bool) -> _Got | None: ...
    async def acquire_async(self, blocking: bool = True) -> _Got | None:
        """``acquire`` without blocking the event loop. Cancelled, it leaves nothing behind."""
        refuse_trios_tasks()
        attempt = self._start(flag("blocking", blocking))
        try:
            return self._track(await _calls.obtain_async(attempt, self._name))
        except BaseException:
            attempt.cancel()
            raise

    def release(self) -> Release:
        """Releases the lease that the calling thread or task acquired last through this object.
        If the caller has none, releases the oldest one, so another thread may release a lock.

        Raises ``RuntimeError`` if this object has no lease from ``acquire()``. Raises ``LockLost``
        if the lease was lost, unless that would mask an exception that is being handled."""
        lease = self._untrack()
        return _raise_if_lost(lease, lease.release())

    async def release_async(self) -> Release:
        """``release`` without blocking the event loop."""
        lease = self._untrack()
        return _raise_if_lost(lease, await lease.release_async())

    def _track(self, held: Held | None) -> _Got | None:
        if held is None:
            return None
        lease = self._got(held)
        full = len(self._acquired) >= _MAX_TRACKED
        # Other threads may change the dictionary, so iterate over a copy.
        for old in self._acquired.copy():
            if old._given_back or (full and not old._held.any_held()):
                self._acquired.pop(old, None)
        self._acquired[lease] = _caller()
        return lease

    def _untrack(self) -> Tenure:
        caller = _caller()
        tracked = [item for item in self._acquired.copy().items() if not item[0]._given_back]
        own = [item for item in reversed(tracked) if item[1] == caller]
        for lease, _ in own + tracked:
            if self._acquired.pop(lease, None) is not None:
                return lease
        raise RuntimeError(
            f"cannot release lock {self._name!r}: it was not acquired with this object's acquire()"
        )

    def __enter__(self) -> _Got:
        refuse_on_loop("`with`", "`async with`")
        attempt = self._start()
        try:
            held = _calls.obtain(attempt, self._name)
            assert held is not None, "a blocking attempt returns a lease or raises"
            got = self._got(held)
            self._entered(attempt, got)
            return got
        except BaseException:
            attempt.cancel()
            self._forget(attempt)
            raise

    def _leave(
        self,
        lease: Tenure,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """The Python half of ``__exit__``; if it is interrupted, the native half cancels."""
        try:
            lost = lease.release() is Release.LOST
        except LockError:
            if kind is None:
                raise
            return
        if lost and kind is None:
            raise lease._loss()

    if TYPE_CHECKING:
        # The native half's, with what they yield.
        def __aenter__(self) -> Coroutine[Any, Any, _Got]: ...

    def _start(self, blocking: bool = True) -> Attempt:
        if _process.unprepared:
            _process.prepare()
        return self._begin(blocking)

    @abstractmethod
    def _begin(self, blocking: bool) -> Attempt: ...

    def _error(self, failure: Failure) -> BaseException:
        """Returns the exception that ``async with`` raises for a failed attempt."""
        return _calls.error(failure, self._name)

    @abstractmethod
    def _got(self, held: Held) -> _Got: ...

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name!r}>"


class Lock(Takeable[Lease]):
    """A lock to be taken, from ``client.lock(name, …)``. Taking it yields a ``Lease`` or raises:
    ``LockTimeout`` where the wait ran out, ``InvalidInput`` for a wrong name or option, and as the
    store fails.

    ``with`` and ``async with`` give the lease back at the end, waiting for that at most one second.
    If the lease was lost meanwhile and the body succeeded, they raise ``LockLost``; an error of the
    body's own is never masked. In an ``async with``, the body is cancelled when the lease is lost.
    """

    __slots__ = ("_request",)

    def __init__(self, client: Client, request: Request, name: str) -> None:
        super().__init__(client, name)
        self._request = request

    def _begin(self, blocking: bool) -> Attempt:
        return self._client.attempt(self._request if blocking else self._request.non_blocking())

    def _got(self, held: Held) -> Lease:
        return Lease(held)


def _caller() -> object:
    """Identifies the current asyncio task or, outside of one, the current thread."""
    events = sys.modules.get("asyncio.events")
    if events is not None and events._get_running_loop() is not None:
        return sys.modules["asyncio"].current_task() or threading.current_thread()
    return threading.current_thread()


def _raise_if_lost(lease: Tenure, status: Release) -> Release:
    if status is Release.LOST and sys.exc_info()[1] is None:
        raise lease._loss()
    return status
