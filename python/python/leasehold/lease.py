"""A lease: one grant of a lock, from acquisition until release or loss."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable
from typing import Literal, NoReturn, TypeVar

from leasehold import _lifecycle, _protocol
from leasehold._callbacks import Listener, LostCallback, current_dispatcher
from leasehold._functions import require_listener
from leasehold._native import Failure, LeaseHandle, Operation, Subscription
from leasehold._operation import (
    call,
    call_async,
    call_local,
    running_loop,
    subscribe,
    take,
    to_exception,
    wait,
    wait_async,
)
from leasehold._options import duration, lease_duration
from leasehold._predicate import predicate
from leasehold.errors import LockError, LockLost, Unsupported, _with_name
from leasehold.lost_event import LostEvent
from leasehold.records import LockMode, LostReason, ReleaseRequest, ReleaseStatus
from leasehold.release_request import ReleaseRequestListener, ReleaseRequestStream
from leasehold.types import Duration, Owner

_T = TypeVar("_T")

_STATUS_BY_CODE = {status.value: status for status in ReleaseStatus}


class _LeaseBase:
    """The methods that a single lease and the leases of a multi-lock have in common."""

    __slots__ = (
        "__weakref__",
        "_delivered",
        "_listeners",
        "_lost",
        "_native",
        "_operation",
        "_released",
    )

    def __init__(self, native: LeaseHandle, operation: Operation | None) -> None:
        self._native = native
        # The acquisition, which `_blocked_loop` refers to weakly. A part of a multi-lock has none.
        self._operation = operation
        self._listeners: list[Listener] = []
        self._lost: LostEvent | None = None
        self._released = False
        # Until then, an interrupt may drop the lease just before its acquisition is cancelled.
        self._delivered = False
        if operation is not None and _lifecycle.in_daemon_thread():
            # The thread may be in the middle of a blocking call when the process exits.
            native.expire_at_exit()

    @property
    def remaining(self) -> float:
        """The seconds for which the lease stays valid without a renewal; 0.0 once it has ended."""
        return self._native.remaining_seconds()

    @property
    def lost_reason(self) -> LostReason | None:
        """Why the lease ended before its release, if it did."""
        reason = self._native.lost_reason()
        return None if reason is None else LostReason(reason)

    @property
    def lost(self) -> LostEvent:
        """An event that is set when the lease is lost."""
        if self._lost is None:
            self._lost = LostEvent(self._native)
        return self._lost

    @predicate
    def is_held(self) -> bool:
        """Returns whether the lease is valid, judging by the clock. Once false, it stays false.

        Examples:
            >>> with client.lock("report") as lease:
            ...     lease.is_held()
            True
        """
        return self._native.is_held()

    def check(self, min_remaining: Duration = 0) -> Literal[True]:
        """Checks that the lease is held, without contacting the store, and returns true.

        Args:
            min_remaining: The validity that the lease must have left, in seconds.

        Raises:
            LockLost: The lease has ended, or has less time left.

        Examples:
            >>> with client.lock("report", ttl="5m") as lease:
            ...     lease.check("5s")  # before a step that takes up to 5 s
            True
        """
        self._call_local(_protocol.check(min_remaining=duration("min_remaining", min_remaining)))
        return True

    def extend(self, ttl: Duration) -> None:
        """Renews the lease now, even a non-renewing one. It never shortens the current deadline.

        Args:
            ttl: The new validity in seconds, which later renewals also use. It is counted from now,
                and is not added to the remaining time.

        Raises:
            LockLost: The lease has ended.
            InvalidInput: The ttl is not between 10 ms and 365 days.
            StoreUnavailable: The store did not respond, so the lease keeps its deadline.

        Examples:
            >>> with client.lock("report", ttl=30, renew=False) as lease:
            ...     lease.extend("10m")
            ...     lease.remaining > 30
            True
        """
        self._call(_protocol.extend(ttl=lease_duration("ttl", ttl)))

    async def extend_async(self, ttl: Duration) -> None:
        """Like ``extend``, for asyncio."""
        await self._call_async(_protocol.extend(ttl=lease_duration("ttl", ttl)))

    def touch(self) -> None:
        """Restarts the ``max_hold`` timer.

        Examples:
            >>> with client.lock("import", max_hold="1m") as lease:
            ...     for page in range(3):
            ...         lease.touch()  # each page has a minute
        """
        self._call_local(_protocol.touch())

    def cancel_min_hold(self) -> None:
        """Makes the release free the lock immediately despite ``min_hold``, for example so that
        another host can retry a job that failed.

        Examples:
            >>> with client.lock("nightly", min_hold="20s") as lease:
            ...     lease.cancel_min_hold()
            >>> client.is_locked("nightly")
            False
        """
        self._call_local(_protocol.cancel_min_hold())

    def release(self) -> ReleaseStatus:
        """Releases the lease. It is idempotent, and never affects another holder.

        It waits for the store at most one second, and then continues in the background.

        Returns:
            The outcome, which is false if the lease was lost or had been released already.

        Examples:
            >>> lease = client.lock("report").acquire()
            >>> print(lease.release(), lease.release())
            released already_released
        """
        operation = self._start_release()
        wait(operation)
        return self._status(operation)

    async def release_async(self) -> ReleaseStatus:
        """Like ``release``, for asyncio. If it is cancelled, the release continues."""
        operation = self._start_release()
        await wait_async(operation)
        return self._status(operation)

    def on_lost(self, callback: Callable[[LostReason], object]) -> None:
        """Calls ``callback(reason)`` once if the lease is lost, or soon if it already was.

        Args:
            callback: Receives a ``LostReason``. It runs in the running event loop if there is one,
                and otherwise in a daemon thread. An ``async def`` requires a loop, and becomes a
                task.

        Raises:
            TypeError: The callback could not be called in that way.

        Examples:
            >>> stop = threading.Event()
            >>> with client.lock("import") as lease:
            ...     lease.on_lost(lambda reason: stop.set())
        """
        require_listener("the callback", callback, may_be_async=running_loop() is not None)
        listener = LostCallback(self._native, callback)
        listener.register(current_dispatcher())
        self._listeners.append(listener)

    def _call_local(self, request: _protocol.Request[_T]) -> _T:
        return call_local(self._native.handle(), request, self._native.name())

    def _call(self, request: _protocol.Request[_T]) -> _T:
        return call(self._native.handle(), request, self._native.name())

    async def _call_async(self, request: _protocol.Request[_T]) -> _T:
        return await call_async(self._native.handle(), request, self._native.name())

    def _start_release(self, end_of_block: bool = False) -> Operation:
        """Starts the release. ``end_of_block`` is true after a ``with`` body that succeeded."""
        operation = self._native.release()
        self._released = True
        self._drop_listeners()
        return operation

    def _status(self, release: Operation) -> ReleaseStatus:
        try:
            return _STATUS_BY_CODE[release.take_status()]
        except Failure as failure:
            error = to_exception(failure, self._native.name())
        raise error

    def _drop_listeners(self) -> None:
        for listener in self._listeners:
            if isinstance(listener, LostCallback):
                listener.keep_alive()
        self._listeners = []
        if self._lost is not None:
            self._lost._wake()

    def _ended_normally(self) -> bool:
        """Returns whether the lease was released or detached, rather than held or lost."""
        return not self._native.any_held() and self._native.lost_reason() is None

    def _lost_error(self) -> LockError:
        name = self._native.name()
        error = self._call_local(_protocol.lost_error())
        if error is None:
            error = LockLost(f"the lease of lock {name!r} was lost")
        return _with_name(error, name)

    def _describe(self) -> str:
        return repr(self._native.name())

    def __repr__(self) -> str:
        state = "held" if self.is_held() else self.lost_reason or "released"
        return f"<{type(self).__name__} of {self._describe()}, {state}>"

    def __reduce__(self) -> NoReturn:
        raise TypeError(
            f"cannot copy or pickle {self!r}: to pass it to another process, use lease.detach()"
        )

    def __del__(self) -> None:
        try:
            if self._released or not self._delivered:
                return
        except AttributeError:
            # An interrupt has ended `__init__`.
            return
        if not sys.is_finalizing() and self._native.any_held():
            # Not a ResourceWarning, which Python hides by default.
            warnings.warn(
                f"the lease of lock {self._native.name()!r} is unreachable but was never released; "
                "the lock stays held until max_hold or the end of the process",
                RuntimeWarning,
                stacklevel=1,
            )


class _NamedLease(_LeaseBase):
    """A lease of one name."""

    __slots__ = ("_release_requests",)

    @property
    def name(self) -> str:
        """The lock's name."""
        return self._native.name()

    @property
    def fencing_token(self) -> int:
        """A number below 2**53 that is greater than that of every earlier grant of this lock.

        Only ``upgrade`` changes it. The token of permits or of a barrier's member must not be used
        for writes.

        Raises:
            Unsupported: The lease is a reader's or is degraded, or the store has no fencing tokens.
        """
        return take(self._native.fencing_token, self._native.name())

    def release_requests(self) -> ReleaseRequestStream:
        """Returns the requests from ``client.request_release``, for ``for`` or ``async for``.

        Examples:
            >>> with client.lock("report") as lease:
            ...     requests = lease.release_requests()
            >>> list(requests)  # the stream ends with the lease
            []
        """
        return ReleaseRequestStream(self._subscription(), self.name)

    def on_release_requested(self, callback: Callable[[ReleaseRequest], object]) -> None:
        """Calls ``callback(request)`` for each release request until the lease ends.

        If a lease has multiple listeners, each request goes to one of them. Listening adds one read
        of the store per renewal.

        Args:
            callback: Receives a ``ReleaseRequest``. It runs where that of ``on_lost`` would.

        Raises:
            TypeError: The callback could not be called in that way.

        Examples:
            >>> stop = threading.Event()
            >>> with client.lock("report") as lease:
            ...     lease.on_release_requested(lambda request: stop.set())
        """
        require_listener("the callback", callback, may_be_async=running_loop() is not None)
        listener = ReleaseRequestListener(self._subscription(), self.name, callback)
        listener.register(current_dispatcher())
        self._listeners.append(listener)

    def _subscription(self) -> Subscription:
        if not hasattr(self, "_release_requests"):
            created = subscribe(self._native.handle(), _protocol.release_requests(), self.name)
            # Another thread may have subscribed in the meantime.
            self._release_requests: Subscription = getattr(self, "_release_requests", created)
        return self._release_requests

    def _describe(self) -> str:
        try:
            return f"{self.name!r}, fencing token {self.fencing_token}"
        except Unsupported:
            return repr(self.name)


