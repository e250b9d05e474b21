"""The loss of a lease as an event to wait for."""

from __future__ import annotations

import math
from datetime import timedelta

from leasehold._greenlets import wait_readable
from leasehold._native import CompletionQueue, LeaseHandle
from leasehold._operation import reject_in_loop, take
from leasehold._options import type_error
from leasehold._predicate import predicate

#: How often a wait checks for a release that bypassed the lease object, in seconds.
_POLL_INTERVAL = 1.0


class LostEvent:
    """Like a ``threading.Event`` that is set when a lease is lost, from ``lease.lost``.

    It is true once it is set.

    Examples:
        >>> with client.lock("import") as lease:
        ...     lease.lost.wait(0.01)
        False
    """

    __slots__ = ("_lease", "_queue", "_reported_release")

    def __init__(self, lease: LeaseHandle) -> None:
        self._lease = lease
        # It is never drained, so it stays readable for every waiter.
        self._queue: CompletionQueue | None = None
        self._reported_release = False

    @predicate
    def is_set(self) -> bool:
        """Returns whether the lease was lost, judging by the clock."""
        return self._lease.lost_reason() is not None

    def wait(self, timeout: float | timedelta | None = None) -> bool:
        """Blocks until the lease is lost or released.

        Args:
            timeout: How long to wait, in seconds. The default is unlimited.

        Returns:
            Whether the lease was lost.

        Raises:
            RuntimeError: An event loop is running, so use ``lease.on_lost``. It is also raised for
                a wait with a timeout after an earlier one has ended with the release.
        """
        reject_in_loop("lost.wait()", "on_lost()")
        if type(timeout) in (bool, str):
            raise type_error("timeout", timeout, "seconds or a timedelta")
        if isinstance(timeout, timedelta):
            timeout = timeout.total_seconds()
        remaining = math.inf if timeout is None else timeout
        if self._reported_release and 0 < remaining < math.inf:
            # `while not lease.lost.wait(1): work()` would otherwise spin without the lock.
            raise RuntimeError("cannot wait for a loss again, because the lease was released")
        if (queue := self._queue) is None:
            queue = take(CompletionQueue, None)
            self._lease.notify_lost(queue, 0)
            self._queue = queue
        while remaining > 0 and not self.is_set() and self._lease.any_held():
            # Counted instead of measured, because a test may have frozen Python's clock.
            interval = min(remaining, _POLL_INTERVAL)
            remaining -= interval
            if wait_readable(queue, interval):
                break
        self._reported_release = not self._lease.any_held() and not self.is_set()
        return self.is_set()

    def __bool__(self) -> bool:
        return self.is_set()

    def _wake(self) -> None:
        if self._queue is not None:
            self._queue.push(0)

    def __repr__(self) -> str:
        return f"<LostEvent: {self._lease.lost_reason() or 'not lost'}>"
