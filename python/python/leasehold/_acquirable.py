"""The four ways to acquire: ``with``, ``async with``, ``acquire()`` and ``acquire_async()``.

Each creates the operation first, and cancels it if anything is raised before the caller has the
lease. Cancelling also releases a lease that was granted, so an interrupt leaves nothing behind.
"""

from __future__ import annotations

import itertools
import sys
import threading
import weakref
from abc import abstractmethod
from collections.abc import Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, overload

from leasehold import _blocked_loop, _lifecycle, _scope
from leasehold._entry import Entry, find_entry
from leasehold._native import ContextManager, Failure, LeaseHandle, Operation
from leasehold._operation import (
    in_trio,
    lazy_asyncio,
    lazy_trio,
    reject_in_loop,
    running_loop,
    to_exception,
    wait,
    wait_async,
)
from leasehold._options import duration, require_bool
from leasehold._source import Source
from leasehold._target import Target
from leasehold.errors import InvalidInput, LockError, LockTimeout
from leasehold.lease import _LeaseBase
from leasehold.records import ReleaseStatus
from leasehold.types import Duration

if TYPE_CHECKING:
    from leasehold._trio import TrioScope

_L = TypeVar("_L", bound=_LeaseBase)

#: Above this many unreleased leases, a lock object stops tracking the lost ones.
_MAX_TRACKED = 1024

#: Orders the starts of attempts and their refusals.
_sequence = itertools.count(1)

#: The thread or task that runs a call, and for a coroutine also the one that created it. They
#: differ under ``asyncio.shield``, and under ``asyncio.wait_for`` before Python 3.12.
_Callers = tuple[object, ...]

#: The function that calls a method, and the offset of that call.
_CallSite = tuple[object, int]
_UNKNOWN_SITE: _CallSite = (None, 0)


