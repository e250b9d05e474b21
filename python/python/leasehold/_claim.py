"""Runs a user's function under the lease of a job, a cache or a saga, and reports its outcome."""

from __future__ import annotations

import contextlib
import contextvars
import inspect
import sys
from collections.abc import Callable, Coroutine, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

from leasehold import _protocol, _scope
from leasehold._acquirable import _Acquirable
from leasehold._functions import is_async, require_finished, require_not_awaitable
from leasehold._native import Handle, LeaseHandle, Operation
from leasehold._operation import in_trio, lazy_asyncio, lazy_trio, start, take, wait, wait_async
from leasehold._protocol import Acquisition, Request
from leasehold._source import Source
from leasehold.lease import _LeaseBase

if TYPE_CHECKING:
    from asyncio import CancelledError, Task

_L = TypeVar("_L", bound=_LeaseBase)

# An event loop refers to its tasks only weakly.
_tasks: set[Task[None]] = set()

_STRAY_CANCELLATION = "the function awaited something that was cancelled"

#: Encodes what a function has returned.
Encoder = Callable[[Any], bytes | None]


class PermanentFailure(Exception):
    """Raise it from a saga's action or compensation to skip its remaining attempts."""

    __module__ = "leasehold"


class NotGranted(Exception):
    """Entering a ``Claim`` returned no lease. It never reaches the user."""


class Claim(_Acquirable[_L]):
    """One acquisition for one ``with`` or ``async with`` block, which may raise ``NotGranted``."""

    __slots__ = ("_deferred", "_lease_type", "_message", "_operation", "lease")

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
        #: A cancellation that had to wait for the function or for its report.
        self._deferred: CancelledError | None = None
        #: Once it is set, an error comes from the block, and not from the acquisition.
        self.lease: _L | None = None

    def cancel(self) -> None:
        """Releases a lease that was reserved."""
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

    def run(self, lease: _L, function: Callable[..., Any], *args: object, encode: Encoder) -> None:
        """Calls the user's function inside ``with``, and reports its outcome. Raises its error."""
        try:
            report, failure = _encode(function, _call_blocking(function, *args), encode)
        except BaseException as error:
            lease._call(_report_error(error))
            raise
        lease._call(report)
        if failure is not None:
            raise failure

    async def run_async(
        self,
        lease: _L,
        function: Callable[..., Any],
        *args: object,
        encode: Encoder,
        may_block: bool = True,
    ) -> None:
        """Like ``run``, inside ``async with``. A ``def`` that may block runs in a thread."""
        try:
            report, failure = _encode(function, await self._call(function, args, may_block), encode)
        except GeneratorExit:
            raise
        except BaseException as error:
            await self._report(lease, _report_error(error))
            raise
        await self._report(lease, report)
        if failure is not None:
            raise failure

    async def _call(
        self, function: Callable[..., Any], args: tuple[object, ...], may_block: bool
    ) -> Any:
        import asyncio

        task = lazy_asyncio.current_task()
        # In Python 3.11, a `TaskGroup` that has failed leaves the count raised.
        cancelling = 0 if task is None else task.cancelling()
        try:
            in_thread = may_block and not is_async(function)
            result = await self._call_in_thread(function, args) if in_thread else function(*args)
            return await result if inspect.isawaitable(result) else result
        except asyncio.CancelledError as error:
            if task is not None and task.cancelling() <= cancelling:
                raise RuntimeError(_STRAY_CANCELLATION) from error
            raise
        finally:
            # A later loss must not cancel the report, because that would mask the function's error.
            for entry in self._entries:
                if entry.scope is not None:
                    entry.scope.disarm()

    async def _call_in_thread(self, function: Callable[..., Any], args: tuple[object, ...]) -> Any:
        import asyncio

        def call() -> Any:
            try:
                return _call_blocking(function, *args)
            except StopIteration as error:
                # In Python 3.11, the future would never complete.
                raise RuntimeError("the function raised StopIteration") from error

        # A thread cannot be cancelled, so the lease must be held until the function returns.
        if in_trio():
            return await sys.modules["trio"].to_thread.run_sync(call)
        loop = asyncio.get_running_loop()
        future = loop.run_in_executor(None, contextvars.copy_context().run, call)
        while not future.done():
            with self._deferring_cancellation():
                await asyncio.wait([future])
        return future.result()

    async def _report(self, lease: _L, report: Request[None]) -> None:
        """Waits even if the task is cancelled, because a release would overtake the report."""
        operation = start(lease._native.handle(), report)
        while not operation.is_done():
            with self._deferring_cancellation():
                await wait_async(operation)
        if self._deferred is not None:
            raise self._deferred
        take(operation.take_response, self._name)

    @contextlib.contextmanager
    def _deferring_cancellation(self) -> Iterator[None]:
        if in_trio():
            with lazy_trio.shielded():
                yield
            return
        import asyncio

        try:
            yield
        except asyncio.CancelledError as error:
            self._deferred = error

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        if self._operation is None:
            self._operation = _scope.acquire(self._source._handle, self._message)
        return self._operation

    def _take(self, operation: Operation) -> _L:
        if (lease := super()._take(operation)) is None:
            raise NotGranted
        self.lease = lease
        return lease

    def _wrap(self, native: LeaseHandle, operation: Operation) -> _L:
        return self._lease_type(native, operation)


def _call_blocking(function: Callable[..., Any], *args: object) -> Any:
    try:
        return function(*args)
    except BaseException as error:
        # It comes from a loop that the function ran itself.
        if isinstance(error, getattr(sys.modules.get("asyncio"), "CancelledError", ())):
            raise RuntimeError(_STRAY_CANCELLATION) from error
        raise


def _encode(
    function: Callable[..., Any], value: object, encode: Encoder
) -> tuple[Request[None], Exception | None]:
    try:
        require_finished(function, require_not_awaitable(function, value))
        return _protocol.report_value(value=encode(value)), None
    except Exception as error:
        return _protocol.report_unencodable(error=thrown(error)), error


def _report_error(error: BaseException) -> Request[None]:
    if not isinstance(error, Exception):
        return _protocol.report_cancelled()
    permanent = isinstance(error, PermanentFailure)
    return _protocol.report_error(error=thrown(error), permanent=permanent)


def thrown(error: BaseException) -> _protocol.Thrown:
    """Describes an error for the core."""
    try:
        message = str(error).encode(errors="backslashreplace").decode()
    except Exception:
        message = "<str() failed>"
    return {"type_name": type(error).__name__, "message": message}


def discard(_: object) -> None:
    """The encoder of a function whose value is not stored."""


def spawn_then(work: Coroutine[Any, Any, None], clean_up: Callable[[], None]) -> None:
    """Runs ``work``, which must not raise, in asyncio or Trio. ``clean_up`` follows in any case."""
    if in_trio():
        lazy_trio.spawn_then(work, clean_up)
    else:
        spawn(work).add_done_callback(lambda _: clean_up())


def spawn(work: Coroutine[Any, Any, None]) -> Task[None]:
    """Runs ``work`` in the background of the running event loop."""
    import asyncio

    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task
