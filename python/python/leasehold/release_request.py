"""Release requests, as a lease's holder receives them."""

from __future__ import annotations

import _thread
import contextlib
import contextvars
import weakref
from collections.abc import AsyncIterator, Callable, Iterator

from leasehold import _protocol
from leasehold._callbacks import Dispatcher, invoke, thread_dispatcher
from leasehold._native import Subscription
from leasehold._operation import has_event, reject_in_loop, result, result_async, take
from leasehold.errors import Forked
from leasehold.records import ReleaseRequest

_decode = _protocol.release_requests().decode


class ReleaseRequestStream(Iterator[ReleaseRequest], AsyncIterator[ReleaseRequest]):
    """The release requests for a lease, from ``lease.release_requests()``. It ends with the lease.

    The holder decides whether to comply. Each request is delivered once, to one of the lease's
    listeners, and is not lost if an iteration is interrupted or cancelled. Iterating raises
    ``Unsupported`` if the store cannot record requests.
    """

    __slots__ = ("_name", "_subscription")

    def __init__(self, subscription: Subscription, name: str) -> None:
        self._subscription = subscription
        self._name = name

    def __next__(self) -> ReleaseRequest:
        reject_in_loop("`for`", "`async for`")
        # In a forked child the lease has ended.
        with contextlib.suppress(Forked):
            while has_event(result(self._subscription.ready(), self._name)):
                if (event := self._subscription.try_next()) is not None:
                    return _decode(event)
        raise StopIteration

    async def __anext__(self) -> ReleaseRequest:
        with contextlib.suppress(Forked):
            while has_event(await result_async(self._subscription.ready(), self._name)):
                if (event := self._subscription.try_next()) is not None:
                    return _decode(event)
        raise StopAsyncIteration

    def __repr__(self) -> str:
        return f"<ReleaseRequestStream of {self._name!r}>"


class ReleaseRequestListener:
    """Calls a function with each request in turn, in the context of its registration."""

    def __init__(
        self, subscription: Subscription, name: str, callback: Callable[[ReleaseRequest], object]
    ) -> None:
        self._subscription = subscription
        self._name = name
        self._callback = callback
        self._context = contextvars.copy_context()
        self._mutex = _thread.RLock()

    def register(self, dispatcher: Dispatcher) -> None:
        # Weak, because only its event loop may keep a dispatcher alive.
        self._dispatcher = weakref.ref(dispatcher)
        self._ready = self._subscription.ready()
        dispatcher.on_done(self._ready, self)

    def fire(self) -> None:
        with self._mutex:
            try:
                if not has_event(take(self._ready.take_response, self._name)):
                    return
            except Forked:
                return
            event = self._subscription.try_next()
            # Registered first, because the callback may raise.
            self.register(self._dispatcher() or thread_dispatcher())
            if event is not None:
                self._context.run(invoke, self._callback, _decode(event))
