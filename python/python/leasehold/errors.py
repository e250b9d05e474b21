"""One exception class per error code.

Each is a ``LockError``. Most also derive from the matching built-in exception, so that
``except TimeoutError`` and ``except ConnectionError`` work.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, ClassVar

from leasehold.records import LostReason


class LockError(Exception):
    """The base class of leasehold's errors."""

    #: The stable code, which is the same in every language.
    code: ClassVar[str] = "LOCK_ERROR"
    #: Whether the same call may succeed later.
    retryable: bool = False
    #: Why the lease was lost, if the error reports a loss.
    reason: LostReason | None = None
    #: The lock's name, if the error is about a lock. A URL that may have credentials is left out.
    name: str | None = None


class InvalidInput(LockError, ValueError):
    """A name, option, URL or ticket is invalid."""

    code = "INVALID_INPUT"


class Unsupported(LockError, NotImplementedError):
    """The store, platform or build does not support the operation."""

    code = "UNSUPPORTED"


class LockTimeout(LockError, TimeoutError):
    """The wait expired while the lock was busy."""

    code = "LOCK_TIMEOUT"
    retryable = True


class QueueFull(LockError):
    """The lock already has ``max_queue`` waiters."""

    code = "QUEUE_FULL"
    retryable = True


class Cancelled(LockError):
    """The attempt was cancelled. This is not asyncio's ``CancelledError``."""

    code = "CANCELLED"
    retryable = True


class Deadlock(LockError):
    """The wait would never end. Release the locks that you hold before you retry."""

    code = "DEADLOCK"
    #: One line for each wait in the cycle, starting with the caller's.
    cycle: tuple[str, ...] = ()


class LockLost(LockError):
    """The lease ended before its release. Stop the work that it protects."""

    code = "LOCK_LOST"


class Forked(LockLost):
    """The lease or the call was inherited through ``fork``, and belongs to the parent."""

    code = "FORKED"


class StoreUnavailable(LockError, ConnectionError):
    """The store did not respond in time."""

    code = "STORE_UNAVAILABLE"
    retryable = True


class StoreFailed(LockError, OSError):
    """The store rejected the request, or is misconfigured or corrupt."""

    code = "STORE_FAILED"


class StateLost(LockError):
    """The store lost the state of a latch, barrier or election, so its outcome is unknown."""

    code = "STATE_LOST"


class LoadFailed(LockError):
    """A cache's loader failed in another call of this client, whose load the caller had joined."""

    code = "LOAD_FAILED"


class ShutDown(LockError, RuntimeError):
    """The client was closed."""

    code = "SHUT_DOWN"


class InternalError(LockError, RuntimeError):
    """A bug in leasehold. Please report it with the message."""

    code = "INTERNAL"


class NativeCause(Exception):
    """One error in the chain of causes that the Rust core reported."""


_ERROR_TYPES: list[type[LockError]] = [*LockError.__subclasses__(), Forked]
BY_CODE = {error_type.code: error_type for error_type in _ERROR_TYPES}


def from_failure(failure: Mapping[str, Any], name: str | None = None) -> LockError:
    """Returns the exception for a native error, with its causes chained."""
    error = BY_CODE.get(failure["code"], InternalError)(failure["message"])
    error.retryable = failure["retryable"]
    if isinstance(error, Deadlock):
        error.cycle = tuple(failure["cycle"])
    if failure["reason"] is not None:
        error.reason = LostReason(failure["reason"])
    effect: BaseException = error
    for message in failure["causes"]:
        effect.__cause__ = NativeCause(message)
        effect = effect.__cause__
    return _with_name(error, name)


def _with_name(error: LockError, name: str | None) -> LockError:
    # Error reporters record attributes, and a URL that was passed as a name may have credentials.
    may_hold_password = name is not None and re.search(r"(?s)://.*[:@=]", name)
    error.name = None if may_hold_password else name
    return error
