"""The hook through which ``leasehold.opentelemetry`` traces acquisitions."""

from __future__ import annotations

from collections.abc import Callable

from leasehold import _scope
from leasehold._native import Handle, Operation
from leasehold._protocol import Acquisition

#: Returns the handle of the caller's current span, if there is one.
current_parent: Callable[[], Handle | None] | None = None


def acquire(handle: Handle, message: Acquisition) -> Operation:
    """Starts an acquisition, as a child of the caller's current span."""
    hook = current_parent
    if hook is not None and (parent := hook()) is not None:
        handle = handle.join(parent)
    return _scope.acquire(handle, message)
