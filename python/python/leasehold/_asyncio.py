"""Waiting in asyncio tasks. Each event loop reads one completion queue through ``add_reader``.

The default loop on Windows lacks that method, so there a thread passes the ids on to the loop.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import sys
import threading
import weakref
from collections.abc import Callable, Sequence
from contextvars import Context
from typing import Any, Literal

from leasehold import _lifecycle
from leasehold._callbacks import Dispatcher, thread_dispatcher
from leasehold._greenlets import YIELD_INTERVAL, start_native_thread
from leasehold._native import CompletionQueue, LeaseHandle, Operation

#: An id that no waiter or listener has.
_WAKE_FORWARDER = 2**62
_KEEP_ALIVE_SECONDS = 86400


class _Waiter(asyncio.Future[None]):
    """The future on which one task waits for an operation.

    An ordinary future would schedule its task for the next iteration of the loop. The dispatcher
    is itself a callback of the loop, so it can resume the task directly.
    """

    operation: Operation
    #: The callback that resumes the task, and the task's context.
    _resume: tuple[Callable[[Any], object], Context] | None = None

    def add_done_callback(
        self, fn: Callable[[Any], object], /, *, context: Context | None = None
    ) -> None:
        if context is None or self._resume is not None:
            super().add_done_callback(fn, context=context)
        else:
            self._resume = (fn, context)

    def cancel(self, msg: Any = None) -> bool:
        if (resume := self._resume) is not None:
            self._resume = None
            super().add_done_callback(resume[0], context=resume[1])
        return super().cancel(msg)

    def finish(self) -> None:
        """Runs the task until it next suspends. A repeated call does nothing."""
        if not self.done():
            self.set_result(None)
        if (resume := self._resume) is not None:
            self._resume = None
            resume[1].run(resume[0], self)


class AsyncioDispatcher(Dispatcher):
    """Resolves the futures and runs the callbacks of one event loop.

    Only the loop's reader may keep it alive, because its finalizer is how a closed loop is noticed.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__()
        self.loop = weakref.ref(loop)
        #: The id of the newest waiter. These ids are negative, and those of listeners are not.
        self.last_waiter = 0
        self.waiters: dict[int, _Waiter] = {}
        #: Whether nest_asyncio is loaded, with which a task can run the loop itself.
        self.may_nest = False
        self._batch: Sequence[int] = ()
        if sys.platform == "win32":
            self._keep_alive(loop)
            forward = functools.partial(_forward, self.queue, weakref.ref(self))
            start_native_thread(forward, "leasehold-asyncio")
        else:
            loop.add_reader(self.queue.fileno(), self._drain)

    def _keep_alive(self, loop: asyncio.AbstractEventLoop) -> None:
        """Takes the place of the reader. A loop drops its timers when it is closed."""
        loop.call_later(_KEEP_ALIVE_SECONDS, self._keep_alive, loop, context=Context())

    def allow_nesting(self) -> None:
        """Prepares for nest_asyncio, which the task that `_drain` runs may have imported."""
        self.may_nest = True
        if sys.platform != "win32":
            # A nested loop cannot enter the context of the reader that is running, so replace that.
            asyncio.get_running_loop().add_reader(self.queue.fileno(), self._drain)
        for key in self._batch:
            self.queue.push(key)

    def __del__(self) -> None:
        if sys.is_finalizing() or not hasattr(self, "waiters") or self.queue.is_inherited:
            return
        self.queue.push(_WAKE_FORWARDER)
        # The loop's tasks will never resume, so a lock granted to one would be held forever.
        for waiter in list(self.waiters.values()):
            waiter.operation.cancel()
        # A lease can outlive the loop in which its callbacks were registered.
        for listener in map(self.remove, list(self.listeners)):
            if listener is not None and not isinstance(listener, CancelScope):
                listener.register(thread_dispatcher())

    def _drain(self, forwarded: Sequence[int] = ()) -> None:
        keys = self._batch = forwarded or self.queue.drain()
        try:
            loop = asyncio.get_running_loop()
            is_reentrant = "nest_asyncio" in sys.modules
            for key in keys:
                if key not in self.waiters:
                    loop.call_soon(self._fire, key)
                elif is_reentrant:
                    loop.call_soon(self.waiters[key].finish)
                else:
                    self.waiters[key].finish()
        except BaseException:
            # After a Ctrl-C the application may run the loop again. A repeated id is ignored.
            for key in keys:
                self.queue.push(key)
            raise

    def _fire(self, key: int) -> None:
        if (listener := self.remove(key)) is not None:
            listener.fire()


