"""Waiting under gevent and eventlet."""

from __future__ import annotations

import pytest
from conftest import run_script

pytestmark = pytest.mark.parametrize("library", ["gevent", "eventlet"])

PRELUDE = """
        import sys, warnings
        if sys.argv[1] == "gevent":
            import gevent, gevent.monkey
            gevent.monkey.patch_all()
            spawn, join, sleep = gevent.spawn, gevent.Greenlet.get, gevent.sleep
            native = gevent.get_hub().threadpool.apply
        else:
            warnings.simplefilter("ignore")
            import eventlet, eventlet.tpool
            eventlet.monkey_patch()
            spawn, join, sleep = eventlet.spawn, lambda it: it.wait(), eventlet.sleep
            native = eventlet.tpool.execute
        import leasehold
        client = leasehold.connect(sys.argv[2])
"""


def test_greenlets_exclude_each_other(library: str, url: str) -> None:
    program = """
        lock, inside = client.lock("a", wait=30), []
        def work():
            with lock as lease:
                inside.append(lease)
                sleep(0.005)
                assert inside == [lease] and lease.is_held()
                return inside.pop().fencing_token
        print(len({join(it) for it in [spawn(work) for _ in range(20)]}))
    """
    assert run_script(PRELUDE + program, library, url) == (0, "20\n", "")


def test_killed_greenlet_leaves_queue(library: str, url: str) -> None:
    program = """
        with client.lock("a"):
            waiter = spawn(client.lock("a", ttl=3600).acquire)
            while client.inspect("a").waiter_count == 0:
                sleep(0.005)
            waiter.kill()
        with client.lock("a", wait=30):
            print("free")
    """
    assert run_script(PRELUDE + program, library, url) == (0, "free\n", "")


def test_loop_of_immediate_results_yields(library: str) -> None:
    program = """
        spawn(client.lock("a").acquire().release)
        while not (lease := client.lock("a").acquire(blocking=False)):
            pass
        print(lease.release())
    """
    assert run_script(PRELUDE + program, library, "memory://") == (0, "released\n", "")


def test_loss_wakes_waiters_and_is_logged(library: str) -> None:
    program = """
        import logging
        records, handler = [], logging.Handler()
        handler.emit = records.append
        logging.getLogger("leasehold").addHandler(handler)
        lease = client.lock("a", max_hold=0.2).acquire()
        print([join(it) for it in [spawn(lease.lost.wait, 30) for _ in range(2)]])
        while not records:
            sleep(0.01)
    """
    assert run_script(PRELUDE + program, library, "memory://") == (0, "[True, True]\n", "")


def test_callback_registered_on_idle_native_thread_runs(library: str) -> None:
    program = """
        reasons, leases = [], []
        def work():
            with client.lock("a"):
                pass
            lease = client.lock("a", ttl=0.1, renew=False).acquire()
            lease.on_lost(reasons.append)
            leases.append(lease)
        native(work)
        while not reasons:
            sleep(0.01)
        print(*reasons)
    """
    assert run_script(PRELUDE + program, library, "memory://") == (0, "expired\n", "")
