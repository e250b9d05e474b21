"""Delivers the events of an endless topic to a function."""

from __future__ import annotations

import _thread
import sys
import weakref
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from leasehold import _lifecycle
from leasehold._callbacks import Dispatcher, thread_dispatcher
from leasehold._native import Handle
from leasehold._operation import subscribe
from leasehold._protocol import Topic

_T = TypeVar("_T")

#: The longest that a running callback delays the exit, in seconds.
_FLUSH_TIMEOUT = 1.0


class EventPump(Generic[_T]):
    """Calls a function with each event, in order, in a callback thread.

    Buffered events are also delivered when the pump is collected and when the process exits.
    """

    def __init__(self, handle: Handle, topic: Topic[_T], callback: Callable[[_T], object]) -> None:
        self._handle = handle
        self._topic = topic
        self._callback = callback
        self._dispatcher: Dispatcher | None = None

    def start(self) -> None:
        """Subscribes, unless this process has already. A forked child must call it again."""
        dispatcher = thread_dispatcher()
        with _start_mutex:
            if self._dispatcher is None or self._dispatcher.queue.is_inherited:
                self._mutex = _thread.RLock()
                self._subscription = subscribe(self._handle, self._topic)
                self._ready = self._subscription.ready()
                self._dispatcher = dispatcher
                _started.add(self)
                dispatcher.on_done(self._ready, self)

    def register(self, dispatcher: Dispatcher) -> None:
        self._ready = self._subscription.ready()
        dispatcher.on_done(self._ready, self)

    def fire(self) -> None:
        try:
            self.flush()
        finally:
            self.register(thread_dispatcher())

    def flush(self) -> None:
        if self._dispatcher is None or self._dispatcher.queue.is_inherited:
            return
        # A daemon thread that holds the mutex during finalization never releases it.
        if not self._mutex.acquire(timeout=0 if sys.is_finalizing() else _FLUSH_TIMEOUT):
            return
        try:
            # While it is pending, further calls of `ready` would queue behind it.
            self._ready.cancel()
            while self._subscription.ready().is_done() and (event := self._subscription.try_next()):
                self._callback(self._topic.decode(event))
        finally:
            self._mutex.release()

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        try:
            self.flush()
        except Exception:
            # Finalization may have cleared the globals that the callback needs, and those here.
            if not is_finalizing():
                raise


_started: weakref.WeakSet[EventPump[Any]] = weakref.WeakSet()
_start_mutex = _thread.RLock()


def _flush_all() -> None:
    for pump in list(_started):
        try:
            pump.flush()
        except Exception:
            sys.excepthook(*sys.exc_info())


def _after_fork() -> None:
    global _start_mutex
    _start_mutex = _thread.RLock()


_lifecycle.exit_hooks.append(_flush_all)
_lifecycle.after_fork(_after_fork)
