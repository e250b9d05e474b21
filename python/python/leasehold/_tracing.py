"""The hook through which ``leasehold.opentelemetry`` traces acquisitions."""

from __future__ import annotations

from collections.abc import Callable

from leasehold import _scope
from leasehold._native import Handle, Operation
from leasehold._protocol import Acquisition

#: Adds the caller's current span to a handle, if there is one.
add_span: Callable[[Handle], Handle] | None = None


def acquire(handle: Handle, message: Acquisition) -> Operation:
    """Starts an acquisition, as a child of the caller's current span."""
    hook = add_span
    return _scope.acquire(handle if hook is None else hook(handle), message)
