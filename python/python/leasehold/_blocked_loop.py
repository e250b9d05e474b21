"""Checks a blocking acquire in a thread that runs an event loop, as in a notebook.

Such a call stalls the loop's tasks. That is only slow if another thread or process holds the lock,
but it is a deadlock if one of those tasks holds the lock or is queued for it.
"""

from __future__ import annotations

import threading
import warnings
import weakref
from collections.abc import Iterator, Sequence

from leasehold._native import Failure, Operation
from leasehold._protocol import LockSpec

#: A call that takes longer is considered to be waiting. asyncio reports slow callbacks from here.
_SLOW_CALL_MS = 100


class _Acquisitions(threading.local):
    """The acquisitions of this thread's event loop, each with its store and its locks."""

    def __init__(self) -> None:
        self.all: weakref.WeakKeyDictionary[Operation, tuple[object, Sequence[LockSpec]]]
        self.all = weakref.WeakKeyDictionary()


_acquisitions = _Acquisitions()


def track(operation: Operation, store: object, specs: Sequence[LockSpec]) -> None:
    _acquisitions.all[operation] = (store, specs)


def check(operation: Operation, store: object, specs: Sequence[LockSpec]) -> None:
    """Warns if ``operation`` has to wait, or raises ``RuntimeError`` if it waits for this loop."""
    if not operation.wait_timeout(_SLOW_CALL_MS):
        advice = "use `async with` or `await acquire_async()`"
        local = list(_active_specs(store))
        for spec in specs:
            if _conflicts(spec, [other for other in local if other["name"] == spec["name"]]):
                raise RuntimeError(
                    f"blocking on lock {spec['name']!r} would deadlock, because this thread's "
                    f"event loop holds it or is waiting for it: {advice}"
                )
        message = f"waiting for a lock blocks the running event loop: {advice}"
        warnings.warn(message, RuntimeWarning, stacklevel=4)
    track(operation, store, specs)


def _active_specs(store: object) -> Iterator[LockSpec]:
    """Yields the locks in ``store`` that this thread's loop holds or is waiting for."""
    for operation, (other_store, specs) in list(_acquisitions.all.items()):
        if other_store != store:
            continue
        if not operation.is_done():
            yield from specs
            continue
        try:
            lease = operation.take_lease()
        except Failure:
            continue
        held = [] if lease is None else [part.name() for part in lease.parts() if part.is_held()]
        yield from (spec for spec in specs if spec["name"] in held)


def _conflicts(spec: LockSpec, others: Sequence[LockSpec]) -> bool:
    if permits := spec.get("permits"):
        taken = sum(other.get("permits") or 0 for other in others)
        return taken > 0 and taken + permits > (spec.get("capacity") or 0)
    return any(not (spec.get("shared") and other.get("shared")) for other in others)
