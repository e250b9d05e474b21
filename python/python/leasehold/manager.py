"""Named locks whose stores and options come from one configuration."""

from __future__ import annotations

import builtins
import json
import os
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, Unpack

from leasehold import _protocol
from leasehold._client_base import AuditSink, _ClientBase
from leasehold._operation import ROOT, call, call_async, call_local, open_handle, reject_in_loop
from leasehold._options import page, require_name, require_str
from leasehold._source import Source
from leasehold._target import Target
from leasehold.lock import Lock
from leasehold.records import (
    HolderInfo,
    LockUsage,
    RequestReleaseResult,
    StoreHealth,
    StoreLockInfo,
)
from leasehold.rwlock import RwLock
from leasehold.semaphore import Semaphore
from leasehold.types import Duration, LockOptions, Name


class Manager(_ClientBase):
    """Creates locks by name, with the store, type and options that a configuration specifies.

    Threads and tasks may share a manager.

    Args:
        config: The keys of docs/how-to/manager.md. A numeric duration is in seconds.
        deadlock_search_depth: See ``connect``.
        audit: See ``connect``.

    Raises:
        InvalidInput: The configuration is invalid.

    Examples:
        >>> manager = leasehold.Manager(
        ...     {
        ...         "stores": {"main": {"url": "memory://"}},
        ...         "defaults": {"store": "main", "ttl": "30s"},
        ...         "prefix": {"report:": {"wait": "5s"}},
        ...         "name": {"workers": {"kind": "semaphore", "capacity": 10}},
        ...     }
        ... )
        >>> with manager.lock("report:2031"), manager.semaphore("workers"):
        ...     manager.usage("workers").held
        1
    """

    __slots__ = ()

    def __init__(
        self,
        config: Mapping[str, Any],
        *,
        deadlock_search_depth: int | None = None,
        audit: AuditSink | None = None,
    ) -> None:
        if not isinstance(config, Mapping):
            # Errors name only the type, because the value may contain a password.
            raise TypeError(f"config is of type {type(config).__name__}: expected a mapping")
        self._load("json", json.dumps(config, default=_to_json), deadlock_search_depth, audit)

    @classmethod
    def from_toml(
        cls,
        config: str,
        *,
        deadlock_search_depth: int | None = None,
        audit: AuditSink | None = None,
    ) -> Manager:
        """Creates a manager from TOML text.

        Args:
            config: The configuration. See docs/how-to/manager.md.
            deadlock_search_depth: See ``connect``.
            audit: See ``connect``.

        Raises:
            InvalidInput: The configuration is invalid.

        Examples:
            >>> manager = leasehold.Manager.from_toml('stores.main.url = "memory://"')
        """
        manager, config = cls.__new__(cls), require_str("the configuration", config)
        manager._load("toml", config, deadlock_search_depth, audit)
        return manager

    @classmethod
    def from_file(
        cls,
        path: str | os.PathLike[str],
        *,
        deadlock_search_depth: int | None = None,
        audit: AuditSink | None = None,
    ) -> Manager:
        """Creates a manager from a TOML file.

        Args:
            path: The file. See docs/how-to/manager.md.
            deadlock_search_depth: See ``connect``.
            audit: See ``connect``.

        Raises:
            StoreFailed: The file cannot be read.
            InvalidInput: The configuration is invalid.
        """
        manager, path = cls.__new__(cls), require_str("the path", os.fspath(path))
        manager._load("file", path, deadlock_search_depth, audit)
        return manager

    def _load(
        self,
        config_format: _protocol.ConfigFormat,
        config: str,
        deadlock_search_depth: int | None,
        audit: AuditSink | None,
    ) -> None:
        def spec(options: _protocol.ClientSpec) -> _protocol.Spec:
            return _protocol.open_manager(format=config_format, config=config, client=options)

        self._open(ROOT, spec, deadlock_search_depth, audit)

    def lock(self, name: Name, **options: Unpack[LockOptions]) -> Lock:
        """Returns an exclusive lock with the configured store and options.

        Args:
            name: The lock's name.
            **options: The options of ``Client.lock``, which override the configuration.

        Raises:
            InvalidInput: The configuration has no store for the name, or another type.

        Examples:
            >>> with manager.lock("report:2031", wait=5) as lease:
            ...     manager.holder("report:2031").fencing_token == lease.fencing_token
            True
        """
        return Lock(*self._resolve(name, "exclusive", options))

    def rwlock(self, name: Name, **options: Unpack[LockOptions]) -> RwLock:
        """Returns a read-write lock; see ``lock``."""
        return RwLock(*self._resolve(name, "rwlock", options))

    def semaphore(self, name: Name, **options: Unpack[LockOptions]) -> Semaphore:
        """Returns a semaphore with the configured capacity; see ``lock``."""
        source, target = self._resolve(name, "semaphore", options)
        return Semaphore(source, target, call_local(source._handle, _protocol.managed_capacity()))

    def holder(self, name: Name) -> HolderInfo | None:
        """Returns one holder of a lock, or ``None`` if it is free. ``inspect`` lists them all."""
        name = require_name(name)
        return call(self._handle, _protocol.get_holder(name=name), name)

    async def holder_async(self, name: Name) -> HolderInfo | None:
        """Like ``holder``, for asyncio."""
        name = require_name(name)
        return await call_async(self._handle, _protocol.get_holder(name=name), name)

    def list(
        self, prefix: Name = "", *, after: Name | None = None, limit: int = 100
    ) -> builtins.list[StoreLockInfo]:
        """Like ``Client.list``, across all stores. It omits a lock that is in another store than
        the configuration specifies."""
        return [*call(self._handle, _protocol.list_managed_locks(**page(prefix, after, limit)))]

    async def list_async(
        self, prefix: Name = "", *, after: Name | None = None, limit: int = 100
    ) -> builtins.list[StoreLockInfo]:
        """Like ``list``, for asyncio."""
        request = _protocol.list_managed_locks(**page(prefix, after, limit))
        return [*await call_async(self._handle, request)]

    def revoke(
        self, name: Name, *, reason: str, grace_period: Duration, fencing_token: int | None = None
    ) -> RequestReleaseResult:
        """Requests a release, and force-releases the leases that remain after the grace period.

        If it is interrupted, it force-releases nothing further.

        Args:
            name: The lock's name.
            reason: The text for the holder and the audit log, at most 256 bytes.
            grace_period: How long the holders have to release, in seconds.
            fencing_token: Revokes only the lease with this token.

        Returns:
            The outcome.

        Raises:
            Unsupported: ``permissions.force_release`` is not set. No holder was asked.
            RuntimeError: The call would block a running event loop.

        Examples:
            >>> print(manager.revoke("report:2031", reason="overdue", grace_period=5).status)
            not_held
        """
        reject_in_loop("revoke()", "await revoke_async()")
        spec = self._release_request(name, reason, grace_period, fencing_token)
        return call(self._handle, _protocol.revoke(request=spec), spec["name"])

    async def revoke_async(
        self, name: Name, *, reason: str, grace_period: Duration, fencing_token: int | None = None
    ) -> RequestReleaseResult:
        """Like ``revoke``, for asyncio."""
        spec = self._release_request(name, reason, grace_period, fencing_token)
        return await call_async(self._handle, _protocol.revoke(request=spec), spec["name"])

    def health(self) -> builtins.list[StoreHealth]:
        """Checks all stores concurrently. A silent one fails after 5 s. Failures are not raised.

        Returns:
            One result per store, which is true if the store responded.

        Examples:
            >>> all(manager.health())
            True
        """
        return [*call(self._handle, _protocol.check_health())]

    async def health_async(self) -> builtins.list[StoreHealth]:
        """Like ``health``, for asyncio."""
        return [*await call_async(self._handle, _protocol.check_health())]

    def usage(self, name: Name) -> LockUsage | None:
        """Returns this process's use of a lock through this manager, or ``None`` if it has none."""
        return call_local(self._handle, _protocol.get_usage(name=require_name(name)))

    def list_usage(self) -> builtins.list[LockUsage]:
        """Returns the ``usage`` of every lock that this process uses, sorted by name."""
        return [*call_local(self._handle, _protocol.list_usage())]

    def _resolve(
        self, name: Name, lock_type: _protocol.LockType, options: Mapping[str, object]
    ) -> tuple[Source, Target]:
        target = Target(name, {key: value for key, value in options.items() if value is not None})
        message = _protocol.open_managed_lock(name=target.name, lock_type=lock_type)
        return Source(open_handle(self._handle, message, target.name), self._store_id), target

    def __repr__(self) -> str:
        return f"<Manager of {len(self.list_usage())} names in use>"


def _to_json(value: object) -> float | dict[Any, Any]:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"the configuration cannot contain a value of type {type(value).__name__}")
