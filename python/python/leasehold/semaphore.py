"""The semaphore."""

from __future__ import annotations

from leasehold import _protocol
from leasehold._operation import call, call_async
from leasehold._options import require_int
from leasehold._source import Source
from leasehold._target import Target
from leasehold.lock import Lock


class Semaphore(Lock):
    """A fixed number of permits, from ``client.semaphore(name, capacity)``. Acquiring the semaphore
    itself acquires one permit.

    While it has holders or waiters, a request with a different capacity raises ``InvalidInput``.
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
        """Returns a lock for ``count`` permits, which are granted and released together.

        Requests are granted in arrival order, so a large one blocks those behind it. Acquiring
        raises ``InvalidInput`` unless ``count`` is between 1 and the capacity.
        """
        return Lock(self._source, self._targets[0].with_mode(permits=require_int("permits", count)))

    def resize(self, permits: int) -> int:
        """Changes the capacity to ``permits``, and returns the version of the change.

        Holders keep their permits. Waiters that now fit are granted, and those that request more
        than the new capacity fail. Clients still configured with the old capacity use the new one.
        The store forgets the old value after 12 to 24 hours without use.

        Raises ``InvalidInput`` if the current capacity is not ``capacity``. After
        ``StoreUnavailable`` the change may have been applied, and retrying is safe.
        """
        return call(self._source._handle, self._resize(permits), self._name)

    async def resize_async(self, permits: int) -> int:
        """Like ``resize``, for asyncio."""
        return await call_async(self._source._handle, self._resize(permits), self._name)

    def _resize(self, permits: int) -> _protocol.Request[int]:
        require_int("permits", permits)
        return _protocol.resize(name=self._name, capacity=self._capacity, new_capacity=permits)
