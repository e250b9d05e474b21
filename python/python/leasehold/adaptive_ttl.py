"""A ttl and a wait that follow a lock's history."""

from __future__ import annotations

from leasehold import _protocol, _tracing
from leasehold._acquirable import _Acquirable
from leasehold._native import Handle, LeaseHandle, Operation
from leasehold._operation import ROOT, call_local, open_handle
from leasehold._options import duration, type_error
from leasehold.errors import InvalidInput
from leasehold.lease import Lease
from leasehold.lock import Lock
from leasehold.records import TtlEstimate
from leasehold.types import Duration


class AdaptiveTtl:
    """Estimates a ttl and a wait from this process's recent hold and wait times.

    Use one for each lock, or for each group of locks that are used alike.

    Examples:
        >>> reports = leasehold.AdaptiveTtl()
        >>> with reports.wrap(client.lock("report")):
        ...     pass
        >>> summary = reports.estimate().summary
    """

    __slots__ = ("_handle",)

    def __init__(self) -> None:
        self._handle = open_handle(ROOT, _protocol.open_adaptive_ttl())

    def wrap(self, lock: Lock) -> AdaptiveLock:
        """Returns ``lock`` with the estimated ttl and wait, and records its timings."""
        if not isinstance(lock, Lock):
            raise type_error("lock", lock, "a Lock")
        return AdaptiveLock(lock, self._handle)

    def record_hold(self, hold: Duration) -> None:
        """Records a hold time that was measured without ``wrap``.

        Args:
            hold: How long the lock was held, in seconds.
        """
        call_local(self._handle, _protocol.record_sample(hold=duration("hold", hold)))

    def record_wait(self, wait: Duration) -> None:
        """Records a wait time that was measured without ``wrap``.

        Args:
            wait: How long the caller waited, in seconds.
        """
        call_local(self._handle, _protocol.record_sample(wait=duration("wait", wait)))

    def estimate(self) -> TtlEstimate:
        """Returns the current estimate."""
        return call_local(self._handle, _protocol.estimate())

    def __repr__(self) -> str:
        return f"<AdaptiveTtl: {self.estimate().summary}>"


class AdaptiveLock(_Acquirable[Lease]):
    """A lock with an estimated ttl and wait, from ``AdaptiveTtl.wrap(lock)``.

    Acquiring raises ``LockTimeout`` if the estimated wait expires.
    """

    __slots__ = ("_handle",)

    def __init__(self, lock: Lock, history: Handle) -> None:
        super().__init__(lock._source, lock._name, lock._targets)
        self._handle = lock._source._handle.join(history)

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        if try_only or wait is not None:
            raise InvalidInput(
                f"adaptive lock {self._name!r} estimates its wait: omit blocking and timeout"
            )
        message = _protocol.acquire_adaptive(lock=self._targets[0].spec())
        return _tracing.acquire(self._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> Lease:
        return Lease(native, operation)
