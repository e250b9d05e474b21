"""An in-memory store for testing code that uses locks, without a server or sleeps.

This module is also a pytest plugin, with the fixture ``leasehold_store``::

    def test_the_job_stops_after_a_loss(leasehold_store):
        with pytest.raises(leasehold.LockLost), leasehold_store.client().lock("job") as lease:
            leasehold_store.lose("job")
            assert not lease.is_held()
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Self

from leasehold import _options, _protocol
from leasehold._client_base import AuditSink
from leasehold._operation import ROOT, call_local, open_handle
from leasehold._options import require_bool, require_name, retry_spec
from leasehold.client import Client
from leasehold.types import Duration, MetricsOptions, Name, RetryPolicy


class TestStore:
    """An empty in-memory store whose clock can be advanced and whose failures can be simulated.

    Use it in a ``with`` block, or call ``close()``, to close its clients.

    Examples:
        >>> with TestStore() as store:
        ...     lease = store.client().lock("job").acquire()
        ...     store.lose("job"), lease.is_held()
        (True, False)
    """

    # Keeps pytest from collecting this class.
    __test__ = False

    def __init__(self) -> None:
        self._handle = open_handle(ROOT, _protocol.open_test_store())
        self._clients: list[Client] = []

    def client(
        self,
        *,
        deadlock_search_depth: int | None = None,
        audit: AuditSink | None = None,
        retry: RetryPolicy | None = None,
        metrics: MetricsOptions | None = None,
    ) -> Client:
        """Returns a new client of this store. The arguments are those of ``connect``."""
        client = Client.__new__(Client)
        client._open(
            self._handle,
            lambda options: _protocol.connect_test_store(client=options),
            deadlock_search_depth,
            audit,
            None if retry is None else retry_spec(retry),
            metrics,
        )
        client._store_id = self._handle
        self._clients.append(client)
        return client

    def advance(self, duration: Duration) -> None:
        """Skips time. The renewals and expiries in between have happened when it returns.

        A job then runs each tick that was skipped, in its own thread or task.

        Args:
            duration: The time to skip, in seconds, up to 365 days.

        Examples:
            >>> with TestStore() as store:
            ...     lease = store.client().lock("job", ttl=30, renew=False).acquire()
            ...     store.advance("1m")
            ...     print(lease.lost_reason)
            expired
        """
        call_local(
            self._handle, _protocol.advance(duration=_options.duration("duration", duration))
        )

    def lose(self, name: Name) -> bool:
        """Ends all leases of a lock immediately, and returns whether there was one."""
        return call_local(self._handle, _protocol.lose(name=require_name(name)))

    def set_outage(self, outage: bool) -> None:
        """Starts or ends an outage, during which the store is unavailable to all clients."""
        call_local(self._handle, _protocol.set_outage(outage=require_bool("outage", outage)))

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Simulates an outage for the duration of a ``with`` block.

        Examples:
            >>> with TestStore() as store:
            ...     lease = store.client().lock("job", ttl=30).acquire()
            ...     with store.outage():
            ...         store.advance("1m")
            ...     print(lease.lost_reason)
            store_unreachable
        """
        self.set_outage(True)
        try:
            yield
        finally:
            self.set_outage(False)

    def close(self) -> None:
        """Ends any outage, and closes the store's clients."""
        self.set_outage(False)
        while self._clients:
            self._clients.pop().close(timeout=0)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


with contextlib.suppress(ImportError):
    import pytest

    @pytest.fixture
    def leasehold_store() -> Iterator[TestStore]:
        """A new ``TestStore``, whose clients are closed after the test."""
        with TestStore() as store:
            yield store
