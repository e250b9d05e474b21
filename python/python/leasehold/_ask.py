"""What is asked of a lock that can be held in several ways."""

from __future__ import annotations

from leasehold._convert import Configured
from leasehold._native import Request
from leasehold.kinds import Asking
from leasehold.plain import Duration, Owner

#: The ttl of a lock that names none, in seconds.
DEFAULT_TTL = 30.0


def asking(
    name: str,
    ttl: Duration | Configured,
    wait: Duration | None,
    renew: bool,
    max_hold: Duration | None,
    owner: Owner | None,
    priority: int,
    note: str,
    deadlock_priority: int | None = None,
) -> Asking:
    def ask(shared: bool, permits: tuple[int, int] | None) -> Request:
        return Request(
            name,
            ttl,
            wait,
            renew,
            max_hold,
            owner,
            priority,
            note,
            shared,
            permits,
            None,
            deadlock_priority,
        )

    # What is wrong with the options is said where they stand.
    ask(False, None)
    return ask
