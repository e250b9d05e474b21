"""Methods that answer yes or no.

A bound method is always true, so ``if lease.is_held:`` would run its block without the lock.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, NoReturn, TypeVar, cast

_F = TypeVar("_F", bound=Callable[..., object])


def predicate(method: _F) -> _F:
    """Decorates a method so that testing it without calling it raises ``TypeError``."""
    return cast(_F, _Predicate(method))


class _Predicate:
    def __init__(self, method: Callable[..., object]) -> None:
        self._method = method
        functools.update_wrapper(self, method)

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., object]:
        return self if instance is None else _BoundPredicate(self._method, instance)

    def __call__(self, *args: Any, **kwargs: Any) -> object:
        return self._method(*args, **kwargs)


class _BoundPredicate(functools.partial[object]):
    def __bool__(self) -> NoReturn:
        name = self.func.__name__
        raise TypeError(
            f"{name} is a method, which is always true: call it, as in `if x.{name}():`"
        )
