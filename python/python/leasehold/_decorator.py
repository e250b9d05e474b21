"""The decorator ``@client.locked``.

It rejects a function that returns before its body has run, such as a generator, because that body
would run without the lock.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Coroutine
from typing import Any, ParamSpec, Protocol, TypeVar, overload

from leasehold._functions import is_async, require_finished, require_function, require_not_awaitable
from leasehold._template import compile_template
from leasehold.errors import LockTimeout
from leasehold.lock import Lock
from leasehold.types import Name

_P = ParamSpec("_P")
_T = TypeVar("_T")


class SkippingDecorator(Protocol):
    """The type of ``locked(if_busy="skip")``, which adds ``None`` to the function's result."""

    @overload
    def __call__(
        self, function: Callable[_P, Coroutine[Any, Any, _T]], /
    ) -> Callable[_P, Coroutine[Any, Any, _T | None]]: ...
    @overload
    def __call__(self, function: Callable[_P, _T], /) -> Callable[_P, _T | None]: ...


def decorate(
    name: Name | Callable[..., Name],
    create_lock: Callable[[Name], Lock],
    skip: bool,
    function: Callable[..., Any],
) -> Callable[..., Any]:
    require_function(function)
    name_for = name if callable(name) else compile_template(name, function, "the lock name")

    @functools.wraps(function)
    async def run_async(*args: Any, **kwargs: Any) -> Any:
        lock, entered = create_lock(name_for(*args, **kwargs)), False
        try:
            async with lock:
                entered = True
                return require_finished(function, await function(*args, **kwargs))
        except LockTimeout:
            if entered or not skip:
                raise
            return None

    @functools.wraps(function)
    def run(*args: Any, **kwargs: Any) -> Any:
        lock, entered = create_lock(name_for(*args, **kwargs)), False
        try:
            with lock:
                entered = True
                result = require_not_awaitable(function, function(*args, **kwargs))
                return require_finished(function, result)
        except LockTimeout:
            if entered or not skip:
                raise
            return None

    return run_async if is_async(function) else run
