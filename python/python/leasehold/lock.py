"""The exclusive lock."""

from __future__ import annotations

from leasehold import _protocol, _scope, _tracing
from leasehold._acquirable import _Acquirable, current_caller
from leasehold._entry import Entry
from leasehold._native import Handle, LeaseHandle, Operation
from leasehold._operation import call, call_async
from leasehold._predicate import predicate
from leasehold._source import Source
from leasehold._target import Target
from leasehold.lease import Lease, _LeaseBase
from leasehold.records import LockInfo, ReleaseStatus


class Lock(_Acquirable[Lease]):
    """A named lock, from ``client.lock(name)``. Threads and tasks may share and reuse it.

    Acquiring raises ``LockTimeout`` if the wait expires, ``InvalidInput`` for an invalid name or
    option, or a store error.

    ``with`` and ``async with`` release the lease at the end, and wait at most one second for that.
    If the lease was lost and the body succeeded, they raise ``LockLost``. An error from the body is
    never masked. A loss cancels the body of an ``async with``.

    A lock can replace a ``threading.Lock``, also in a ``threading.Condition``, whose notifications
    stay within the process. It can be pickled while it is not held: see ``Client``.

    Examples:
        >>> lock = client.lock("invoice:42", ttl=30, wait=5)
        >>> with lock as lease:
        ...     token = lease.fencing_token
        >>> async def main():
        ...     async with lock as lease:
        ...         return lease.fencing_token > token
        >>> asyncio.run(main())
        True
    """

    __slots__ = ("_batcher",)

    def __init__(self, source: Source, target: Target, batcher: Handle | None = None) -> None:
        _Acquirable.__init__(self, source, target.name, (target,))
        self._batcher = batcher

    @predicate
    def locked(self) -> bool:
        """Returns whether the lock has a holder in any process. The result may be stale.

        Like ``asyncio.Semaphore``, a semaphore is locked only if acquiring it would have to wait.

        Examples:
            >>> with client.lock("report"):
            ...     client.lock("report").locked()
            True
        """
        request = _protocol.inspect(name=self._name)
        return self._is_locked(call(self._source._handle, request, self._name))

    async def locked_async(self) -> bool:
        """Like ``locked``, for asyncio."""
        request = _protocol.inspect(name=self._name)
        return self._is_locked(await call_async(self._source._handle, request, self._name))

    def _is_locked(self, info: LockInfo) -> bool:
        return info.holder_count > 0

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        (target,) = self._targets
        options = target.options.handle or target.options.parse(target.name)
        handle = _scope.under_block(self._batcher or self._source._handle)
        if (add_span := _tracing.add_span) is not None:
            handle = add_span(handle)
        return handle.lock(target.name, options, target.owner, wait, try_only)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> Lease:
        return Lease(native, operation)

    # threading.Condition calls the next three methods. Its defaults cannot release a lease that
    # `with` acquired, and would mistake any holder for the caller.

    def _is_owned(self) -> bool:
        lease, _ = self._callers_lease()
        if lease is not None and lease.lost_reason is not None:
            raise lease._lost_error()
        return lease is not None

    def _release_save(self) -> Entry | None:
        lease, entry = self._callers_lease()
        assert lease is not None, "Condition calls _is_owned first"
        # The entry stays, so that the block exits its own lease even if reacquiring fails.
        if lease.release() is ReleaseStatus.LOST:
            raise lease._lost_error()
        return entry

    def _acquire_restore(self, entry: Entry | None) -> None:
        if entry is None:
            self.acquire()
            return
        operation = self._start(False, None)
        try:
            entry.operation = operation
            entry.lease = self._wait(operation, True) or entry.lease
        except BaseException:
            operation.cancel()
            raise

    def _callers_lease(self) -> tuple[_LeaseBase | None, Entry | None]:
        for entry in self._entries[::-1]:
            if entry.is_callers() and not entry.lease._released:
                return entry.lease, entry
        return next(iter(self._leases_of(current_caller())), None), None


class DetachedLease(_Acquirable[Lease]):
    """A lease that another process detached, from ``client.resuming(ticket)``.

    Acquire it like a lock to take it over. That succeeds at most once, and never waits.
    """

    __slots__ = ("_ticket",)

    def __init__(self, source: Source, ticket: str) -> None:
        super().__init__(source, "", ())
        self._ticket = ticket

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        message = _protocol.resume(ticket=self._ticket)
        return _scope.acquire(self._source._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> Lease:
        self._name = native.name()
        return Lease(native, operation)
