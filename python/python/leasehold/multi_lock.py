"""Multiple locks that are acquired and released together."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NoReturn, TypeVar, overload

from leasehold import _protocol, _tracing
from leasehold._acquirable import _Acquirable
from leasehold._native import LeaseHandle, Operation
from leasehold._predicate import predicate
from leasehold._source import Source
from leasehold._target import Target
from leasehold.errors import LockError, LockLost, _with_name
from leasehold.lease import Lease, _LeaseBase
from leasehold.types import Duration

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
        selected = range(len(self._items))[index]
        if isinstance(selected, range):
            return [self._item(position) for position in selected]
        return self._item(selected)

    def _item(self, index: int) -> _Item:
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

    Examples:
        >>> with client.multi_lock(["account:1", "account:2"]) as (source, target):
        ...     source.name, target.name
        ('account:1', 'account:2')
    """

    __slots__ = ()

    def __init__(self, native: LeaseHandle, operation: Operation) -> None:
        super().__init__(native, operation)
        self._items = self._parts


class AcquireResults(_LeaseGroup[Lease | None]):
    """One result per lock of ``try_acquire_each``: a ``Lease``, or ``None`` if the lock is busy.

    Reading the result of a lock that failed raises its error. ``leases`` and ``errors`` never
    raise. The object is true if at least one lock was acquired.

    Each lease can be released early. ``release()``, or the end of the ``with`` block, releases the
    rest in one request.

    Examples:
        >>> with client.lock("row:1"), client.try_acquire_each(["row:1", "row:2"]) as results:
        ...     [lease and lease.name for lease in results]
        [None, 'row:2']
    """

    __slots__ = ("_errors",)

    def __init__(self, native: LeaseHandle, operation: Operation, names: Sequence[str]) -> None:
        super().__init__(native, operation)
        self._items = []
        self._errors: dict[int, tuple[str, LockError]] = {}
        results = self._call_local(_protocol.each_results())
        for index, (name, result) in enumerate(zip(names, results, strict=True)):
            if result.error is not None:
                self._errors[index] = (name, _with_name(result.error, name))
            self._items.append(None if result.part is None else self._parts[result.part])

    def _item(self, index: int) -> Lease | None:
        # Raised like the error of a future. As an item it would be true, like a lease.
        if index in self._errors:
            raise self._errors[index][1]
        return self._items[index]

    def __bool__(self) -> bool:
        return bool(self._parts)

    @predicate
    def is_held(self) -> bool:
        """Returns whether at least one lock was acquired, and all acquired ones are still held."""
        return bool(self._parts) and super().is_held()

    def check(self, min_remaining: Duration = 0) -> Literal[True]:
        """Checks the acquired leases like ``Lease.check``. Raises ``LockLost`` if there is none."""
        if not self._parts:
            raise LockLost("none of the locks was acquired")
        return super().check(min_remaining)

    @property
    def errors(self) -> dict[str, LockError]:
        """The errors of the locks that could not be tried, by name."""
        return dict(self._errors.values())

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

    def __bool__(self) -> NoReturn:
        raise TypeError("try_acquire_each() acquires nothing until you enter it: use `with`")

    def _send(self, try_only: bool, wait: str | None) -> Operation:
        locks = [target.spec() for target in self._targets]
        message = _protocol.try_acquire_each(locks=locks)
        return _tracing.acquire(self._source._handle, message)

    def _wrap(self, native: LeaseHandle, operation: Operation) -> AcquireResults:
        return AcquireResults(native, operation, [target.name for target in self._targets])
