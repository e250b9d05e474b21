"""The rate limiter."""

from __future__ import annotations

from leasehold import _protocol, records
from leasehold._operation import call, call_async, open_handle, reject_in_loop
from leasehold._options import optional_duration, require_int
from leasehold._source import Source
from leasehold.types import Duration


class RateDecision(records.RateDecision):
    """A rate limiter's response to a request for permits. Its truth value is ``allowed``."""

    __slots__ = ()

    def __bool__(self) -> bool:
        return self.allowed


class RateLimiter:
    """A limit that all clients of a store share, from ``client.rate_limiter``.

    Its methods raise ``InvalidInput`` for an invalid limit, or for a weight that is less than 1 or
    could never be admitted, and ``StoreUnavailable`` in an outage unless it fails open.

    Examples:
        >>> limiter = client.rate_limiter("api:alice", 100, "1m")
        >>> if not (decision := limiter.try_acquire()):
        ...     print("retry after", decision.retry_after, "seconds")
    """

    __slots__ = ("_handle", "_name")

    def __init__(self, source: Source, name: str, spec: _protocol.Spec) -> None:
        self._name = name
        self._handle = open_handle(source._handle, spec, name)

    @property
    def name(self) -> str:
        """The limiter's name."""
        return self._name

    def try_acquire(self, weight: int = 1) -> RateDecision:
        """Takes ``weight`` permits if they are all available. The result is false otherwise."""
        request = _protocol.rate_limiter_try_acquire(weight=require_int("weight", weight))
        return _decision(call(self._handle, request, self._name))

    async def try_acquire_async(self, weight: int = 1) -> RateDecision:
        """Like ``try_acquire``, for asyncio."""
        request = _protocol.rate_limiter_try_acquire(weight=require_int("weight", weight))
        return _decision(await call_async(self._handle, request, self._name))

    def acquire(self, weight: int = 1, *, wait: Duration | None = None) -> RateDecision:
        """Blocks until it has taken ``weight`` permits.

        Args:
            weight: From 1 to the limit, or to a token bucket's burst.
            wait: Seconds, a ``timedelta`` or a text such as ``"5s"``. The default is unlimited.

        Raises:
            LockTimeout: As soon as the permits cannot be available within ``wait``.
            RuntimeError: In a running event loop.

        Examples:
            >>> limiter = client.rate_limiter("api:alice", 100, "1m")
            >>> limiter.acquire(10, wait=5).remaining
            90
        """
        reject_in_loop("acquire()", "await acquire_async()")
        return _decision(call(self._handle, _acquire(weight, wait), self._name))

    async def acquire_async(self, weight: int = 1, *, wait: Duration | None = None) -> RateDecision:
        """Like ``acquire``, for asyncio."""
        return _decision(await call_async(self._handle, _acquire(weight, wait), self._name))

    def peek(self, weight: int = 1) -> RateDecision:
        """Returns whether ``weight`` permits are available, and how many are, but takes none."""
        request = _protocol.rate_limiter_peek(weight=require_int("weight", weight))
        return _decision(call(self._handle, request, self._name))

    async def peek_async(self, weight: int = 1) -> RateDecision:
        """Like ``peek``, for asyncio."""
        request = _protocol.rate_limiter_peek(weight=require_int("weight", weight))
        return _decision(await call_async(self._handle, request, self._name))

    def reset(self) -> None:
        """Frees all permits, for example after a successful login. It never fails open."""
        call(self._handle, _protocol.rate_limiter_reset(), self._name)

    async def reset_async(self) -> None:
        """Like ``reset``, for asyncio."""
        await call_async(self._handle, _protocol.rate_limiter_reset(), self._name)

    def __repr__(self) -> str:
        return f"<RateLimiter {self._name!r}>"


def _decision(record: records.RateDecision) -> RateDecision:
    return RateDecision(record.allowed, record.remaining, record.retry_after)


def _acquire(weight: int, wait: Duration | None) -> _protocol.Request[records.RateDecision]:
    return _protocol.rate_limiter_acquire(
        weight=require_int("weight", weight), wait=optional_duration("wait", wait)
    )
