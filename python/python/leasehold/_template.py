"""Templates for lock names and cache keys, such as ``"account:{account.id}"``.

Equal arguments must give the same name in every call and process. Otherwise two callers would get
different locks for one resource, or the same cache key for different ones.
"""

from __future__ import annotations

import dataclasses
import inspect
import re
import string
from collections import UserList, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Set, ValuesView
from typing import Any

from leasehold._options import require_name
from leasehold.errors import InvalidInput
from leasehold.types import Name


def compile_template(template: Name, function: Callable[..., Any], what: str) -> Callable[..., str]:
    """Returns a function that formats a name from the arguments of a call."""
    text = require_name(template, what)
    # A URL may contain a password.
    subject = what if "://" in text else f"{what} {text!r}"
    try:
        fields = set(_fields(text))
    except ValueError as error:
        raise InvalidInput(f"{subject} is not a valid template: {error}") from None
    if not fields:
        constant = text.format()
        return lambda *_, **__: constant
    signature = inspect.signature(function)
    if unknown := fields - signature.parameters.keys():
        raise InvalidInput(
            f"{subject} refers to {{{min(unknown)}}}, which is not a parameter of "
            f"{function!r}: write a literal brace as {{{{ or }}}}"
        )
    formatter = _StableFormatter(subject)

    def format_name(*args: Any, **kwargs: Any) -> str:
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return formatter.vformat(text, (), bound.arguments)

    return format_name


def _fields(template: str) -> Iterator[str]:
    """Yields the variable of each replacement field, such as ``order`` for ``{order.id}``."""
    for _, field, format_spec, conversion in string.Formatter().parse(template):
        if conversion not in (None, "r", "s", "a"):
            raise ValueError(f"unknown conversion !{conversion}")
        if field is not None:
            yield re.split(r"[.\[]", field)[0]
            yield from _fields(format_spec or "")


class _StableFormatter(string.Formatter):
    """Formats like ``str.format``, but raises ``TypeError`` for a value without a stable text."""

    def __init__(self, subject: str) -> None:
        self._subject = subject

    def convert_field(self, value: Any, conversion: str | None) -> Any:
        converted = super().convert_field(value, conversion)
        return converted if conversion is None else self._require_stable(value, converted)

    def format_field(self, value: Any, format_spec: str) -> str:
        return self._require_stable(value, format(value, format_spec))

    def _require_stable(self, value: object, text: str) -> str:
        if problem := _find_instability(value, text):
            raise TypeError(
                f"{self._subject} cannot format a value of type {type(value).__name__}, because "
                f"its text {problem}: use a field that identifies it, as in {{user.id}}"
            )
        return text


def _find_instability(value: object, text: str) -> str | None:
    """Returns why ``text`` may differ for a value that equals ``value``."""
    for part in _parts(value, text, {}):
        # The address of a built-in such as None can be short enough to occur by chance. The core
        # recognizes the default text of those.
        is_builtin = type(part).__module__ == "builtins"
        if not is_builtin and (str(id(part)) in text or f"{id(part):x}" in text.lower()):
            return "contains a memory address"
        if isinstance(part, set | frozenset) and len(part) > 1 and repr(part) in text:
            return "depends on the order of a set"
    return None


def _parts(value: object, text: str, seen: dict[int, object]) -> Iterator[object]:
    """Yields ``value`` and everything in it that ``text`` may show."""
    if id(value) in seen:
        return
    # The reference keeps the id from being reused for a temporary object.
    seen[id(value)] = value
    yield value
    for child in _children(value, text):
        yield from _parts(child, text, seen)


def _children(value: object, text: str) -> Iterable[object]:
    if isinstance(value, Mapping):
        return [*value.keys(), *value.values()]
    if isinstance(value, list | tuple | deque | UserList | Set | ValuesView):
        return list(value)
    if dataclasses.is_dataclass(value):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    # Generated texts such as those of attrs and pydantic have the form `name=value`. Other
    # attributes are skipped, because those of an ORM's object lead to all of its session.
    names = re.findall(r"(\w+)=", text)
    attributes = [inspect.getattr_static(value, name, None) for name in names]
    return [
        getattr(value, name, None) if inspect.ismemberdescriptor(attribute) else attribute
        for name, attribute in zip(names, attributes, strict=True)
        if attribute is not None
    ]
