"""Process exit and fork.

A normal interpreter releases its leases at the end of finalization (``src/exit.rs``), when no
Python code can run any more. A forked child of ``multiprocessing`` ends with ``os._exit`` instead,
so it needs a finalizer of that module, which must wait for the child's non-daemon threads.

A forked child keeps nothing: an event loop's file descriptor is shared with the parent (reading it
would take the parent's wake-up), and the thread that runs callbacks does not exist there.
"""

from __future__ import annotations

import atexit
import os
import sys
import threading
import time
from collections.abc import Callable

from leasehold import _native

_before_end: list[Callable[[], None]] = []
_in_child: list[Callable[[], None]] = []
#: Whether an attempt has to call ``prepare`` first.
unprepared = True
#: Whether this child of ``multiprocessing`` has begun to release its leases.
child_is_exiting = False


def prepare() -> None:
    """Registers the exit hook if this process is a child of ``multiprocessing``."""
    global unprepared
    parallel = sys.modules.get("multiprocessing.process")
    if parallel is not None and getattr(parallel.current_process(), "_inheriting", False):
        from multiprocessing.util import register_after_fork

        # A child that is still importing modules discards its finalizers when its work begins.
        register_after_fork(prepare, lambda _: prepare())
        return
    if unprepared and parallel is not None and parallel.parent_process() is not None:
        from multiprocessing.util import Finalize

        # Called once the worker's own children have ended.
        Finalize(None, _at_exit_of_child, exitpriority=-1)
    unprepared = False


def in_daemon_thread() -> bool:
    """Whether the process can exit while the calling thread is still working."""
    main = threading.get_ident() == threading.main_thread().ident
    return not main and threading.current_thread().daemon


def before_end(hook: Callable[[], None]) -> None:
    """Runs ``hook`` at the exit of each prepared process, while its locks are still held."""
    _before_end.append(hook)


def after_fork_in_child(forget: Callable[[], None]) -> None:
    """Has ``forget`` run in each forked child."""
    _in_child.append(forget)


def _run_exit_hooks() -> None:
    for hook in _before_end:
        hook()


def _end() -> None:
    global child_is_exiting
    try:
        _run_exit_hooks()
    finally:
        child_is_exiting = True
        _native.release_all()


def _at_exit_of_child() -> None:
    if not threading.main_thread().is_alive():
        # Since Python 3.13 the others have ended before, and nobody would wait for a new one.
        return _end()
    # Not waited for here: what a thread waits for may be a hook that comes after this one. The
    # process waits for the new thread, as it does for all that are no daemons.
    try:
        threading.Thread(target=_after_threads, name="leasehold-exit", daemon=False).start()
    except RuntimeError:
        # So late that none can be started: the others have ended.
        _end()


def _after_threads() -> None:
    main, own = threading.main_thread(), threading.current_thread()
    # It counts as ended when it begins to wait for the others.
    main.join()
    while others := [
        thread
        for thread in threading.enumerate()
        if not thread.daemon and thread is not main and thread is not own
    ]:
        try:
            others[0].join()
        except RuntimeError:
            # It is about to start.
            time.sleep(0.001)
    _end()


def _after_fork() -> None:
    global child_is_exiting, unprepared
    child_is_exiting, unprepared = False, True
    for forget in _in_child:
        forget()


atexit.register(_run_exit_hooks)
os.register_at_fork(after_in_child=_after_fork)
