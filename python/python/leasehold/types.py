"""The types of arguments. The types of results are in ``records``."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Literal, Protocol, TypeAlias, TypedDict

from leasehold.errors import InvalidInput

#: A number of seconds, a ``timedelta``, or text such as ``"30s"``, ``"500ms"`` or ``"1h 5m"``.
Duration: TypeAlias = float | timedelta | str

#: A lock's name: 1 to 1,024 bytes of UTF-8.
Name: TypeAlias = str | bytes

#: A password or access token, or a pair of a username and a password.
Credentials: TypeAlias = str | tuple[str, str]


class CredentialsProvider(Protocol):
    """A function or an async function that returns the current credentials. See ``connect``."""

    def __call__(self) -> Credentials | Awaitable[Credentials]: ...


@dataclass(frozen=True, slots=True)
class Owner:
    """The identity of one unit of work, for reentrancy and deadlock detection.

    Create one with ``client.new_owner()``. Another process can recreate it as ``Owner(id)``.
    """

    #: A 128-bit number.
    id: int

    def __post_init__(self) -> None:
        if isinstance(self.id, bool) or not isinstance(self.id, int):
            raise TypeError(f"the owner's id is a {type(self.id).__name__}: expected an int")
        if not 0 <= self.id < 1 << 128:
            raise InvalidInput(f"the owner's id is {self.id:#x}: expected at most 128 bits")


class LockOptions(TypedDict, total=False):
    """The keyword arguments of a lock. ``Client.lock`` documents them."""

    ttl: Duration
    wait: Duration | None
    renew: bool
    max_hold: Duration | None
    min_hold: Duration | None
    owner: Owner | None
    priority: int
    deadlock_priority: int | None
    max_queue: int | None
    fair: bool
    on_unavailable: Literal["wait", "fail", "local"]
    note: str


class RetryPolicy(TypedDict, total=False):
    """How a client retries failed requests, and when its circuit breaker opens."""

    #: The delay before the first retry, which then doubles. The default is 50 ms.
    initial_delay: Duration
    #: The longest delay between retries. The default is 500 ms.
    max_delay: Duration
    #: The number of probe intervals without a successful ping that opens the breaker. The default
    #: is 3.
    breaker_threshold: int
    #: How often a store that has stopped responding is pinged. The default is 1 s.
    probe_interval: Duration


class SagaRetry(TypedDict, total=False):
    """How a saga retries an action or a compensation."""

    #: The number of attempts. The default is 3 for an action, and 10 for a compensation.
    max_attempts: int
    #: The delay before the first retry, which then doubles. The default is 100 ms.
    initial_delay: Duration
    #: The longest delay between attempts. The default is 10 s.
    max_delay: Duration


class MetricsOptions(TypedDict, total=False):
    """The options of a client's metrics and statistics."""

    #: Whether metrics and statistics are collected. The default is true.
    enabled: bool
    #: Up to 50 prefixes, or patterns with ``*``. The first that matches a lock's name is its label
    #: ``group``. By default, that is the part of the name up to its first colon.
    groups: Sequence[str]
    #: Labels that are added to every series.
    labels: Mapping[str, str]
    #: How often the statistics are logged at the level ``INFO``. The default is never.
    report_interval: Duration
