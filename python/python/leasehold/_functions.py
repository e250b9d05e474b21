"""Checks of the functions that users pass, and of what those return.

A function that runs under a lock must have finished its work when it returns, because the lock is
released then. A listener may not be called for months, so it is checked when it is registered.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from contextlib import _AsyncGeneratorContextManager, _GeneratorContextManager
from typing import TypeVar

from leasehold._options import describe_value, type_error

_T = TypeVar("_T")

# `contextlib.contextmanager` hides its generator in one of the last two.
_LAZY_TYPES = (map, filter, _GeneratorContextManager, _AsyncGeneratorContextManager)


def is_async(function: object) -> bool:
    return any(map(inspect.iscoroutinefunction, (function, type(function).__call__)))


def _is_generator_function(function: object) -> bool:
    candidates = (function, type(function).__call__)
    return any(inspect.isgeneratorfunction(f) or inspect.isasyncgenfunction(f) for f in candidates)


def require_function(function: Callable[..., object]) -> None:
    """Checks a function that is to run under a lock."""
    if isinstance(function, type) or not callable(function):
        raise TypeError(f"cannot lock {describe_value(function)}: expected a function")
    if _is_generator_function(function):
        raise _unfinished(function, "is a generator", "acquire the lock inside it")


def require_not_awaitable(function: Callable[..., object], result: _T) -> _T:
    """Checks the result of a function whose caller cannot await it."""
    if inspect.isawaitable(result):
        if inspect.iscoroutine(result):
            result.close()
        raise _unfinished(function, "returned an awaitable", "use `async def`")
    return result


def require_finished(function: Callable[..., object], result: _T) -> _T:
    """Raises ``TypeError`` if ``result`` stands for work that has yet to run."""
    if inspect.isgenerator(result) or inspect.isasyncgen(result) or isinstance(result, _LAZY_TYPES):
        raise _unfinished(function, "returned a generator", "acquire the lock inside it")
    items = result if isinstance(result, list | tuple) else [result]
    # The first item decides, so that a long list of rows is not scanned.
    if items and _is_deferred(items[0]) and any(map(_is_pending, items)):
        for coroutine in filter(inspect.iscoroutine, items):
            coroutine.close()
        raise _unfinished(function, "returned a pending future", "wait for it before returning")
    return result


def require_listener(what: str, listener: Callable[..., object], *, may_be_async: bool) -> None:
    """Checks a function that is to be called with one event at a time."""
    if not callable(listener):
        raise type_error(what, listener, "a function")
    if _is_generator_function(listener):
        raise TypeError(f"{what} is a generator, whose body would never run: use a plain function")
    if is_async(listener) and not may_be_async:
        raise TypeError(f"{what} is async, but no running event loop can call it: use a plain def")
    try:
        signature = inspect.signature(listener, follow_wrapped=False)
    except (TypeError, ValueError):
        # Some built-in functions have no signature.
        return
    try:
        signature.bind(None)
    except TypeError:
        raise TypeError(f"{what} must take one argument: wrap it in `lambda event: ...`") from None


def _is_deferred(value: object) -> bool:
    # The modules are slow to import, and there can be no future before they are imported.
    modules = map(sys.modules.get, ("concurrent.futures._base", "asyncio.futures"))
    futures = tuple(getattr(module, "Future", ()) for module in modules)
    return inspect.iscoroutine(value) or isinstance(value, futures)


def _is_pending(value: object) -> bool:
    is_done = getattr(value, "done", lambda: False)
    return _is_deferred(value) and not is_done()


def _unfinished(function: object, problem: str, fix: str) -> TypeError:
    return TypeError(f"{function!r} {problem}, whose body would run after the release: {fix}")
