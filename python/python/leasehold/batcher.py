"""Sends the acquires of concurrent callers as one request."""

from __future__ import annotations

from typing import Unpack

from leasehold import _protocol
from leasehold._operation import open_handle
from leasehold._source import Source
from leasehold._target import Target
from leasehold.lock import Lock
from leasehold.types import LockOptions, Name


class Batcher:
    """Batches the acquires of the threads and tasks that share it, from ``client.batcher()``."""

    __slots__ = ("_handle", "_source")

    def __init__(self, source: Source, spec: _protocol.Spec) -> None:
        self._source = source
        self._handle = open_handle(source._handle, spec)

    def lock(self, name: Name, **options: Unpack[LockOptions]) -> Lock:
        """Like ``Client.lock``, but each acquire is part of the next batch.

        If the lock is busy, the caller then waits in its queue. A lock with an ``owner`` or with
        ``fair=False`` is acquired without batching. The lock cannot be pickled.
        """
        return Lock(self._source, Target(name, options), self._handle)
