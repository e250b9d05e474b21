"""A client of one store."""

from __future__ import annotations

import builtins
import enum
import functools
from collections.abc import Callable, Iterable
from typing import Any, Literal, ParamSpec, TypeVar, Unpack, overload

from leasehold import _credentials, _decorator, _lifecycle, _protocol
from leasehold._client_base import AuditSink, _ClientBase
from leasehold._operation import ROOT, call, call_async, call_local
from leasehold._options import (
    describe_value,
    optional_duration,
    page,
    quote,
    require_name,
    require_str,
    retry_spec,
    type_error,
)
from leasehold._recipes import _Recipes
from leasehold._target import Target
from leasehold.count_down_latch import CountDownLatch
from leasehold.double_barrier import DoubleBarrier
from leasehold.election import Election
from leasehold.errors import InvalidInput
from leasehold.lease import Lease
from leasehold.lock import DetachedLease, Lock
from leasehold.multi_lock import MultiLock, TryAcquireEach
from leasehold.records import DeadlockStats, LockInfo
from leasehold.rwlock import RwLock
from leasehold.semaphore import Semaphore
from leasehold.types import (
    CredentialsProvider,
    Duration,
    LockOptions,
    MetricsOptions,
    Name,
    Owner,
    RetryPolicy,
)

_P = ParamSpec("_P")
_T = TypeVar("_T")


class _Default(enum.Enum):
    URL = "default"


def connect(
    url: str | _Default = _Default.URL,
    *,
    deadlock_search_depth: int | None = None,
    audit: AuditSink | None = None,
    retry: RetryPolicy | None = None,
    metrics: MetricsOptions | None = None,
    credentials: CredentialsProvider | None = None,
) -> Client:
    """Returns a client of the store at ``url``. It connects on first use; ``ping()`` tests it.

    Args:
        url: A URL such as ``redis://host``, ``postgres://user@host/database``, ``etcd://host``,
            ``sqlite:///path``, ``memory://`` (private to the client) or ``memory://name`` (shared
            within the process). Without the argument, it is ``LEASEHOLD_URL`` or else the user's
            SQLite file, ``~/.local/state/leasehold/locks.db``. ``None`` is an error, so that an
            unset variable cannot select a store that excludes no other host.
        deadlock_search_depth: The longest chain of waits that deadlock detection follows, from 1 to
            10,000. The default is 64.
        audit: Records each force release and release request, before it starts and when it ends. A
            path appends JSON lines to that file, and an action that cannot be recorded fails. A
            function is called with each ``AuditEvent`` in a daemon thread.
        retry: The delays between retries and the settings of the circuit breaker, as a dict. See
            ``RetryPolicy``.
        metrics: The groups and labels of the metrics, as a dict. See ``MetricsOptions``.
        credentials: A function or an async function that returns the password, or
            ``(username, password)``, for each new connection to Redis or a SQL database. It runs in
            a daemon thread with its own event loop. If it raises or takes more than 4 s, the store
            counts as unavailable. See docs/operations/credentials.md.

    Raises:
        InvalidInput: The URL or an option is invalid.
        Unsupported: This build lacks the store, or the store cannot use ``credentials``.

    Examples:
        >>> with leasehold.connect("memory://") as client:
        ...     client.ping()
        True
    """
    return Client(
        url,
        deadlock_search_depth=deadlock_search_depth,
        audit=audit,
        retry=retry,
        metrics=metrics,
        credentials=credentials,
    )


