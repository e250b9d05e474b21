"""Waiting in Trio tasks. A callback thread reads the completions, and wakes the tasks."""

from __future__ import annotations

import contextlib
import contextvars
from collections.abc import Awaitable, Callable
from typing import Literal

import trio

from leasehold import _lifecycle
from leasehold._callbacks import Dispatcher, thread_dispatcher
from leasehold._native import LeaseHandle, Operation


class _CallSoon:
    """A listener that calls a function in the Trio run that has created it."""

    def __init__(self, function: Callable[[], None]) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self._function = function

    def register(self, dispatcher: Dispatcher) -> None:
        """Does nothing, because the dispatcher for threads is never replaced."""

    def fire(self) -> None:
        with contextlib.suppress(trio.RunFinishedError):
            self._token.run_sync_soon(self._function)


async def wait(operation: Operation) -> None:
    """Suspends the current task until ``operation`` has finished. It is always a checkpoint."""
    for hook in _lifecycle.wait_hooks:
        hook()
    if operation.is_done():
        return await trio.lowlevel.checkpoint()
    done = trio.Event()
    # The dispatcher refers to it only weakly.
    listener = _CallSoon(done.set)
    thread_dispatcher().on_done(operation, listener)
    return await done.wait()


def spawn_then(work: Awaitable[None], clean_up: Callable[[], None]) -> None:
    """Runs ``work`` outside any nursery, until the run ends, and then ``clean_up``."""

    async def run() -> None:
        try:
            await work
        finally:
            clean_up()

    trio.lowlevel.spawn_system_task(run, context=contextvars.copy_context())


def shielded() -> trio.CancelScope:
    """Returns a scope whose waits no enclosing scope can cancel."""
    return trio.CancelScope(shield=True)


class TrioScope:
    """Cancels the body of an ``async with`` if its lease is lost. Creating it enters the scope."""

    kind: Literal["trio"] = "trio"

    def __init__(self, lease: LeaseHandle) -> None:
        self._task = trio.lowlevel.current_task()
        self._is_armed = True
        self._listener = _CallSoon(self._cancel)
        dispatcher = thread_dispatcher()
        lease.notify_lost(dispatcher.queue, dispatcher.add(self._listener))
        self._scope = trio.CancelScope().__enter__()

    def _cancel(self) -> None:
        if self._is_armed:
            self._scope.cancel()

    def is_current(self) -> bool:
        """Returns whether the calling task is the one that entered the scope."""
        with contextlib.suppress(RuntimeError):
            return trio.lowlevel.current_task() is self._task
        return False

    def disarm(self) -> None:
        """Keeps a later loss from cancelling the task."""
        self._is_armed = False

    async def leave(self, error: BaseException | None, release: Operation) -> bool:
        """Leaves the scope, and awaits ``release``. Returns whether ``error`` is only the loss."""
        self.disarm()
        try:
            # Of a group, this raises the part that is not the cancellation.
            if error is None:
                self._scope.__exit__(None, None, None)
                return False
            return self._scope.__exit__(type(error), error, error.__traceback__)
        finally:
            # The core waits for the store for at most a second.
            with shielded():
                await wait(release)
