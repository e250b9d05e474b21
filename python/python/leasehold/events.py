"""The stream of a client's events."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

from leasehold import _protocol
from leasehold._native import Handle
from leasehold._operation import has_event, reject_in_loop, result, result_async, subscribe
from leasehold.records import LockEvent

_TOPIC = _protocol.lock_events()


class LockEventStream(Iterator[LockEvent], AsyncIterator[LockEvent]):
    """The events since ``client.events()`` was called, until the client is closed.

    No event is lost if an iteration is interrupted or cancelled. In a forked child it raises
    ``Forked``, and the child must subscribe again.
    """

    __slots__ = ("_subscription",)

    def __init__(self, handle: Handle) -> None:
        self._subscription = subscribe(handle, _TOPIC)

    def __next__(self) -> LockEvent:
        reject_in_loop("`for`", "`async for`")
        while has_event(result(self._subscription.ready(), None)):
            if (event := self._subscription.try_next()) is not None:
                return _TOPIC.decode(event)
        raise StopIteration

    async def __anext__(self) -> LockEvent:
        while has_event(await result_async(self._subscription.ready(), None)):
            if (event := self._subscription.try_next()) is not None:
                return _TOPIC.decode(event)
        raise StopAsyncIteration
