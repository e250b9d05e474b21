"""The object through which a lock is acquired."""

from __future__ import annotations

from leasehold._native import Handle


class Source:
    """A client, a manager, or one of a manager's locks."""

    __slots__ = ("_handle", "_store_id")

    def __init__(self, handle: Handle, store_id: object) -> None:
        self._handle = handle
        # Equal for sources that are known to share their locks.
        self._store_id = store_id
