"""Multiple locks that are acquired and released together."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar, overload

from leasehold import _protocol, _tracing
from leasehold._acquirable import _Acquirable
from leasehold._native import LeaseHandle, Operation
from leasehold._source import Source
from leasehold._target import Target
from leasehold.errors import LockError
from leasehold.lease import Lease, _LeaseBase

_Item = TypeVar("_Item")


class _LeaseGroup(_LeaseBase, Sequence[_Item]):
    """Multiple leases, with one item for each requested lock."""

    __slots__ = ("_items", "_parts")

    _items: list[_Item]

    def __init__(self, native: LeaseHandle, operation: Operation) -> None:
        super().__init__(native, operation)
        self._parts = [Lease(part, None) for part in native.parts()]
        for part in self._parts:
            part._group = self

    @overload
    def __getitem__(self, index: int) -> _Item: ...
    @overload
    def __getitem__(self, index: slice) -> list[_Item]: ...
    def __getitem__(self, index: int | slice) -> _Item | list[_Item]:
        return self._items[index]

    def __len__(self) -> int:
        return len(self._items)

    def _drop_listeners(self) -> None:
        super()._drop_listeners()
        for part in self._parts:
            part._drop_listeners()


class MultiLease(_LeaseGroup[Lease]):
    """The leases of a multi-lock, in the order of its list, each with its own fencing token.

    ``is_held()`` is true if all are held. ``lost`` and ``on_lost`` report the first loss.
    """

    __slots__ = ()

    def __init__(self, native: LeaseHandle, operation: Operation) -> None:
        super().__init__(native, operation)
        self._items = self._parts


class AcquireResults(_LeaseGroup[Lease | LockError | None]):
    """One result per lock of ``try_acquire_each``: a ``Lease``, an error, or ``None`` if busy.

    Each lease can be released early. ``release()``, or the end of the ``with`` block, releases the
    rest in one request.
    """

    __slots__ = ()

    def __init__(self, native: LeaseHandle, operation: Operation, names: Sequence[str]) -> None:
        super().__init__(native, operation)
        self._items = []
        results = self._call_local(_protocol.each_results())
        for name, result in zip(names, results, strict=True):
            if result.error is not None:
                result.error.name = name
            self._items.append(result.error if result.part is None else self._parts[result.part])

    @property
    def leases(self) -> list[Lease]:
        """The leases of the locks that were acquired."""
        return self._parts.copy()


class MultiLock(_Acquirable[MultiLease]):
    """Locks that are acquired all or none, from ``client.multi_lock(locks)``.

    Free locks are acquired atomically if the store supports that. Busy ones are awaited in name
    order, so multi-locks with overlapping lists cannot deadlock each other.
    """

    __slots__ = ("_wait_limit",)

    def __init__(self, source: Source, targets: Sequence[Target], wait: str | None) -> None:
        super().__init__(source, ", ".join(target.name for target in targets), targets)
        self._wait_limit = wait

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        wait = self._wait_limit if wait is None else wait
        locks = [target.spec() for target in self._targets]
        message = _protocol.acquire_all(locks=locks, try_only=try_only, wait=wait)
        return _tracing.acquire(self._source._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> MultiLease:
        return MultiLease(native, operation)


class TryAcquireEach(_Acquirable[AcquireResults]):
    """Locks that are tried independently, from ``client.try_acquire_each(locks)``.

    Acquiring raises only for an error that affects all of them, such as a duplicate name or an
    unavailable store. No lock is held then.
    """

    __slots__ = ()

    def __init__(self, source: Source, targets: Sequence[Target]) -> None:
        super().__init__(source, ", ".join(target.name for target in targets), targets)

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        locks = [target.spec() for target in self._targets]
        message = _protocol.try_acquire_each(locks=locks)
        return _tracing.acquire(self._source._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> AcquireResults:
        return AcquireResults(native, operation, [target.name for target in self._targets])