class Client(_ClientBase, _Recipes):
    """A connection to one store; see ``connect``. Threads, tasks and greenlets may share it.

    A forked child opens its own connection on first use. A client can be pickled, except on
    ``memory://``. The pickle contains the URL, **including its credentials**.

    Examples:
        >>> client = leasehold.Client("memory://")
        >>> with client.lock("invoice:42", wait=5) as lease:
        ...     lease.is_held()
        True
    """

    __slots__ = ("_connect",)

    def __init__(
        self,
        url: str | _Default = _Default.URL,
        *,
        deadlock_search_depth: int | None = None,
        audit: AuditSink | None = None,
        retry: RetryPolicy | None = None,
        metrics: MetricsOptions | None = None,
        credentials: CredentialsProvider | None = None,
    ) -> None:
        if url is None:
            raise TypeError("the store URL is None: pass a URL, or no argument for the default")
        if url is _Default.URL:
            # Starts the forwarding of logs, because the core reports its choice.
            _lifecycle.prepare()
            resolved = call_local(ROOT, _protocol.default_url(ignore_environment=False))
        else:
            resolved = require_str("the store URL", url)
        parent = ROOT if credentials is None else _credentials.open_channel(credentials)
        self._open(
            parent,
            lambda options: _protocol.connect(url=resolved, client=options),
            deadlock_search_depth,
            audit,
            None if retry is None else retry_spec(retry),
            metrics,
        )
        if credentials is not None:
            _credentials.serve(parent, credentials)
        public_url = self.url
        if public_url != "memory://":
            self._store_id = public_url
        # The core has made the path of an SQLite file absolute.
        portable_url = public_url if public_url.startswith("sqlite:") else resolved
        self._connect = functools.partial(
            Client,
            portable_url,
            deadlock_search_depth=deadlock_search_depth,
            audit=audit,
            retry=retry,
            metrics=metrics,
            credentials=credentials,
        )

    @property
    def url(self) -> str:
        """The store's URL, without credentials."""
        return call_local(self._handle, _protocol.client_url()) or "memory://"

    def lock(self, name: Name, **options: Unpack[LockOptions]) -> Lock:
        """Returns an exclusive lock. The store is not contacted until the lock is acquired.

        A duration is a number of seconds, a ``timedelta``, or text such as ``"30s"``.

        Args:
            name: 1 to 1,024 bytes of UTF-8.

        Keyword Args:
            ttl (Duration): How long the lease lasts without a renewal, from 10 ms to 365 days. A
                crashed holder blocks the lock for this long. The default is 30 s.
            wait (Duration | None): How long to wait for the lock. The default, ``None``, is
                unlimited.
            renew (bool): ``False`` makes the lease end after its ttl.
            max_hold (Duration | None): Ends the lease after this time despite renewals.
                ``lease.touch()`` restarts the timer.
            min_hold (Duration | None): Keeps the lock for at least this long after the grant, even
                if it is released earlier or the process exits. It must not exceed the ttl.
            owner (Owner | None): An identity from ``new_owner()``, for reentrancy and deadlock
                detection.
            priority (int): Waiters with a higher one are served first. The default is 0.
            deadlock_priority (int | None): The wait with the lowest one fails in a deadlock. The
                default is the ``priority``.
            max_queue (int | None): Raises ``QueueFull`` instead of waiting behind this many
                waiters.
            fair (bool): ``False`` lets this process's waiters hand the lock to each other without
                the store, at most 1,024 times or for 50 ms. It cannot be combined with an
                ``owner``.
            on_unavailable (str): What happens during a store outage. ``"wait"``, the default,
                retries until the wait expires. ``"fail"`` raises ``StoreUnavailable`` early.
                ``"local"`` grants a ``degraded`` lease, **which does not exclude other processes**.
                See docs/operations/outages.md.
            note (str): Free text of at most 256 bytes, which ``inspect`` shows.

        Raises:
            TypeError: An option is unknown or has the wrong type. Its value is checked on
                acquiring.

        Examples:
            >>> with client.lock("invoice:42", ttl="30s", wait=5) as lease:
            ...     token = lease.fencing_token  # send it with each write
        """
        return Lock(self, Target(name, options))

    def rwlock(self, name: Name, **options: Unpack[LockOptions]) -> RwLock:
        """Returns a lock for many readers or one writer.

        Args:
            name: The lock's name.
            **options: The options of ``lock``, for both readers and writers.

        Examples:
            >>> with client.rwlock("prices", wait=5).read() as lease:
            ...     print(lease.mode)
            shared
        """
        return RwLock(self, Target(name, options))

    def semaphore(self, name: Name, capacity: int, **options: Unpack[LockOptions]) -> Semaphore:
        """Returns a semaphore. Acquiring it acquires one permit.

        Args:
            name: The semaphore's name.
            capacity: The number of permits, on which all users of the name must agree.
            **options: The options of ``lock``.

        Examples:
            >>> with client.semaphore("exports", 10, wait="1m") as lease:
            ...     print(lease.mode)
            permits
        """
        return Semaphore(self, Target(name, options), capacity)

    def multi_lock(
        self, locks: Iterable[Name | Lock], *, wait: Duration | None = None
    ) -> MultiLock:
        """Returns a lock that acquires all of ``locks`` or none.

        Args:
            locks: At most 1,000 distinct names or locks of this client. Each lock keeps its
                options.
            wait: How long to wait for the whole list, in seconds. The default is the shortest
                ``wait`` of the locks.

        Raises:
            InvalidInput: A lock belongs to another client or to a manager.

        Examples:
            >>> with client.multi_lock(["account:1", "account:2"], wait=5) as leases:
            ...     [lease.name for lease in leases]
            ['account:1', 'account:2']
        """
        return MultiLock(self, self._targets(locks), optional_duration("wait", wait))

    def try_acquire_each(self, locks: Iterable[Name | Lock]) -> TryAcquireEach:
        """Returns a lock that acquires those of ``locks`` that are free, in one request.

        Args:
            locks: At most 1,000 distinct names or locks of this client.

        Raises:
            InvalidInput: A lock belongs to another client or to a manager.

        Examples:
            >>> with client.lock("row:1"), client.try_acquire_each(["row:1", "row:2"]) as results:
            ...     [lease.name for lease in results.leases]
            ['row:2']
        """
        return TryAcquireEach(self, self._targets(locks))

    def resume(self, ticket: str) -> Lease:
        """Takes over a lease that a process in any language has detached.

        Args:
            ticket: The result of ``lease.detach()``.

        Returns:
            A lease with the same fencing token. The caller must release it.

        Raises:
            LockLost: The ticket was used or has expired.
            InvalidInput: The ticket is malformed.

        Examples:
            >>> ticket = client.lock("export:7").acquire().detach()
            >>> lease = client.resume(ticket)
            >>> print(lease.release())
            released
        """
        return self.resuming(ticket).acquire()

    async def resume_async(self, ticket: str) -> Lease:
        """Like ``resume``, for asyncio."""
        return await self.resuming(ticket).acquire_async()

    def resuming(self, ticket: str) -> DetachedLease:
        """Returns a context manager that calls ``resume``, and releases the lease at the end.

        Entering it raises the errors of ``resume``.

        Args:
            ticket: The result of ``lease.detach()``.

        Examples:
            >>> ticket = client.lock("export:7").acquire().detach()
            >>> with client.resuming(ticket) as lease:  # or `async with`
            ...     lease.name
            'export:7'
        """
        return DetachedLease(self, require_str("the ticket", ticket))

    def election(self, name: Name) -> Election:
        """Returns a leader election.

        Args:
            name: The election's name, which is also the name of the leader's lock.

        Examples:
            >>> with client.election("primary").campaign("10.0.0.7:5432") as leadership:
            ...     leadership.is_held()
            True
        """
        return Election(self, require_name(name, "the election's name"))

    def count_down_latch(
        self, name: Name, count: int, *, retention: Duration | None = None
    ) -> CountDownLatch:
        """Returns a latch that opens after ``count`` count-downs.

        Reuse the object to count down repeatedly, because a latch records at most about 2,000
        objects.

        Args:
            name: The latch's name. A latch opens once, so give each run its own.
            count: The initial count, on which all users of the name must agree.
            retention: How long the open latch is stored, in seconds: at least a minute, and an hour
                by default.

        Raises:
            InvalidInput: The name, the count or the retention is invalid.

        Examples:
            >>> client.count_down_latch("ready:run-17", 3).count_down()
            2
        """
        return CountDownLatch(self, require_name(name, "the latch's name"), count, retention)

    def double_barrier(
        self,
        name: Name,
        parties: int,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        note: str = "",
    ) -> DoubleBarrier:
        """Returns a barrier whose members enter together and leave together.

        Args:
            name: The barrier's name.
            parties: The number of members, from 1 to 100.
            ttl: How long a crashed member still counts, in seconds.
            wait: How long to wait on entering, and again on leaving, in seconds. The default is
                unlimited.
            note: Free text, which ``inspect`` shows.

        Examples:
            >>> with client.double_barrier("step", parties=1, wait="1m"):
            ...     print("all have arrived")
            all have arrived
        """
        target = Target(name, {"ttl": ttl, "wait": wait, "note": note})
        return DoubleBarrier(self, target, parties)

    @overload
    def locked(
        self,
        name: Name | Callable[..., Name],
        *,
        if_busy: Literal["wait"] = "wait",
        **options: Unpack[LockOptions],
    ) -> Callable[[Callable[_P, _T]], Callable[_P, _T]]: ...
    @overload
    def locked(
        self,
        name: Name | Callable[..., Name],
        *,
        if_busy: Literal["skip"],
        **options: Unpack[LockOptions],
    ) -> _decorator.SkippingDecorator: ...
    def locked(
        self,
        name: Name | Callable[..., Name],
        *,
        if_busy: str = "wait",
        **options: Unpack[LockOptions],
    ) -> Any:
        """Returns a decorator that runs each call of a ``def`` or ``async def`` under a lock.

        Args:
            name: A ``str.format`` template over the function's parameters, or a function of the
                call's arguments.
            if_busy: With ``"skip"``, a call returns ``None`` without running if the lock is still
                busy after ``wait``, which then defaults to 0.
            **options: The options of ``lock``. Calls that share an ``owner`` do not exclude each
                other.

        Raises:
            InvalidInput: On decoration, if the template has an unknown field.
            TypeError: If the function is a generator, or returns work that is unfinished, such as a
                future. Also if a field's text contains a memory address or depends on the order of
                a set.

        Examples:
            >>> @client.locked("invoice:{invoice_id}", if_busy="skip")
            ... def send(invoice_id):
            ...     return "sent"
            >>> send(42)
            'sent'
        """
        if if_busy not in ("wait", "skip"):
            raise InvalidInput(f"if_busy is {quote(if_busy)}: expected 'wait' or 'skip'")
        if if_busy == "skip" and options.get("wait") is None:
            options["wait"] = 0
        # Checks the arguments now, instead of at the first call.
        Target("" if callable(name) else name, options)

        def create_lock(name: Name) -> Lock:
            return Lock(self, Target(name, options))

        return functools.partial(_decorator.decorate, name, create_lock, if_busy == "skip")

    def new_owner(self) -> Owner:
        """Returns a new identity for the locks of one unit of work.

        Examples:
            >>> owner = client.new_owner()
            >>> with client.lock("report", owner=owner), client.lock("report", owner=owner):
            ...     print("re-entered")
            re-entered
        """
        return Owner(int(call_local(self._handle, _protocol.new_owner()), 16))

    def ping(self) -> Literal[True]:
        """Checks that the store responds, and returns true.

        Raises:
            StoreUnavailable: The store did not respond in time.
            StoreFailed: The store rejected the request, for example because of its credentials.

        Examples:
            >>> client.ping()
            True
        """
        call(self._handle, _protocol.ping())
        return True

    async def ping_async(self) -> Literal[True]:
        """Like ``ping``, for asyncio."""
        await call_async(self._handle, _protocol.ping())
        return True

    def list(
        self, prefix: Name = "", *, after: Name | None = None, limit: int = 100
    ) -> builtins.list[LockInfo]:
        """Returns a page of the locks that have holders or waiters, sorted by name.

        Args:
            prefix: The start of their names.
            after: The last name of the previous page.
            limit: The largest number of locks to return.

        Raises:
            StoreUnavailable: The store did not respond in time.

        Examples:
            >>> with client.lock("invoice:42"):
            ...     [info.name for info in client.list("invoice:")]
            ['invoice:42']
        """
        return [*call(self._handle, _protocol.list_locks(**page(prefix, after, limit)))]

    async def list_async(
        self, prefix: Name = "", *, after: Name | None = None, limit: int = 100
    ) -> builtins.list[LockInfo]:
        """Like ``list``, for asyncio."""
        return [*await call_async(self._handle, _protocol.list_locks(**page(prefix, after, limit)))]

    def deadlock_stats(self) -> DeadlockStats:
        """Returns the counters of this client's deadlock detection in this process."""
        return call_local(self._handle, _protocol.get_deadlock_stats())

    def _targets(self, locks: Iterable[Name | Lock]) -> builtins.list[Target]:
        if isinstance(locks, str | bytes):
            raise type_error("locks", locks, "a list of names or locks")
        targets: builtins.list[Target] = []
        for item in locks:
            lock = self.lock(item) if isinstance(item, str | bytes) else item
            if not isinstance(lock, Lock):
                raise TypeError(f"locks contains {describe_value(lock)}: expected a name or a Lock")
            if lock._source is not self:
                raise InvalidInput(f"lock {lock.name!r} belongs to another client or to a manager")
            targets += lock._targets
        return targets

    def __reduce__(self) -> tuple[Any, ...]:
        if self.url.startswith("memory:"):
            raise TypeError(
                "cannot pickle a client or a lock on memory://, because the copy would not exclude "
                "this process: use sqlite:// or a server"
            )
        return self._connect, ()

    def __repr__(self) -> str:
        return f"<Client of {self.url}>"
