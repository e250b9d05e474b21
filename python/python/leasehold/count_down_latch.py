"""The count-down latch."""

from __future__ import annotations

from typing import Literal

from leasehold import _protocol
from leasehold._operation import call, call_async, open_handle, reject_in_loop
from leasehold._options import optional_duration, require_int
from leasehold._predicate import predicate
from leasehold._source import Source
from leasehold.types import Duration


class CountDownLatch:
    """A counter that opens once it reaches zero, from ``client.count_down_latch(name, count)``.

    It stays open for its retention, after which the name can be used again. All users of a name
    must specify the same count, or their calls raise ``InvalidInput``.

    Examples:
        >>> ready = client.count_down_latch("ready:run-17", 2)
        >>> ready.count_down(), ready.is_open()
        (1, False)
    """

    __slots__ = ("_count", "_handle", "_name")

    def __init__(self, source: Source, name: str, count: int, retention: Duration | None) -> None:
        self._name = name
        self._count = require_int("count", count)
        spec = _protocol.open_latch(
            name=name, count=count, retention=optional_duration("retention", retention)
        )
        self._handle = open_handle(source._handle, spec, name)

    @property
    def name(self) -> str:
        """The latch's name."""
        return self._name

    def count_down(self, count: int = 1) -> int:
        """Lowers the count, stopping at zero. A call counts once even if its request is retried.

        Args:
            count: How much to subtract, at least 1.

        Returns:
            The remaining count.

        Raises:
            InvalidInput: The name has another initial count.
            StoreUnavailable: The call may have counted.

        Examples:
            >>> client.count_down_latch("ready:run-17", 5).count_down(2)
            3
        """
        request = _protocol.count_down(count=require_int("count", count))
        return call(self._handle, request, self._name)

    async def count_down_async(self, count: int = 1) -> int:
        """Like ``count_down``, for asyncio. It counts even if it is cancelled."""
        request = _protocol.count_down(count=require_int("count", count))
        return await call_async(self._handle, request, self._name)

    def count(self) -> int:
        """Returns the remaining count, which is zero once the latch is open."""
        return call(self._handle, _protocol.latch_count(), self._name)

    async def count_async(self) -> int:
        """Like ``count``, for asyncio."""
        return await call_async(self._handle, _protocol.latch_count(), self._name)

    @predicate
    def is_open(self) -> bool:
        """Returns whether the count has reached zero."""
        return self.count() == 0

    async def is_open_async(self) -> bool:
        """Like ``is_open``, for asyncio."""
        return await self.count_async() == 0

    def wait(self, timeout: Duration | None = None) -> Literal[True]:
        """Blocks until the latch is open, and returns true.

        Args:
            timeout: How long to wait, in seconds. The default is unlimited.

        Raises:
            LockTimeout: The latch is still closed after ``timeout``.
            RuntimeError: The call would block a running event loop.

        Examples:
            >>> ready = client.count_down_latch("ready:run-17", 1)
            >>> ready.count_down()
            0
            >>> ready.wait(timeout=5)
            True
        """
        reject_in_loop("wait()", "await wait_async()")
        request = _protocol.await_latch(wait=optional_duration("timeout", timeout))
        call(self._handle, request, self._name)
        return True

    async def wait_async(self, timeout: Duration | None = None) -> Literal[True]:
        """Like ``wait``, for asyncio."""
        request = _protocol.await_latch(wait=optional_duration("timeout", timeout))
        await call_async(self._handle, request, self._name)
        return True

    def __repr__(self) -> str:
        return f"<CountDownLatch {self._name!r} of {self._count}>"