def _forward(queue: CompletionQueue, reference: weakref.ref[AsyncioDispatcher]) -> None:
    """Passes the queue's ids to the dispatcher's loop, until that is closed."""
    while True:
        queue.wait_until_ready(None)
        keys = queue.drain()
        if (dispatcher := reference()) is None or (loop := dispatcher.loop()) is None:
            return
        try:
            loop.call_soon_threadsafe(dispatcher._drain, keys)
        except RuntimeError:
            return
        # This may finalize the dispatcher, which wakes this thread once more.
        del dispatcher, loop


class CancelScope:
    """Cancels the task that runs an ``async with`` body if its lease is lost.

    Like ``asyncio.timeout``, it counts cancellations to tell its own from any other.
    """

    __slots__ = ("__weakref__", "_cancelling", "_fired", "_lease", "_task", "dispatcher")
    kind: Literal["asyncio"] = "asyncio"

    def __init__(self) -> None:
        """Creates a scope for the calling task. Outside a task, it has no ``dispatcher``."""
        self._lease: LeaseHandle | None = None
        self._fired = False
        self.dispatcher = running_dispatcher()
        task = None if self.dispatcher is None else asyncio.current_task(self.dispatcher.loop())
        if task is None:
            self.dispatcher = None
            return
        # Weak, so that a long-lived lock object does not keep an abandoned task from its cleanup.
        self._task = weakref.ref(task)
        self._cancelling = task.cancelling()

    def arm(self, lease: LeaseHandle, dispatcher: Dispatcher) -> None:
        self._lease = lease
        lease.notify_lost(dispatcher.queue, dispatcher.add(self))

    def register(self, dispatcher: Dispatcher) -> None:
        if self._lease is not None:
            self.arm(self._lease, dispatcher)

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


class _LastLoop(threading.local):
    """The event loop that this thread ran last, and a weak proxy of its dispatcher."""

    loop: weakref.ref[asyncio.AbstractEventLoop] | None = None
    dispatcher: AsyncioDispatcher


_last = _LastLoop()
_dispatchers: weakref.WeakValueDictionary[int, AsyncioDispatcher] = weakref.WeakValueDictionary()
_immediate_results = itertools.count(1)


def loop_dispatcher(loop: asyncio.AbstractEventLoop) -> AsyncioDispatcher:
    dispatcher = _dispatchers.get(id(loop))
    if dispatcher is None or dispatcher.loop() is not loop or dispatcher.queue.is_inherited:
        dispatcher = _dispatchers[id(loop)] = AsyncioDispatcher(loop)
    return dispatcher


def running_dispatcher() -> AsyncioDispatcher | None:
    """Returns the running loop's dispatcher as a weak proxy, which a suspended task may keep."""
    if (loop := asyncio._get_running_loop()) is None:
        return None
    if _last.loop is None or _last.loop() is not loop or _last.dispatcher.queue.is_inherited:
        _last.loop = None
        _last.dispatcher = weakref.proxy(loop_dispatcher(loop))
        _last.loop = weakref.ref(loop)
    return _last.dispatcher


def task_dispatcher() -> AsyncioDispatcher | None:
    """Like ``running_dispatcher``, but returns ``None`` unless the caller is a task."""
    return None if current_task() is None else running_dispatcher()


def current_task() -> asyncio.Task[Any] | None:
    loop = asyncio._get_running_loop()
    return None if loop is None else asyncio.current_task(loop)


async def wait(operation: Operation, dispatcher: AsyncioDispatcher | None) -> None:
    """Suspends the current task until ``operation`` has finished."""
    for hook in _lifecycle.wait_hooks:
        hook()
    if dispatcher is None:
        if operation.is_done():
            return
        raise RuntimeError("leasehold can wait only in an asyncio task: use asyncio.ensure_future")
    if "nest_asyncio" in sys.modules and not dispatcher.may_nest:
        dispatcher.allow_nesting()
    key = dispatcher.last_waiter = dispatcher.last_waiter - 1
    if not operation.notify(dispatcher.queue, key):
        if next(_immediate_results) % YIELD_INTERVAL == 0 and current_task() is not None:
            await asyncio.sleep(0)
        return
    waiters = dispatcher.waiters
    waiter = _Waiter(loop=dispatcher.loop())
    waiter.operation = operation
    waiters[key] = waiter
    try:
        await waiter
    finally:
        del waiters[key]
