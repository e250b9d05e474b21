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
from leasehold._target import Target

#: A call that takes longer is considered to be waiting. asyncio reports slow callbacks from here.
_SLOW_CALL_MS = 100


class _Acquisitions(threading.local):
    """The acquisitions of this thread's event loop, each with its store and its locks."""

    def __init__(self) -> None:
        # Not a WeakKeyDictionary, which runs Python code for each insertion and removal.
        self.all: dict[weakref.ref[Operation], tuple[object, Sequence[Target]]] = {}


_acquisitions = _Acquisitions()


def track(operation: Operation, store: object, targets: Sequence[Target]) -> None:
    tracked = _acquisitions.all
    tracked[weakref.ref(operation, tracked.pop)] = (store, targets)


def check(operation: Operation, store: object, targets: Sequence[Target]) -> None:
    """Warns if ``operation`` has to wait, or raises ``RuntimeError`` if it waits for this loop."""
    if not operation.wait_timeout(_SLOW_CALL_MS):
        advice = "use `async with` or `await acquire_async()`"
        local = list(_active_targets(store))
        for target in targets:
            if _conflicts(target, [other for other in local if other.name == target.name]):
                raise RuntimeError(
                    f"blocking on lock {target.name!r} would deadlock, because this thread's "
                    f"event loop holds it or is waiting for it: {advice}"
                )
        message = f"waiting for a lock blocks the running event loop: {advice}"
        warnings.warn(message, RuntimeWarning, stacklevel=4)
    track(operation, store, targets)


def _active_targets(store: object) -> Iterator[Target]:
    """Yields the locks in ``store`` that this thread's loop holds or is waiting for."""
    for reference, (other_store, targets) in _acquisitions.all.copy().items():
        if (operation := reference()) is None or other_store != store:
            continue
        if not operation.is_done():
            yield from targets
            continue
        try:
            lease = operation.take_lease()
        except Failure:
            continue
        held = [] if lease is None else [part.name() for part in lease.parts() if part.is_held()]
        yield from (target for target in targets if target.name in held)


def _conflicts(target: Target, others: Sequence[Target]) -> bool:
    mode = target.options.spec
    other_modes = [other.options.spec for other in others]
    if permits := mode.get("permits"):
        taken = sum(other.get("permits") or 0 for other in other_modes)
        return taken > 0 and taken + permits > (mode.get("capacity") or 0)
    return any(not (mode.get("shared") and other.get("shared")) for other in other_modes)