class _Acquirable(ContextManager, Generic[_L]):
    """The base class of everything that can be acquired. ``_L`` is the type of its lease.

    ``__exit__`` and ``__aexit__`` are native: see ``src/context_manager.rs``.
    """

    __slots__ = ("_acquired", "_entries", "_name", "_refusals", "_source", "_targets")

    def __init__(self, source: Source, name: str, targets: Sequence[Target]) -> None:
        self._source = source
        self._name = name
        self._targets = targets
        self._entries: list[Entry] = []
        # The leases from acquire(), oldest first, each with its callers and its attempt's start.
        self._acquired: dict[_LeaseBase, tuple[_Callers, int]] = {}
        # When and where each thread or task last failed to acquire.
        self._refusals: dict[weakref.ref[object], tuple[int, _CallSite]] = {}

    @abstractmethod
    def _send(self, try_only: bool, wait: str | None) -> Operation:
        """Starts the acquisition. If ``wait`` is given, it replaces the configured one."""

    @abstractmethod
    def _wrap(self, native: LeaseHandle, operation: Operation) -> _L: ...

    @property
    def name(self) -> str:
        """The lock's name, or the names of a multi-lock separated by commas."""
        return self._name

    @overload
    def acquire(self, blocking: Literal[True] = True) -> _L: ...
    @overload
    def acquire(self, blocking: bool = True, timeout: Duration | None = -1) -> _L | None: ...
    def acquire(self, blocking: bool = True, timeout: Duration | None = -1) -> _L | None:
        """Acquires the lock, like ``threading.Lock.acquire``.

        Args:
            blocking: Whether to wait if the lock is busy.
            timeout: How long to wait, in seconds. With -1 or ``None``, the lock's ``wait`` applies.

        Returns:
            The lease, or ``None`` if the lock is busy and ``blocking`` is false, or is still busy
            after ``timeout``. Release it with ``release()`` on either object.

        Raises:
            LockTimeout: No ``timeout`` was given, and the lock's ``wait`` expired.
            InvalidInput: The name or an option is invalid.
            StoreUnavailable: The store did not respond in time.
            RuntimeError: The call would wait for a task of this thread's event loop. Any other wait
                in a running loop causes a ``RuntimeWarning``.

        Examples:
            >>> lock = client.lock("report")
            >>> if lock.acquire(timeout=5):
            ...     try:
            ...         print("working")
            ...     finally:
            ...         status = lock.release()
            working
        """
        limit = _wait_limit(blocking, timeout)
        callers = (current_caller(),)
        site = _call_site()
        started = next(_sequence)
        operation = self._start(not blocking, limit)
        try:
            return self._track(self._wait(operation, blocking), callers, started, site)
        except BaseException as error:
            operation.cancel()
            self._record_refusal(callers, site)
            if limit is not None and isinstance(error, LockTimeout):
                return None
            raise

    @overload
    def acquire_async(self, blocking: Literal[True] = True) -> Coroutine[Any, Any, _L]: ...
    @overload
    def acquire_async(
        self, blocking: bool = True, timeout: Duration | None = -1
    ) -> Coroutine[Any, Any, _L | None]: ...
    def acquire_async(
        self, blocking: bool = True, timeout: Duration | None = -1
    ) -> Coroutine[Any, Any, _L | None]:
        """Like ``acquire``, for asyncio. If it is cancelled, the lock is not held.

        Examples:
            >>> async def main():
            ...     lease = await client.lock("report").acquire_async()
            ...     print(await lease.release_async())
            >>> asyncio.run(main())
            released
        """
        creator = current_caller()
        site = _call_site()
        # It counts as refused until it succeeds, because its creator can stop waiting for it.
        self._record_refusal((creator,), site)
        return self._acquire_async(blocking, timeout, creator, site)

    async def _acquire_async(
        self, blocking: bool, timeout: Duration | None, creator: object, site: _CallSite
    ) -> _L | None:
        limit = _wait_limit(blocking, timeout)
        callers = (current_caller(), creator)
        started = next(_sequence)
        operation = self._start(not blocking, limit)
        try:
            _blocked_loop.track(operation, self._source._store_id, self._targets)
            await wait_async(operation)
            return self._track(self._take(operation), callers, started, site)
        except BaseException as error:
            operation.cancel()
            self._record_refusal(callers, site)
            if limit is not None and isinstance(error, LockTimeout):
                return None
            raise

    def release(self) -> ReleaseStatus:
        """Releases the lease that the calling thread or task acquired last through this object.

        If the caller has none, releases the oldest one, so another thread may release a lock.
        A caller that has failed to acquire cannot release a lease that was held or awaited then,
        or any other caller's lease from within the function that failed.

        Returns:
            The outcome of the release.

        Raises:
            RuntimeError: This object has no lease from ``acquire()`` that the caller may release.
            LockLost: The lease was lost. It is not raised while another exception is being handled.

        Examples:
            >>> lock = client.lock("report")
            >>> lease = lock.acquire()
            >>> print(lock.release())
            released
        """
        lease = self._untrack((current_caller(),), _call_site())
        return _raise_if_lost(lease, lease.release())

    def release_async(self) -> Coroutine[Any, Any, ReleaseStatus]:
        """Like ``release``, for asyncio."""
        return self._release_async(current_caller(), _call_site())

    async def _release_async(self, creator: object, site: _CallSite) -> ReleaseStatus:
        lease = self._untrack((current_caller(), creator), site)
        return _raise_if_lost(lease, await lease.release_async())

    def __enter__(self) -> _L:
        operation = self._start(False, None)
        try:
            lease = self._wait(operation, True)
            assert lease is not None, "a blocking acquisition returns a lease or raises"
            self._entries.append(Entry(lease, operation, sys._getframe(1)))
            lease._delivered = True
            _scope.enter(lease)
            return lease
        except BaseException:
            self._abandon(operation)
            raise

    async def __aenter__(self) -> _L:
        operation = self._start(False, None)
        try:
            _blocked_loop.track(operation, self._source._store_id, self._targets)
            if "trio" in sys.modules and in_trio():
                scope = None
                await lazy_trio.wait(operation)
            else:
                scope = lazy_asyncio.CancelScope()
                await lazy_asyncio.wait(operation, scope.dispatcher)
            lease = self._take(operation)
            assert lease is not None, "a blocking acquisition returns a lease or raises"
            entry = Entry(lease, operation, sys._getframe(1))
            if scope is None:
                entry.scope = lazy_trio.TrioScope(lease._native)
            elif scope.dispatcher is not None:
                scope.arm(lease._native, scope.dispatcher)
                entry.scope = scope
            self._entries.append(entry)
            lease._delivered = True
            _scope.enter(lease)
            return lease
        except BaseException:
            self._abandon(operation)
            raise

    def _find_entry(self) -> Entry | None:
        return find_entry(self._entries, sys._getframe(1))

    def _exit(
        self,
        entry: Entry,
        error_type: type[BaseException] | None,
        error: BaseException | None,
    ) -> None:
        lease = entry.lease
        succeeded = error_type is None
        operation = lease._start_release(succeeded)
        try:
            wait(operation)
            status = lease._status(operation)
        except BaseException as failure:
            operation.cancel()
            if succeeded or not isinstance(failure, LockError):
                raise
            return
        if succeeded and status is ReleaseStatus.LOST:
            raise lease._lost_error()

    def _aexit(
        self,
        entry: Entry,
        error_type: type[BaseException] | None,
        error: BaseException | None,
    ) -> Coroutine[Any, Any, None]:
        scope = entry.scope
        if scope is not None and scope.kind == "trio":
            operation = entry.lease._start_release(error_type is None)
            return _finish_in_trio(entry.lease, scope, operation, error)
        cancelled_by_loss = scope is not None and scope.close()
        operation = entry.lease._start_release(error_type is None)
        return _finish_aexit(entry, operation, error_type, error, cancelled_by_loss)

    def _start(self, try_only: bool, wait: str | None) -> Operation:
        if _lifecycle.unprepared:
            _lifecycle.prepare()
        return self._send(try_only, wait)

    def _wait(self, operation: Operation, blocking: bool) -> _L | None:
        if running_loop() is not None:
            record = _blocked_loop.check if blocking else _blocked_loop.track
            record(operation, self._source._store_id, self._targets)
        elif blocking and "trio" in sys.modules:
            reject_in_loop("waiting for a lock", "`async with` or `await acquire_async()`")
        wait(operation)
        return self._take(operation)

    def _take(self, operation: Operation) -> _L | None:
        try:
            native = operation.take_lease()
        except Failure as failure:
            error = to_exception(failure, self._name or None)
        else:
            return None if native is None else self._wrap(native, operation)
        try:
            raise error
        finally:
            # Breaks the cycle through the traceback.
            del error

    def _abandon(self, operation: Operation) -> None:
        operation.cancel()
        for entry in self._entries.copy():
            if entry.operation is operation:
                self._entries.remove(entry)
        self._record_refusal((current_caller(),), _UNKNOWN_SITE)

    def _record_refusal(self, callers: _Callers, site: _CallSite) -> None:
        for caller in callers:
            # The entry is removed when the thread or task is collected.
            self._refusals[weakref.ref(caller, self._refusals.pop)] = (next(_sequence), site)

    def _was_refused(self, caller: object, started: int, site: _CallSite) -> bool:
        """Returns whether a release at ``site`` must spare a lease that another has ``started``."""
        refusal = self._refusals.get(weakref.ref(caller))
        if refusal is None:
            return False
        refused, refused_site = refusal
        # The holder can change before the cleanup of the function that was refused. An executor
        # calls both methods from one site, on behalf of unrelated work.
        is_cleanup = site[0] is refused_site[0] and site != refused_site
        # The attempt's start counts, because a refusal can arrive before the holder's grant.
        return is_cleanup or started < refused

    def _track(
        self, lease: _L | None, callers: _Callers, started: int, site: _CallSite
    ) -> _L | None:
        if lease is None:
            self._record_refusal(callers, site)
            return None
        for caller in callers:
            self._refusals.pop(weakref.ref(caller), None)
        caller = callers[0]
        is_full = len(self._acquired) >= _MAX_TRACKED
        # Other threads may change the dictionary, so iterate over a copy.
        for old, (acquirers, _) in self._acquired.copy().items():
            is_obsolete = old._released or (caller in acquirers and old._ended_normally())
            if is_obsolete or (is_full and not old._native.any_held()):
                self._acquired.pop(old, None)
        self._acquired[lease] = (callers, started)
        lease._delivered = True
        _scope.record_acquirer(lease, caller)
        return lease

    def _leases_of(self, caller: object) -> list[_LeaseBase]:
        """Returns the caller's unreleased leases from ``acquire()``, newest first."""
        return [
            lease
            for lease, (acquirers, _) in reversed(self._acquired.copy().items())
            if caller in acquirers and not lease._released
        ]

    def _untrack(self, callers: _Callers, site: _CallSite) -> _LeaseBase:
        for caller in callers:
            for lease in self._leases_of(caller):
                if self._acquired.pop(lease, None) is not None:
                    return lease
        for lease, (_, started) in self._acquired.copy().items():
            if lease._released or lease._ended_normally():
                continue
            if any(self._was_refused(caller, started, site) for caller in callers):
                raise RuntimeError(
                    f"cannot release lock {self._name!r}: this thread or task failed to acquire "
                    "it, and another one holds it; release only after acquire() has succeeded"
                )
            if self._acquired.pop(lease, None) is not None:
                return lease
        raise RuntimeError(
            f"cannot release lock {self._name!r}: it was not acquired with this object's acquire()"
        )

    def __reduce__(self) -> tuple[Any, ...]:
        if self._entries or any(lease._native.any_held() for lease in self._acquired.copy()):
            raise TypeError(f"cannot pickle {self!r} while it is held: use lease.detach()")
        slots = (slot for base in type(self).__mro__ for slot in getattr(base, "__slots__", ()))
        state = {slot: getattr(self, slot) for slot in slots}
        state |= {"_entries": [], "_acquired": {}, "_refusals": {}}
        return _allocate, (type(self),), (None, state)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._name!r}>"


