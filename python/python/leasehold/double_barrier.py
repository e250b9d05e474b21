"""The double barrier, whose members enter together and leave together."""

from __future__ import annotations

import weakref

from leasehold import _protocol, _scope
from leasehold._acquirable import _Acquirable
from leasehold._native import LeaseHandle, Operation
from leasehold._operation import reject_in_loop, result, result_async, start
from leasehold._options import optional_duration, require_int
from leasehold._source import Source
from leasehold._target import Target
from leasehold.errors import InvalidInput
from leasehold.lease import _NamedLease
from leasehold.types import Duration


class BarrierGuard(_NamedLease):
    """Membership of a barrier. It is a lease, so a member that crashes leaves after its ttl."""

    __slots__ = ("_wait",)

    def __init__(self, native: LeaseHandle, operation: Operation, wait: str | None) -> None:
        super().__init__(native, operation)
        self._wait = wait

    def leave(self, timeout: Duration | None = None) -> None:
        """Leaves, and blocks until all members have. ``release()`` leaves without waiting.

        After a timeout or an interrupt the member has left, and can call this again to keep
        waiting.

        Args:
            timeout: How long to wait, in seconds. The default is the barrier's ``wait``.

        Raises:
            LockTimeout: Some members have not left in time.
            LockLost: The lease had ended.

        Examples:
            >>> client.double_barrier("step", parties=1).enter().leave(timeout=5)
        """
        reject_in_loop("leave()", "await leave_async()")
        operation = self._start_leave(optional_duration("timeout", timeout))
        try:
            result(operation, self.name)
        finally:
            self._native.release()

    async def leave_async(self, timeout: Duration | None = None) -> None:
        """Like ``leave``, for asyncio."""
        operation = self._start_leave(optional_duration("timeout", timeout))
        try:
            await result_async(operation, self.name)
        finally:
            self._native.release()

    def _start_leave(self, wait: str | None) -> Operation:
        request = _protocol.leave_barrier(wait=self._wait if wait is None else wait)
        operation = start(self._native.handle(), request)
        self._released = True
        self._drop_listeners()
        return operation

    def _start_release(self, end_of_block: bool = False) -> Operation:
        if not end_of_block:
            return super()._start_release()
        operation = self._start_leave(None)
        # An interrupt can drop the result of __aexit__ before it is awaited, which cancels the
        # operation. The member must still leave.
        weakref.finalize(operation, self._native.release).atexit = False
        return operation

    def _describe(self) -> str:
        return repr(self.name)


class DoubleBarrier(_Acquirable[BarrierGuard]):
    """A reusable barrier, from ``client.double_barrier(name, parties)``.

    A ``with`` or ``async with`` block starts once all parties have arrived, and ends once all have
    left. Either wait can raise ``LockTimeout``. A body that raises leaves without waiting.

    Unlike with ``threading.Barrier``, a party that times out or crashes does not break the barrier.
    The others keep waiting for a replacement.

    Examples:
        >>> with client.double_barrier("step", parties=1, wait="1m"):
        ...     print("all have arrived")
        all have arrived
    """

    __slots__ = ("_parties", "_target")

    def __init__(self, source: Source, target: Target, parties: int) -> None:
        self._parties = require_int("parties", parties)
        self._target = target
        # Members do not exclude each other, so there are no locks to check for a deadlock.
        super().__init__(source, target.name, ())

    @property
    def parties(self) -> int:
        """The number of members that must arrive."""
        return self._parties

    def enter(self) -> BarrierGuard:
        """Blocks until all parties have arrived.

        Returns:
            The membership. Call its ``leave()`` afterwards.

        Raises:
            LockTimeout: The barrier's ``wait`` expired.
            InvalidInput: The name has another number of parties.

        Examples:
            >>> member = client.double_barrier("step", parties=1).enter()
            >>> member.leave()
        """
        return self.acquire()

    async def enter_async(self) -> BarrierGuard:
        """Like ``enter``, for asyncio. If it is cancelled, the party withdraws."""
        return await self.acquire_async()

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        if try_only:
            raise InvalidInput(f"barrier {self._name!r} requires blocking=True: limit its wait")
        spec = self._target.spec(wait)
        message = _protocol.enter_barrier(lock=spec, parties=self._parties)
        return _scope.acquire(self._source._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> BarrierGuard:
        return BarrierGuard(native, operation, self._target.options.spec.get("wait"))
