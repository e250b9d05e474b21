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
    could never be admitted.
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
        """Takes ``weight`` permits if they are all available. Test ``.allowed`` in the result."""
        request = _protocol.rate_limiter_try_acquire(weight=require_int("weight", weight))
        return _decision(call(self._handle, request, self._name))

    async def try_acquire_async(self, weight: int = 1) -> RateDecision:
        """Like ``try_acquire``, for asyncio."""
        request = _protocol.rate_limiter_try_acquire(weight=require_int("weight", weight))
        return _decision(await call_async(self._handle, request, self._name))

    def acquire(self, weight: int = 1, *, wait: Duration | None = None) -> RateDecision:
        """Blocks until it has taken ``weight`` permits.

        Raises ``LockTimeout`` as soon as they cannot be available within ``wait``, which is
        unlimited by default, and ``RuntimeError`` in a running event loop.
        """
        reject_in_loop("acquire()", "await acquire_async()")
        return _decision(call(self._handle, _acquire(weight, wait), self._name))

    async def acquire_async(self, weight: int = 1, *, wait: Duration | None = None) -> RateDecision:
        """Like ``acquire``, for asyncio."""
        return _decision(await call_async(self._handle, _acquire(weight, wait), self._name))

    def __repr__(self) -> str:
        return f"<RateLimiter {self._name!r}>"


def _decision(record: records.RateDecision) -> RateDecision:
    return RateDecision(record.allowed, record.remaining, record.retry_after)


def _acquire(weight: int, wait: Duration | None) -> _protocol.Request[records.RateDecision]:
    return _protocol.rate_limiter_acquire(
        weight=require_int("weight", weight), wait=optional_duration("wait", wait)
    )