def _allocate(cls: type[ContextManager]) -> ContextManager:
    return cls.__new__(cls)


def _wait_limit(blocking: bool, timeout: Duration | None) -> str | None:
    require_bool("blocking", blocking)
    if timeout is None or timeout == -1:
        return None
    if not blocking:
        raise InvalidInput("cannot specify a timeout for a non-blocking call")
    return duration("timeout", timeout)


async def _finish_aexit(
    entry: Entry,
    operation: Operation,
    error_type: type[BaseException] | None,
    error: BaseException | None,
    cancelled_by_loss: bool,
) -> None:
    lease = entry.lease
    if error_type is not None and issubclass(error_type, GeneratorExit):
        # A coroutine that is being closed cannot wait, so the release continues in the background.
        if cancelled_by_loss:
            raise lease._lost_error()
        return
    try:
        await lazy_asyncio.wait(operation, lazy_asyncio.running_dispatcher())
        status = lease._status(operation)
    except BaseException as failure:
        operation.cancel()
        entry.operation.cancel()
        if error_type is None or not isinstance(failure, LockError):
            raise
        return
    if status is ReleaseStatus.LOST and error_type is None:
        raise lease._lost_error()
    if cancelled_by_loss and isinstance(error, sys.modules["asyncio"].CancelledError):
        raise lease._lost_error() from error


async def _finish_in_trio(
    lease: _LeaseBase, scope: TrioScope, operation: Operation, error: BaseException | None
) -> None:
    if await scope.leave(error, operation):
        raise lease._lost_error() from error
    if error is None and lease._status(operation) is ReleaseStatus.LOST:
        raise lease._lost_error()


def current_caller() -> object:
    """Identifies the current task or, outside of one, the current thread."""
    if in_trio():
        return sys.modules["trio"].lowlevel.current_task()
    task = None if running_loop() is None else sys.modules["asyncio"].current_task()
    return task or threading.current_thread()


def _call_site() -> _CallSite:
    """Returns where the calling method was called."""
    frame = sys._getframe(1).f_back
    return _UNKNOWN_SITE if frame is None else (frame.f_code, frame.f_lasti)


def _raise_if_lost(lease: _LeaseBase, status: ReleaseStatus) -> ReleaseStatus:
    if status is ReleaseStatus.LOST and sys.exc_info()[1] is None:
        raise lease._lost_error()
    return status
