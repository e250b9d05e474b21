"""Waiting in asyncio tasks. Each event loop reads one completion queue through ``add_reader``."""

from __future__ import annotations

import asyncio
import itertools
import sys
import weakref
from typing import Any, TypeAlias

from leasehold._callbacks import Dispatcher, thread_dispatcher
from leasehold._greenlets import YIELD_INTERVAL
from leasehold._native import LeaseHandle, Operation

_Waiters: TypeAlias = dict[int, tuple[asyncio.Future[None], Operation]]


class AsyncioDispatcher(Dispatcher):
    """Resolves the futures and runs the callbacks of one event loop.

    Only the loop's reader may keep it alive, because its finalizer is how a closed loop is noticed.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self.loop = weakref.ref(loop)
        self.waiters: _Waiters = {}
        loop.add_reader(self.queue.fileno(), self._drain)

    def __del__(self) -> None:
        if sys.is_finalizing() or not hasattr(self, "waiters") or self.queue.is_inherited():
            return
        # The loop's tasks will never resume, so a lock granted to one would be held forever.
        for _, operation in list(self.waiters.values()):
            operation.cancel()
        # A lease can outlive the loop in which its callbacks were registered.
        for listener in list(self.listeners.values()):
            if not isinstance(listener, CancelScope):
                listener.register(thread_dispatcher())

    def _drain(self) -> None:
        keys = self.queue.drain()
        try:
            for key in keys:
                if (waiter := self.waiters.get(key)) is None:
                    asyncio.get_running_loop().call_soon(self._fire, key)
                elif not waiter[0].done():
                    waiter[0].set_result(None)
        except BaseException:
            # After a Ctrl-C the application may run the loop again. A repeated id is ignored.
            for key in keys:
                self.queue.push(key)
            raise

    def _fire(self, key: int) -> None:
        if (listener := self.listeners.pop(key, None)) is not None:
            listener.fire()


class CancelScope:
    """Cancels the task that runs an ``async with`` body if its lease is lost.

    Like ``asyncio.timeout``, it counts cancellations to tell its own from any other.
    """

    __slots__ = ("__weakref__", "_cancelling", "_fired", "_lease", "_task")

    def __init__(self, lease: LeaseHandle, task: asyncio.Task[Any]) -> None:
        self._lease: LeaseHandle | None = lease
        # Weak, so that a long-lived lock object does not keep an abandoned task from its cleanup.
        self._task = weakref.ref(task)
        self._cancelling = task.cancelling()
        self._fired = False
        self.register(loop_dispatcher(task.get_loop()))

    def register(self, dispatcher: Dispatcher) -> None:
        if self._lease is not None:
            dispatcher.on_lost(self._lease, self)

    def fire(self) -> None:
        if self._lease is not None and (task := self._task()) is not None:
            self._fired = task.cancel(f"the lease was lost: {self._lease.lost_reason()}")

    def is_current(self) -> bool:
        """Returns whether the calling task is the one that entered the scope."""
        task = current_task()
        return task is not None and task is self._task()

    def disarm(self) -> None:
        """Keeps a later loss from cancelling the task."""
        self._lease = None

    def close(self) -> bool:
        """Disarms the scope. Returns whether the loss, and nothing else, cancelled the task."""
        self._lease = None
        if not self._fired or not self.is_current() or (task := self._task()) is None:
            return False
        return task.uncancel() <= self._cancelling


_dispatchers: weakref.WeakValueDictionary[int, AsyncioDispatcher] = weakref.WeakValueDictionary()
_immediate_results = itertools.count(1)


def loop_dispatcher(loop: asyncio.AbstractEventLoop) -> AsyncioDispatcher:
    dispatcher = _dispatchers.get(id(loop))
    if dispatcher is None or dispatcher.loop() is not loop or dispatcher.queue.is_inherited():
        dispatcher = _dispatchers[id(loop)] = AsyncioDispatcher(loop)
    return dispatcher


def current_task() -> asyncio.Task[Any] | None:
    loop = asyncio._get_running_loop()
    return None if loop is None else asyncio.current_task(loop)


async def wait(operation: Operation) -> None:
    """Suspends the current task until ``operation`` has finished."""
    if operation.is_done():
        if next(_immediate_results) % YIELD_INTERVAL == 0 and current_task() is not None:
            await asyncio.sleep(0)
        return None
    if (task := current_task()) is None:
        raise RuntimeError("leasehold can wait only in an asyncio task: use asyncio.ensure_future")
    loop = task.get_loop()
    dispatcher = loop_dispatcher(loop)
    waiters, key = dispatcher.waiters, next(dispatcher.ids)
    if not operation.notify(dispatcher.queue, key):
        # The operation has just finished. Counts as an immediate result.
        del dispatcher, task
        return await wait(operation)
    del dispatcher, task
    future = loop.create_future()
    try:
        waiters[key] = (future, operation)
        await future
    finally:
        waiters.pop(key, None)
