"""Forwards the core's log events to the logger ``leasehold``."""

from __future__ import annotations

import contextlib
import logging
import os
import threading

from leasehold import _greenlets, _lifecycle, _protocol
from leasehold._event_pump import EventPump
from leasehold._native import Subscription
from leasehold._operation import ROOT, call_local, result, subscribe
from leasehold.errors import Forked
from leasehold.records import LogEvent, LogLevel

# It has no `NullHandler`, so that `logging` prints warnings even if it was never configured.
logger = logging.getLogger("leasehold")

_LEVELS = {
    LogLevel.DEBUG: logging.DEBUG,
    LogLevel.INFO: logging.INFO,
    LogLevel.WARN: logging.WARNING,
    LogLevel.ERROR: logging.ERROR,
}
_TOPIC = _protocol.logs()

#: The process in which a greenlet forwards the events.
_greenlet_pid: int | None = None


def _emit(event: LogEvent) -> None:
    logger.log(_LEVELS[event.level], event.message)


def _flush() -> None:
    call_local(ROOT, _protocol.flush_logs())
    _pump.flush()


_pump = EventPump(ROOT, _TOPIC, _emit)
_lifecycle.exit_hooks.append(_flush)


def start() -> None:
    """Starts forwarding, unless this process has already."""
    global _greenlet_pid
    if not _greenlets.is_eventlet():
        # No thread can be started during interpreter shutdown.
        with contextlib.suppress(RuntimeError):
            _pump.start()
    elif _greenlet_pid != os.getpid():
        # eventlet's locks, which `logging` then uses, do not work across native threads.
        _greenlet_pid = os.getpid()
        threading.Thread(target=_forward, args=(subscribe(ROOT, _TOPIC),), daemon=True).start()


def _forward(subscription: Subscription) -> None:
    with contextlib.suppress(Forked):
        while True:
            result(subscription.ready(), None)
            if (event := subscription.try_next()) is not None:
                _emit(_TOPIC.decode(event))
