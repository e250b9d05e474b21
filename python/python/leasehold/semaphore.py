"""The semaphore."""

from __future__ import annotations

from leasehold import _protocol
from leasehold._operation import call, call_async
from leasehold._options import require_int
from leasehold._source import Source
from leasehold._target import Target
from leasehold.lock import Lock
from leasehold.records import LockInfo


class Semaphore(Lock):
    """A fixed number of permits, from ``client.semaphore(name, capacity)``. Acquiring the semaphore
    itself acquires one permit.

    While it has holders or waiters, a request with a different capacity raises ``InvalidInput``.

    Examples:
        >>> exports = client.semaphore("exports", 1)
        >>> with exports:
        ...     print(exports.acquire(blocking=False))
        None
    """

    __slots__ = ("_capacity",)

    def __init__(self, source: Source, target: Target, capacity: int) -> None:
        self._capacity = require_int("capacity", capacity)
        super().__init__(source, target.with_mode(permits=1, capacity=capacity))

    @property
    def capacity(self) -> int:
        """The number of permits that this object was created with."""
        return self._capacity

    def permits(self, count: int) -> Lock:
        """Returns a lock for several permits, which are granted and released together.

        Requests are granted in arrival order, so a large one blocks those behind it.

        Args:
            count: From 1 to the capacity. Otherwise, acquiring raises ``InvalidInput``.

        Examples:
            >>> with client.semaphore("exports", 10).permits(3):
            ...     client.inspect("exports").holders[0].permits
            3
        """
        return Lock(self._source, self._targets[0].with_mode(permits=require_int("permits", count)))

    def resize(self, permits: int) -> int:
        """Changes the capacity, even while permits are held.

        Holders keep their permits. Waiters that now fit are granted, and those that request more
        than the new capacity fail. Clients still configured with the old capacity use the new one.
        The store forgets the old value after 12 to 24 hours without use.

        Args:
            permits: The new capacity.

        Returns:
            The version of the change.

        Raises:
            InvalidInput: The current capacity is not ``capacity``.
            StoreUnavailable: The change may have been applied. Retrying is safe.

        Examples:
            >>> version = client.semaphore("exports", 10).resize(20)
        """
        return call(self._source._handle, self._resize(permits), self._name)

    async def resize_async(self, permits: int) -> int:
        """Like ``resize``, for asyncio."""
        return await call_async(self._source._handle, self._resize(permits), self._name)

    def _is_locked(self, info: LockInfo) -> bool:
        # As in asyncio.Semaphore. A holder that is not listed has at least one permit.
        held = info.holder_count + sum((holder.permits or 1) - 1 for holder in info.holders)
        return held >= self._capacity or info.waiter_count > 0

    def _resize(self, permits: int) -> _protocol.Request[int]:
        require_int("permits", permits)
        return _protocol.resize(name=self._name, capacity=self._capacity, new_capacity=permits)
