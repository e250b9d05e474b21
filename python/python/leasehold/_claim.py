"""Runs a user's function under the lease of a job, a cache or a saga."""

from __future__ import annotations

import contextlib
import contextvars
import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, TypeVar

from leasehold import _scope
from leasehold._acquirable import _Acquirable
from leasehold._functions import is_async, require_finished, require_not_awaitable
from leasehold._native import Handle, LeaseHandle, Operation
from leasehold._operation import take, wait, wait_async
from leasehold._protocol import Acquisition
from leasehold._source import Source
from leasehold.lease import _LeaseBase

if TYPE_CHECKING:
    from asyncio import Task

_L = TypeVar("_L", bound=_LeaseBase)

# An event loop refers to its tasks only weakly.
_tasks: set[Task[None]] = set()


class NotGranted(Exception):
    """Entering a ``Claim`` returned no lease. It never reaches the user."""


class Claim(_Acquirable[_L]):
    """One acquisition for one ``with`` or ``async with`` block, which may raise ``NotGranted``."""

    __slots__ = ("_cancelled", "_lease_type", "_message", "_operation")

    def __init__(
        self,
        handle: Handle,
        name: str,
        message: Acquisition,
        lease_type: Callable[[LeaseHandle, Operation], _L],
    ) -> None:
        super().__init__(Source(handle, None), name, ())
        self._message = message
        self._lease_type = lease_type
        self._operation: Operation | None = None
        self._cancelled = False

    def cancel(self) -> None:
        """Makes entering raise ``Cancelled``, or releases the lease. Any thread may call it."""
        self._cancelled = True
        if self._operation is not None:
            self._operation.cancel()

    def reserve(self) -> bool:
        """Returns whether a lease is granted. The caller must then enter the claim or cancel it."""
        operation = self._start(False, None)
        wait(operation)
        return take(operation.take_lease, self._name) is not None

    async def reserve_async(self) -> bool:
        operation = self._start(False, None)
        await wait_async(operation)
        return take(operation.take_lease, self._name) is not None

    def call(self, function: Callable[..., Any], *args: object) -> Any:
        """Calls the user's function inside ``with``."""
        return require_finished(function, require_not_awaitable(function, function(*args)))

    async def call_async(
        self, function: Callable[..., Any], *args: object, may_block: bool = True
    ) -> Any:
        """Calls the user's function inside ``async with``: in a thread, if it may block."""
        try:
            call = functools.partial(function, *args)
            result = await _call_in_thread(call) if may_block and not is_async(function) else call()
            if inspect.isawaitable(result):
                result = await result
            return require_finished(function, result)
        finally:
            # A later loss must not cancel the report, because that would mask the function's error.
            for entry in self._entries:
                if entry.scope is not None:
                    entry.scope.disarm()

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        if self._operation is None:
            self._operation = _scope.acquire(self._source._handle, self._message)
        if self._cancelled:
            self._operation.cancel()
        return self._operation

    def _take(self, operation: Operation) -> _L:
        if (lease := super()._take(operation)) is None:
            raise NotGranted
        return lease

    def _wrap(self, native: LeaseHandle, operation: Operation) -> _L:
        return self._lease_type(native, operation)


async def _call_in_thread(function: Callable[[], Any]) -> Any:
    import asyncio

    def call() -> Any:
        try:
            return function()
        except StopIteration as error:
            # In Python 3.11, the future would never complete.
            raise RuntimeError("the function raised StopIteration") from error

    future = asyncio.get_running_loop().run_in_executor(None, contextvars.copy_context().run, call)
    try:
        return await asyncio.shield(future)
    finally:
        # A thread cannot be cancelled, so the lease must be held until the function returns.
        while not future.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([future])


def describe(error: BaseException) -> str:
    """Returns the text that is recorded for an error."""
    return f"{type(error).__name__}: {error}".encode(errors="backslashreplace").decode()


def spawn(work: Coroutine[Any, Any, None]) -> Task[None]:
    """Runs ``work`` in the background of the running event loop."""
    import asyncio

    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task
