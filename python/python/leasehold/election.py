"""Leader election: a lock whose holder publishes a value."""

from __future__ import annotations

import warnings
from collections.abc import AsyncIterator, Iterator
from typing import Unpack

from leasehold import _protocol, _scope
from leasehold._acquirable import _Acquirable
from leasehold._native import LeaseHandle, Operation
from leasehold._operation import call, call_async, reject_in_loop, result, result_async, subscribe
from leasehold._options import require_str
from leasehold._source import Source
from leasehold._target import Target
from leasehold.lease import _NamedLease
from leasehold.records import Leader, ReleaseStatus
from leasehold.types import LockOptions


class Election:
    """An election with at most one leader at a time, from ``client.election(name)``.

    Examples:
        >>> election = client.election("primary")
        >>> with election.campaign("10.0.0.7:5432"):
        ...     election.leader().value
        b'10.0.0.7:5432'
    """

    __slots__ = ("_name", "_source")

    def __init__(self, source: Source, name: str) -> None:
        self._source = source
        self._name = name

    @property
    def name(self) -> str:
        """The election's name."""
        return self._name

    def campaign(self, value: str | bytes = b"", **options: Unpack[LockOptions]) -> Campaign:
        """Returns a candidacy. Acquiring it waits until this candidate is the leader.

        Args:
            value: What is published while it leads: at most 60 KiB, with a ``str`` encoded as
                UTF-8.
            **options: The options of ``Client.lock``.

        Examples:
            >>> with client.election("primary").campaign("10.0.0.7:5432", ttl="10s") as leadership:
            ...     token = leadership.fencing_token
        """
        return Campaign(self._source, Target(self._name, options), _encode(value))

    def leader(self) -> Leader | None:
        """Returns the current leader, if there is one.

        Examples:
            >>> print(client.election("primary").leader())
            None
        """
        return call(self._source._handle, _protocol.get_leader(name=self._name), self._name)

    async def leader_async(self) -> Leader | None:
        """Like ``leader``, for asyncio."""
        request = _protocol.get_leader(name=self._name)
        return await call_async(self._source._handle, request, self._name)

    def observe(self) -> LeaderObserver:
        """Returns the current leader and then each change, for ``for`` or ``async for``.

        Examples:
            >>> election = client.election("primary")
            >>> with election.campaign("10.0.0.7:5432"):
            ...     next(election.observe()).value
            b'10.0.0.7:5432'
        """
        return LeaderObserver(self._source, self._name)

    def __repr__(self) -> str:
        return f"<Election {self._name!r}>"


class Leadership(_NamedLease):
    """The leader's lease. Pass its ``fencing_token`` with everything that the leader writes."""

    __slots__ = ()

    def proclaim(self, value: str | bytes) -> None:
        """Publishes a new value.

        Args:
            value: At most 60 KiB, with a ``str`` encoded as UTF-8.

        Raises:
            LockLost: The leadership has ended.
            InvalidInput: The value is too long.
            StoreUnavailable: The caller is still the leader, and either value may be published.

        Examples:
            >>> with client.election("primary").campaign("starting") as leadership:
            ...     leadership.proclaim("10.0.0.7:5432")
        """
        self._call(_protocol.proclaim(value=_encode(value)))

    async def proclaim_async(self, value: str | bytes) -> None:
        """Like ``proclaim``, for asyncio."""
        await self._call_async(_protocol.proclaim(value=_encode(value)))

    def resign(self) -> ReleaseStatus:
        """Ends the leadership and notifies observers. It is the same as ``release``."""
        return self.release()

    async def resign_async(self) -> ReleaseStatus:
        """Like ``resign``, for asyncio."""
        return await self.release_async()


class Campaign(_Acquirable[Leadership]):
    """A candidacy, from ``election.campaign()``. Acquire it like a lock; releasing resigns."""

    __slots__ = ("_is_unused", "_value")

    def __init__(self, source: Source, target: Target, value: bytes) -> None:
        super().__init__(source, target.name, (target,))
        self._value = value
        self._is_unused = True

    def __del__(self) -> None:
        # In the other languages and in etcd, `campaign` itself waits for the leadership.
        if getattr(self, "_is_unused", False):
            warnings.warn(
                f"the campaign for election {self._name!r} was never acquired, so the caller was "
                "not the leader: use `with election.campaign():`",
                RuntimeWarning,
                stacklevel=1,
            )

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        self._is_unused = False
        spec = self._targets[0].spec(wait)
        message = _protocol.campaign(lock=spec, value=self._value, try_only=try_only)
        return _scope.acquire(self._source._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> Leadership:
        return Leadership(native, operation)


class LeaderObserver(Iterator[Leader | None], AsyncIterator[Leader | None]):
    """An endless stream of an election's leaders, with ``None`` while there is no leader.

    Rapid changes may be coalesced. A resignation is reported immediately, and a crash when the
    lease expires. No change is lost if an iteration is interrupted or cancelled.

    Raises ``StoreUnavailable`` after an outage of 15 s, and ``StateLost`` if the store lost the
    current leader. Iteration can continue after either.
    """

    __slots__ = ("_name", "_subscription", "_topic")

    def __init__(self, source: Source, name: str) -> None:
        self._name = name
        self._topic = _protocol.leader_changes(name=name)
        self._subscription = subscribe(source._handle, self._topic, name)

    def __next__(self) -> Leader | None:
        reject_in_loop("`for`", "`async for`")
        while True:
            result(self._subscription.ready(), self._name)
            if (event := self._subscription.try_next()) is not None:
                return self._topic.decode(event)

    async def __anext__(self) -> Leader | None:
        while True:
            await result_async(self._subscription.ready(), self._name)
            if (event := self._subscription.try_next()) is not None:
                return self._topic.decode(event)

    def __repr__(self) -> str:
        return f"<LeaderObserver of {self._name!r}>"


def _encode(value: str | bytes) -> bytes:
    return value if isinstance(value, bytes) else require_str("value", value).encode()
