"""Matches the end of a ``with`` block to its start.

Many threads and tasks can be inside one lock object: they may hold permits, or one may have lost
its lease to the next. An exit is matched by the frame that runs the ``with``, because a generator
keeps its frame when it resumes in another thread or task. If different frames enter and exit, as
with ``ExitStack``, the thread or task decides, and then the order of entry.
"""

from __future__ import annotations

import inspect
import sys
import threading
from types import FrameType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from leasehold._asyncio import CancelScope
    from leasehold._native import Operation
    from leasehold._trio import TrioScope
    from leasehold.lease import _LeaseBase

_ASYNC = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


class Entry:
    """One open ``with`` or ``async with`` block."""

    __slots__ = ("code", "frame_id", "lease", "operation", "scope", "thread")

    def __init__(self, lease: _LeaseBase, operation: Operation, frame: FrameType) -> None:
        self.lease = lease
        self.operation = operation
        # A reference would keep the frame's locals alive. The code guards against a reused id.
        self.frame_id = id(frame)
        self.code = frame.f_code
        self.thread = threading.get_ident()
        #: Set for an ``async with`` in a task.
        self.scope: CancelScope | TrioScope | None = None

    def is_from(self, frame: FrameType) -> bool:
        return self.frame_id == id(frame) and self.code is frame.f_code

    def is_callers(self) -> bool:
        """Returns whether the calling task or thread entered the block."""
        if self.scope is not None:
            return self.scope.is_current()
        return self.thread == threading.get_ident()


def find_entry(entries: list[Entry], exiting: FrameType) -> Entry | None:
    """Returns the entry of the block that the frame ``exiting`` leaves."""
    newest_first = entries[::-1]
    for entry in newest_first:
        if entry.is_from(exiting):
            return entry
    stacks = sys._current_frames() | {threading.get_ident(): exiting}
    is_async = bool(exiting.f_code.co_flags & _ASYNC)

    def rank(entry: Entry) -> tuple[bool, bool, bool]:
        is_unclaimed = entry.scope is not None or not _will_exit(entry, stacks.get(entry.thread))
        return is_unclaimed, entry.is_callers(), is_async == (entry.scope is not None)

    try:
        return max(newest_first, key=rank, default=None)
    finally:
        # It contains this frame, and so would keep every stack alive in a cycle.
        stacks.clear()


def _will_exit(entry: Entry, frame: FrameType | None) -> bool:
    """Returns whether the entering frame may be suspended, or is on the stack of ``frame``."""
    if entry.code.co_flags & (_ASYNC | inspect.CO_GENERATOR):
        return True
    while frame is not None and not entry.is_from(frame):
        frame = frame.f_back
    return frame is not None
