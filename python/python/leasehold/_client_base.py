"""The methods that a client and a manager have in common."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Self, TypeAlias

from leasehold import _lifecycle, _logging, _protocol, _scope
from leasehold._acquirable import current_caller
from leasehold._event_pump import EventPump
from leasehold._functions import require_listener
from leasehold._native import Handle
from leasehold._operation import call, call_async, call_local, open_handle, reject_in_loop
from leasehold._options import (
    duration,
    metrics_spec,
    optional_int,
    require_bool,
    require_name,
    require_str,
    type_error,
)
from leasehold._predicate import predicate
from leasehold._source import Source
from leasehold.events import LockEventStream
from leasehold.records import AuditEvent, LockInfo, RequestReleaseResult, Stats
from leasehold.types import Duration, MetricsOptions, Name

#: The destination of the audit log: the path of a file, or a function.
AuditSink: TypeAlias = str | os.PathLike[str] | Callable[[AuditEvent], object]

_lifecycle.prepare_hooks.append(_logging.start)


class _ClientBase(Source):
    __slots__ = ("_audit_pump",)

    def _open(
        self,
        parent: Handle,
        spec: Callable[[_protocol.ClientSpec], _protocol.Spec],
        deadlock_search_depth: int | None,
        audit: AuditSink | None,
        retry: _protocol.RetrySpec | None = None,
        metrics: MetricsOptions | None = None,
    ) -> None:
        options: _protocol.ClientSpec = {
            "language": "python",
            "deadlock_search_depth": optional_int("deadlock_search_depth", deadlock_search_depth),
            "audit_events": callable(audit),
            "retry": retry,
            "metrics": None if metrics is None else metrics_spec(metrics),
        }
        if isinstance(audit, str | os.PathLike):
            options["audit_file"] = require_str("the path of the audit file", os.fspath(audit))
        elif callable(audit):
            require_listener("audit", audit, may_be_async=False)
        elif audit is not None:
            raise type_error("audit", audit, "a path or a function")
        _lifecycle.prepare()
        Source.__init__(self, open_handle(parent, spec(options)), object())
        self._audit_pump = (
            EventPump(self._handle, _protocol.audit_events(), audit) if callable(audit) else None
        )

    def inspect(self, name: Name) -> LockInfo:
        """Returns a snapshot of a lock's holders and waiters.

        Args:
            name: The lock's name.

        Raises:
            StoreUnavailable: The store did not respond in time.

        Examples:
            >>> with client.lock("report", note="nightly"):
            ...     client.inspect("report").holders[0].client.note
            'nightly'
        """
        name = require_name(name)
        return call(self._handle, _protocol.inspect(name=name), name)

    async def inspect_async(self, name: Name) -> LockInfo:
        """Like ``inspect``, for asyncio."""
        name = require_name(name)
        return await call_async(self._handle, _protocol.inspect(name=name), name)

    @predicate
    def is_locked(self, name: Name) -> bool:
        """Returns whether a lock has a holder. The result may be stale, so do not act on it.

        Args:
            name: The lock's name.

        Examples:
            >>> client.is_locked("report")
            False
        """
        return self.inspect(name).holder_count > 0

    async def is_locked_async(self, name: Name) -> bool:
        """Like ``is_locked``, for asyncio."""
        return (await self.inspect_async(name)).holder_count > 0

    def force_release(
        self, name: Name, *, reason: str, fencing_token: int | None = None, foreign: bool = False
    ) -> bool:
        """Ends a lock's leases without their holders' cooperation.

        A holder learns of the loss at its next renewal. Until then, only fencing stops its writes,
        so try ``request_release`` first.

        Args:
            name: The lock's name.
            reason: The text for the audit log.
            fencing_token: Ends only the lease with this token.
            foreign: On Redis, also deletes a key that leasehold did not write, such as another
                library's lock.

        Returns:
            Whether there was such a lease.

        Raises:
            InvalidInput: The key is not leasehold's, so it may hold application data, and
                ``foreign`` is false.
            Unsupported: This is a manager, and ``permissions.force_release`` is not set.

        Examples:
            >>> lease = client.lock("report").acquire()
            >>> client.force_release("report", reason="its host is gone")
            True
            >>> print(lease.release())
            lost
        """
        name = require_name(name)
        return call(self._handle, self._force_release(name, reason, fencing_token, foreign), name)

    async def force_release_async(
        self, name: Name, *, reason: str, fencing_token: int | None = None, foreign: bool = False
    ) -> bool:
        """Like ``force_release``, for asyncio."""
        name = require_name(name)
        request = self._force_release(name, reason, fencing_token, foreign)
        return await call_async(self._handle, request, name)

    def request_release(
        self, name: Name, *, reason: str, grace_period: Duration, fencing_token: int | None = None
    ) -> RequestReleaseResult:
        """Asks a lock's first 100 holders to release it, and waits for that.

        A holder receives the request through ``lease.release_requests()`` or
        ``lease.on_release_requested``, and may ignore it. If this call is interrupted, the request
        stays until its grace period ends.

        Args:
            name: The lock's name.
            reason: The text that the holder receives, at most 256 bytes.
            grace_period: How long to wait, in seconds, from 10 ms to 365 days.
            fencing_token: Asks only the holder with this token.

        Returns:
            The outcome, which is false if a holder still has the lock.

        Raises:
            RuntimeError: The call would block a running event loop.

        Examples:
            >>> with client.lock("report"):
            ...     result = client.request_release("report", reason="deploy", grace_period="10ms")
            >>> print(result.status)
            still_held
        """
        reject_in_loop("request_release()", "await request_release_async()")
        spec = self._release_request(name, reason, grace_period, fencing_token)
        return call(self._handle, _protocol.request_release(request=spec), spec["name"])

    async def request_release_async(
        self, name: Name, *, reason: str, grace_period: Duration, fencing_token: int | None = None
    ) -> RequestReleaseResult:
        """Like ``request_release``, for asyncio."""
        spec = self._release_request(name, reason, grace_period, fencing_token)
        return await call_async(self._handle, _protocol.request_release(request=spec), spec["name"])

    def events(self) -> LockEventStream:
        """Subscribes to the events from now on, for ``for`` or ``async for``.

        A subscriber never delays a lock. If it is more than 1,024 events behind, it misses the
        oldest, and ``dropped`` of its next event has their number.

        Examples:
            >>> events = client.events()
            >>> with client.lock("report"):
            ...     print(next(events).kind)
            acquired
        """
        return LockEventStream(self._handle)

    def metrics_text(self) -> str:
        """Returns this process's metrics in Prometheus's format. See docs/operations/metrics.md."""
        return call_local(self._handle, _protocol.metrics_text())

    def stats(self) -> Stats:
        """Returns this process's counts and percentiles, in total and for its hottest locks."""
        return call_local(self._handle, _protocol.get_stats())

    def close(self, timeout: Duration = 1.0) -> bool:
        """Closes this object after running work has finished. Leaving ``with`` or ``async with`` on
        it also closes it.

        Jobs start no more runs, waiters and new acquires raise ``ShutDown``, and leaders are told
        to stop. Work that holds a lease goes on, and may take further locks. Leases of the calling
        thread or task are not waited for.

        A lease that remains is then reported as lost (``shutdown``) and no longer renewed. Its lock
        is freed when its holder releases it, or else when it expires. See docs/how-to/shut-down.md.

        Args:
            timeout: How long to wait for running work, in seconds.

        Returns:
            Whether every lease was released in time.

        Examples:
            >>> client.close(timeout="20s")
            True
        """
        request = _protocol.close(timeout=duration("timeout", timeout))
        return call(_scope.with_all(self._handle, current_caller()), request)

    async def close_async(self, timeout: Duration = 1.0) -> bool:
        """Like ``close``, for asyncio."""
        request = _protocol.close(timeout=duration("timeout", timeout))
        return await call_async(_scope.with_all(self._handle, current_caller()), request)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close_async()

    def _force_release(
        self, name: str, reason: str, fencing_token: int | None, foreign: bool
    ) -> _protocol.Request[bool]:
        self._start_audit()
        return _protocol.force_release(
            name=name,
            reason=require_str("reason", reason),
            fencing_token=optional_int("fencing_token", fencing_token),
            foreign=require_bool("foreign", foreign),
        )

    def _release_request(
        self, name: Name, reason: str, grace_period: Duration, fencing_token: int | None
    ) -> _protocol.ReleaseRequestSpec:
        self._start_audit()
        return {
            "name": require_name(name),
            "reason": require_str("reason", reason),
            "grace_period": duration("grace_period", grace_period),
            "fencing_token": optional_int("fencing_token", fencing_token),
        }

    def _start_audit(self) -> None:
        if _lifecycle.unprepared:
            _lifecycle.prepare()
        if self._audit_pump is not None:
            self._audit_pump.start()
