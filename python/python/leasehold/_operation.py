"""Sends messages to the native module, and waits for their operations in a thread or a task."""

from __future__ import annotations

import importlib
import json
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, TypeVar

from leasehold import _greenlets, _lifecycle
from leasehold._native import Failure, Handle, Operation, Subscription
from leasehold._protocol import Payload, Request, Spec, Topic
from leasehold.errors import from_failure


class _LazyModule:
    """Imports a module on first use, because importing asyncio is slow and Trio is optional."""

    def __init__(self, module: str) -> None:
        self._module = module

    def __getattr__(self, name: str) -> object:
        value = getattr(importlib.import_module(self._module), name)
        setattr(self, name, value)
        return value


if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

    from leasehold import _asyncio, _trio

    lazy_asyncio = _asyncio
    lazy_trio = _trio
else:
    lazy_asyncio = _LazyModule("leasehold._asyncio")
    lazy_trio = _LazyModule("leasehold._trio")

_T = TypeVar("_T")

#: The handle for messages that need no client.
ROOT = Handle()

# A thread waits in slices, between which Python runs signal handlers and raises asynchronous
# exceptions. Only the main thread handles signals, so the others can wake less often.
_MAIN_SLICE_MS = 50
_OTHER_SLICE_MS = 500


def open_handle(parent: Handle, spec: Spec, name: str | None = None) -> Handle:
    try:
        return parent.open(spec.name, spec.json)
    except Failure as failure:
        error = to_exception(failure, name)
    raise error


def subscribe(handle: Handle, topic: Topic[Any], name: str | None = None) -> Subscription:
    try:
        return handle.subscribe(topic.name, topic.json)
    except Failure as failure:
        error = to_exception(failure, name)
    raise error


def start(handle: Handle, request: Request[Any]) -> Operation:
    return handle.start(request.name, request.json, request.data)


def call_local(handle: Handle, request: Request[_T], name: str | None = None) -> _T:
    """Sends a request that needs no store, and so has finished when ``start`` returns."""
    return request.decode(take(start(handle, request).take_response, name))


def call(handle: Handle, request: Request[_T], name: str | None = None) -> _T:
    """Sends a request, and blocks until its response. ``name`` is the lock's name, for errors."""
    return request.decode(result(start(handle, request), name))


async def call_async(handle: Handle, request: Request[_T], name: str | None = None) -> _T:
    return request.decode(await result_async(start(handle, request), name))


def result(operation: Operation, name: str | None) -> Payload:
    """Blocks until ``operation`` has finished, and returns its result. An interrupt cancels it."""
    try:
        wait(operation)
    except BaseException:
        operation.cancel()
        raise
    return take(operation.take_response, name)


async def result_async(operation: Operation, name: str | None) -> Payload:
    try:
        await wait_async(operation)
    except BaseException:
        operation.cancel()
        raise
    return take(operation.take_response, name)


def has_event(ready: Payload) -> bool:
    """Decodes the response to ``Subscription.ready``, which is false at the end of the stream."""
    return ready[0] == "true"


def wait(operation: Operation) -> None:
    for hook in _lifecycle.wait_hooks:
        hook()
    if _greenlets.is_patched():
        _greenlets.wait(operation)
    elif not operation.is_done() and not operation.wait_timeout(_MAIN_SLICE_MS):
        is_main = threading.get_ident() == threading.main_thread().ident
        while not operation.wait_timeout(_MAIN_SLICE_MS if is_main else _OTHER_SLICE_MS):
            pass


def wait_async(operation: Operation) -> Awaitable[None]:
    if "trio" in sys.modules and in_trio():
        return lazy_trio.wait(operation)
    return lazy_asyncio.wait(operation, lazy_asyncio.task_dispatcher())


def take(getter: Callable[[], _T], name: str | None) -> _T:
    """Calls a native method, and raises its failure as a ``LockError``."""
    try:
        return getter()
    except Failure as failure:
        error = to_exception(failure, name)
    try:
        # Raised outside the handler, so that the native failure is not shown as its context.
        raise error
    finally:
        # Breaks the cycle through the traceback.
        del error


def to_exception(failure: Failure, name: str | None) -> BaseException:
    if _lifecycle.child_is_exiting and _lifecycle.in_daemon_thread():
        # The exit hook interrupted this call. End the thread without a traceback.
        return SystemExit()
    return from_failure(json.loads(failure.args[0]), name)


def running_loop() -> AbstractEventLoop | None:
    """Returns this thread's running event loop, without importing asyncio."""
    # Another thread may be in the middle of the import.
    get_loop = getattr(sys.modules.get("asyncio.events"), "_get_running_loop", None)
    return None if get_loop is None else get_loop()


def reject_in_loop(what: str, alternative: str) -> None:
    """Raises ``RuntimeError`` if an unbounded wait would block this thread's event loop."""
    if running_loop() is not None or in_trio():
        raise RuntimeError(f"{what} would block the running event loop: use {alternative}")


def in_trio() -> bool:
    """Returns whether the caller is a Trio task. Hot paths first check that Trio is imported."""
    # Old versions of sniffio have no `thread_local`.
    local = getattr(sys.modules.get("sniffio"), "thread_local", None)
    return getattr(local, "name", None) == "trio"