class Lease(_NamedLease):
    """One grant of a lock, from ``with lock as lease`` or ``lock.acquire()``.

    A lease has a local deadline, which renewals advance. ``is_held()`` compares that with the
    clock, so it is correct even right after the process was paused. Pass the ``fencing_token`` with
    each write, so that the resource can reject a holder that was paused for too long.

    Garbage collection never releases a lease. If one becomes unreachable, it stays held and
    renewed, and a ``RuntimeWarning`` is issued.

    Examples:
        >>> with client.lock("invoice:42") as lease:
        ...     lease.name, lease.is_held()
        ('invoice:42', True)
        >>> lease.is_held()
        False
    """

    __slots__ = ("_group",)

    #: Set if the lease is part of a multi-lock, to keep that reachable.
    _group: _LeaseBase

    @property
    def mode(self) -> LockMode:
        """How the lock is held."""
        return self._call_local(_protocol.describe_lease()).mode

    @property
    def degraded(self) -> bool:
        """Whether the lease was granted without the store, under ``on_unavailable="local"``.

        It then excludes only this client's leases, has no fencing token, and is lost when the store
        returns.
        """
        return self._call_local(_protocol.describe_lease()).degraded

    @property
    def epoch(self) -> int | None:
        """The position of a read lease among the writers, or ``None`` in other modes.

        It is at least the previous writer's fencing token, and below the next writer's.
        """
        return self._call_local(_protocol.describe_lease()).epoch

    @property
    def owner(self) -> Owner | None:
        """The owner that the lock was acquired with."""
        owner = self._call_local(_protocol.describe_lease()).owner
        return None if owner is None else Owner(int(owner, 16))

    def downgrade(self) -> None:
        """Turns a write lease into a read lease, with no other writer in between.

        Its fencing token becomes its ``epoch``. After a store error it is a read lease that may
        exclude other readers until this is called again.

        Raises:
            InvalidInput: The lease holds permits.
            LockLost: The lease has ended.

        Examples:
            >>> with client.rwlock("prices").write() as lease:
            ...     lease.downgrade()
            ...     print(lease.mode)
            shared
        """
        self._call(_protocol.downgrade())

    async def downgrade_async(self) -> None:
        """Like ``downgrade``, for asyncio."""
        await self._call_async(_protocol.downgrade())

    def upgrade(self) -> None:
        """Turns the only read lease into a write lease, with a new fencing token.

        After any error it is still a read lease.

        Raises:
            Deadlock: There are other readers.
            LockLost: The lease has ended.
            Unsupported: The store cannot upgrade a lease.

        Examples:
            >>> with client.rwlock("prices").read() as lease:
            ...     lease.upgrade()
            ...     print(lease.mode)
            exclusive
        """
        self._call(_protocol.upgrade())

    async def upgrade_async(self) -> None:
        """Like ``upgrade``, for asyncio."""
        await self._call_async(_protocol.upgrade())

    def detach(self) -> str:
        """Ends this lease without releasing the lock, so that another process can take it over.

        The lock is no longer renewed. Leaving the ``with`` block afterwards does nothing. If the
        call is interrupted, the lock is released.

        Returns:
            A ticket for ``client.resume``, which works once, within the ttl.

        Raises:
            LockLost: The lease has ended.
            Unsupported: The lease was re-entered, or acquired with ``fair=False``.

        Examples:
            >>> with client.lock("export:7", ttl="5m") as lease:
            ...     ticket = lease.detach()
            >>> client.is_locked("export:7")
            True
        """
        ticket = self._call(_protocol.detach())
        self._drop_listeners()
        return ticket

    async def detach_async(self) -> str:
        """Like ``detach``, for asyncio."""
        ticket = await self._call_async(_protocol.detach())
        self._drop_listeners()
        return ticket
