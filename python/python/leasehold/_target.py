"""The lock that an acquisition asks for.

Most programs use many names and few sets of options. Each set is therefore converted and parsed
once, and the name and the owner are arguments of each call.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from typing import Any, Unpack

from leasehold import _protocol
from leasehold._native import Handle
from leasehold._operation import ROOT, open_handle
from leasehold._options import options_spec, owner_id, require_name
from leasehold.types import Name

#: How many sets of options are kept.
_CACHE_SIZE = 256


class Options:
    """A lock's mode and options. The core parses them on first use."""

    __slots__ = ("handle", "spec")

    def __init__(self, spec: _protocol.OptionsSpec) -> None:
        self.spec = spec
        self.handle: Handle | None = None if spec else ROOT

    def parse(self, name: str) -> Handle:
        """Sets and returns ``handle``. ``name`` is the lock's name, for errors."""
        self.handle = open_handle(ROOT, _protocol.parse_options(options=self.spec), name)
        return self.handle

    def __reduce__(self) -> tuple[Any, ...]:
        return Options, (self.spec,)


_NO_OPTIONS = Options({})


class Target:
    """A lock's name, owner and options, from a name and ``LockOptions``."""

    __slots__ = ("name", "options", "owner")

    def __init__(self, name: Name, options: Mapping[str, Any]) -> None:
        self.name = require_name(name)
        self.owner: str | None = None
        if "owner" in options:
            options = dict(options)
            self.owner = owner_id("owner", options.pop("owner"))
        self.options = _shared_options(options) if options else _NO_OPTIONS

    def with_mode(self, **mode: Unpack[_protocol.OptionsSpec]) -> Target:
        """Returns the same lock for readers or for permits."""
        target = Target(self.name, {})
        target.owner = self.owner
        target.options = _cached_add_mode(self.options, **mode)
        return target

    def spec(self, wait: str | None = None) -> _protocol.LockSpec:
        """Returns the lock for a message, with ``wait`` in place of its own if one is given."""
        options = self.options.spec
        if wait is not None:
            options = {**options, "wait": wait}
        return {"name": self.name, "owner": self.owner, "options": options}


def _shared_options(options: Mapping[str, Any]) -> Options:
    try:
        return _cached_convert(**options)
    except TypeError:
        # A value may be unhashable. If it is invalid, the conversion below reports that.
        pass
    return _convert(**options)


def _convert(**options: object) -> Options:
    return Options(options_spec(options))


def _convert_once(**options: object) -> Options:
    if any(it is not None and type(it).__hash__ is object.__hash__ for it in options.values()):
        raise TypeError("an object that is hashed by its identity may change")
    return _convert(**options)


def _add_mode(options: Options, **mode: Unpack[_protocol.OptionsSpec]) -> Options:
    return Options({**options.spec, **mode})


# Typed, because `True == 1`, and each option accepts only one of them.
_cached_convert: Callable[..., Options] = functools.lru_cache(_CACHE_SIZE, typed=True)(
    _convert_once
)
_cached_add_mode: Callable[..., Options] = functools.lru_cache(_CACHE_SIZE)(_add_mode)
