"""The read-write lock."""

from __future__ import annotations

from leasehold._source import Source
from leasehold._target import Target
from leasehold.lock import Lock


class RwLock:
    """A lock for many readers or one writer, from ``client.rwlock(name)``.

    Neither side starves. A reader that arrives while a writer waits queues behind it, and all
    waiting readers are granted together when a writer releases.

    Examples:
        >>> prices = client.rwlock("prices")
        >>> with prices.read():
        ...     print(prices.write().acquire(blocking=False))
        None
    """

    __slots__ = ("_source", "_target")

    def __init__(self, source: Source, target: Target) -> None:
        self._source = source
        self._target = target

    @property
    def name(self) -> str:
        """The lock's name."""
        return self._target.name

    def read(self) -> Lock:
        """Returns the lock that readers share."""
        return Lock(self._source, self._target.with_mode(shared=True))

    def write(self) -> Lock:
        """Returns the exclusive lock, which is the same as ``client.lock(name)``."""
        return Lock(self._source, self._target)

    def __repr__(self) -> str:
        return f"<RwLock {self.name!r}>"
