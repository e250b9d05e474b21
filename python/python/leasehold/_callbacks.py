"""Runs callbacks for losses and events.

The core only pushes an id to a completion queue. The callback then runs in the event loop in which
it was registered, or else in a daemon thread, so a slow callback never delays a renewal.

A lease owns its listeners, and a dispatcher refers to them weakly. Otherwise a callback that
mentions its lease would keep that alive, and an unreachable lease would never be reported.
"""

from __future__ import annotations

import _thread
import contextlib
import contextvars
import functools
import itertools
import threading
import weakref
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Protocol, TypeVar

from leasehold import _lifecycle
from leasehold._greenlets import original, start_native_thread
from leasehold._native import CompletionQueue, LeaseHandle, Operation
from leasehold._operation import running_loop
from leasehold.records import LostReason

_T = TypeVar("_T")

_MAX_IDLE_THREADS = 2


class Listener(Protocol):
    def register(self, dispatcher: Dispatcher) -> None:
        """Makes ``dispatcher`` fire this listener for its next event."""

    def fire(self) -> None: ...


class Dispatcher:
    """A completion queue, and the listeners that wait for its ids."""

    def __init__(self) -> None:
        self.queue = CompletionQueue()
        self.ids = itertools.count()
        # Not a WeakValueDictionary, which runs Python code for each insertion and removal.
        self.listeners: dict[int, weakref.ref[Listener]] = {}

    def add(self, listener: Listener) -> int:
        """Returns a new id that fires ``listener``, for as long as that is alive."""
        key = next(self.ids)
        self.listeners[key] = weakref.ref(listener, functools.partial(self.listeners.pop, key))
        return key

    def remove(self, key: int) -> Listener | None:
        reference = self.listeners.pop(key, None)
        return None if reference is None else reference()

    def on_done(self, operation: Operation, listener: Listener) -> None:
        key = self.add(listener)
        if not operation.notify(self.queue, key):
            self.queue.push(key)


class ThreadDispatcher(Dispatcher):
    """Runs callbacks in a leader/followers pool, so that one callback may wait for another.

    The pool is unbounded, because callbacks that block must not delay a loss or a warning.
    """

    def __init__(self) -> None:
        super().__init__()
        self._leader = original(_thread, "allocate_lock")()
        self._pending: deque[int] = deque()
        # A list serves as the counter, because append and pop are atomic.
        self._idle: list[None] = []
        self._start_thread()

    def _start_thread(self) -> None:
        start_native_thread(self._run, "leasehold-callbacks")

    def _run(self) -> None:
        while len(self._idle) < _MAX_IDLE_THREADS:
            self._idle.append(None)
            with self._leader:
                self._idle.pop()
                listener = self._next_listener()
            if not self._idle and not _lifecycle.child_is_exiting:
                # If no thread can be started, the next callback waits for this one.
                with contextlib.suppress(RuntimeError):
                    self._start_thread()
            try:
                listener.fire()
            except BaseException as error:
                details = (type(error), error, error.__traceback__, threading.current_thread())
                threading.excepthook(threading.ExceptHookArgs(details))
                del details
            del listener

    def _next_listener(self) -> Listener:
        while True:
            while not self._pending:
                self.queue.wait_until_ready(None)
                self._pending.extend(self.queue.drain())
            if (listener := self.remove(self._pending.popleft())) is not None:
                return listener


class LostCallback:
    """Calls a function once with the reason for a loss, in the context of its registration."""

    __slots__ = ("__weakref__", "_callback", "_context", "_fired", "_lease")

    def __init__(self, lease: LeaseHandle, callback: Callable[[LostReason], object]) -> None:
        self._lease = lease
        self._callback = callback
        self._context = contextvars.copy_context()
        self._fired = False

    def register(self, dispatcher: Dispatcher) -> None:
        self._lease.notify_lost(dispatcher.queue, dispatcher.add(self))

    def fire(self) -> None:
        self._fired = True
        _undelivered.discard(self)
        if (reason := self._lease.lost_reason()) is not None:
            self._context.run(invoke, self._callback, LostReason(reason))

    def keep_alive(self) -> None:
        """Outlives the lease if a loss has not been delivered yet."""
        if self._lease.lost_reason() is not None:
            _undelivered.add(self)
            if self._fired:
                _undelivered.discard(self)


_undelivered: set[LostCallback] = set()
# An event loop refers to its tasks only weakly.
_tasks: set[object] = set()
_thread_dispatcher: ThreadDispatcher | None = None
# Reentrant, because a finalizer or a signal handler may register a callback. Unlike
# `threading.RLock`, it works across native threads after monkey patching.
_mutex = _thread.RLock()


def invoke(callback: Callable[[_T], object], event: _T) -> None:
    """Calls ``callback(event)``. An ``async def`` becomes a task of the running loop."""
    result = callback(event)
    if not isinstance(result, Coroutine):
        return
    if (loop := running_loop()) is None:
        result.close()
        raise TypeError(f"{callback!r} is async: register it in a running event loop")
    task = loop.create_task(result)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)


def current_dispatcher() -> Dispatcher:
    """Returns the dispatcher of the running event loop, or else the one for threads."""
    if (loop := running_loop()) is None:
        return thread_dispatcher()
    from leasehold._asyncio import loop_dispatcher

    return loop_dispatcher(loop)


def thread_dispatcher() -> ThreadDispatcher:
    global _thread_dispatcher
    with _mutex:
        # This also detects a fork in C code, such as uWSGI's, which skips Python's hooks.
        if _thread_dispatcher is None or _thread_dispatcher.queue.is_inherited:
            _thread_dispatcher = ThreadDispatcher()
        return _thread_dispatcher


def _after_fork() -> None:
    global _mutex
    _mutex = _thread.RLock()


_lifecycle.after_fork(_after_fork)
