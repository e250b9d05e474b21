"""Process exit is prompt and silent, and releases leases, even with operations in flight.

The ttls are one hour, so a lock that is free afterwards was released.
"""

from __future__ import annotations

import signal

import leasehold
import pytest
from conftest import Child, eventually, run_script, wait_until_free

PRELUDE = """
    import asyncio, sys, threading, time, leasehold
    client = leasehold.connect(sys.argv[1])
    lock = client.lock("a", ttl=3600)
"""

# Name, program, exit code.
EXIT_CASES = [
    ("a lease in a global", "lease = lock.acquire()", 0),
    ("sys.exit in the body", "with lock: sys.exit(3)", 3),
    ("an entered scope", "lock.__enter__()", 0),
    (
        "a daemon thread waits",
        """
    lease = lock.acquire()
    threading.Thread(target=client.lock("a", wait=3600).acquire, daemon=True).start()
    while client.inspect("a").waiter_count == 0: time.sleep(0.005)
    """,
        0,
    ),
    (
        "many daemon threads wait and hold",
        """
    leases = [client.lock(f"a{n}", ttl=3600).acquire() for n in range(50)]
    lease = lock.acquire()
    for n in range(20):
        threading.Thread(target=client.lock("a", wait=3600).acquire, daemon=True).start()
    while client.inspect("a").waiter_count < 20: time.sleep(0.005)
    """,
        0,
    ),
    (
        "sys.exit in an async body",
        """
    async def main():
        async with lock:
            sys.exit(4)
    asyncio.run(main())
    """,
        4,
    ),
    (
        "tasks wait when the loop stops",
        """
    async def main():
        global lease
        lease = await lock.acquire_async()
        tasks = [asyncio.create_task(client.lock("a").acquire_async()) for _ in range(10)]
        while client.inspect("a").waiter_count < 10: await asyncio.sleep(0.005)
    asyncio.run(main())
    """,
        0,
    ),
    (
        "a loop that is never closed",
        """
    import warnings
    warnings.simplefilter("ignore", ResourceWarning)
    loop = asyncio.new_event_loop()
    lease = loop.run_until_complete(lock.acquire_async())
    waiting = loop.create_task(client.lock("a").acquire_async())
    waiting._log_destroy_pending = False
    while client.inspect("a").waiter_count == 0: loop.run_until_complete(asyncio.sleep(0.005))
    """,
        0,
    ),
    (
        "callbacks are registered",
        """
    lease = lock.acquire()
    lease.on_lost(lambda reason: None)
    """,
        0,
    ),
    (
        "the user's own exit hook releases",
        """
    import atexit
    lease = lock.acquire()
    atexit.register(lambda: print(lease.is_held(), lease.release()))
    """,
        0,
    ),
]


@pytest.mark.parametrize(
    ("program", "code"), [e[1:] for e in EXIT_CASES], ids=[e[0] for e in EXIT_CASES]
)
def test_exit_releases_locks(url: str, program: str, code: int) -> None:
    exit_code, out, err = run_script(PRELUDE + "    " + program, url)
    assert (exit_code, err) == (code, "")
    assert out == ("True released\n" if "atexit" in program else "")
    client = leasehold.connect(url)
    wait_until_free(client, "a")
    assert client.list() == []


def test_lease_held_by_daemon_thread_is_left_to_expire(url: str) -> None:
    program = """
    inside = threading.Event()
    def work():
        with lock:
            inside.set()
            time.sleep(3600)
    threading.Thread(target=work, daemon=True).start()
    inside.wait()
    """
    assert run_script(PRELUDE + program, url) == (0, "", "")
    assert leasehold.connect(url).is_locked("a")


DAEMON_THREADS = {
    "waits for a lock": """
    lease = lock.acquire()
    threading.Thread(target=client.lock("a").acquire, daemon=True).start()
    while client.inspect("a").waiter_count == 0: time.sleep(0.005)
    """,
    "runs a job": """
    job = client.scheduled("a", cron="@yearly")(lambda: None).start()
    def is_waiting(thread=job._thread.ident):
        return sys._current_frames()[thread].f_code is leasehold._operation.wait.__code__
    while not is_waiting(): time.sleep(0.005)
    """,
    "keeps acquiring": """
    cycled = threading.Barrier(4)
    def work(name):
        with client.lock(name): cycled.wait()
        while True:
            with client.lock(name): pass
    for name in "abc": threading.Thread(target=work, args=(name,), daemon=True).start()
    cycled.wait()
    """,
    "runs Python code under a native frame": """
    inside = threading.Event()
    class Slow(leasehold._native.ContextManager):
        _entries = []
        def _find_entry(self, sleep=time.sleep):
            inside.set()
            while True: sleep(0.01)
    threading.Thread(target=Slow().__exit__, args=[None] * 3, daemon=True).start()
    inside.wait()
    """,
}


@pytest.mark.parametrize("program", DAEMON_THREADS.values(), ids=list(DAEMON_THREADS))
def test_daemon_thread_that_wakes_during_finalization_does_not_crash(
    url: str, program: str
) -> None:
    """CPython ends such a thread by unwinding its stack: see src/daemon_threads.rs."""
    slow_finalization = """
    import os
    from leasehold._operation import _OTHER_SLICE_MS
    class Finalizer:
        def __del__(self, sys=sys, os=os, sleep=time.sleep, seconds=_OTHER_SLICE_MS / 500):
            sleep(seconds)
            os.write(1, b"%d" % sys.is_finalizing())
    sys.modules["finalizer"] = Finalizer()
    """
    assert run_script(PRELUDE + program + slow_finalization, url) == (0, "1", "")


def test_exit_hook_registered_before_import_keeps_its_locks(url: str) -> None:
    """Such hooks run last. This one also joins a worker that keeps acquiring a lock."""
    program = """
        import atexit, sys, threading
        stop, cycled = threading.Event(), threading.Event()
        def hook():
            for _ in range(2):
                cycled.clear()
                cycled.wait()
            stop.set()
            worker.join()
            print(lease.is_held())
        atexit.register(hook)
        import leasehold
        client = leasehold.connect(sys.argv[1])
        lease = client.lock("a", ttl=3600).acquire()
        def work():
            while not stop.is_set():
                with client.lock("b", ttl=3600):
                    cycled.set()
        worker = threading.Thread(target=work, daemon=True)
        worker.start()
    """
    assert run_script(program, url) == (0, "True\n", "")
    assert leasehold.connect(url).list() == []


def test_uncaught_error_in_body_releases_lock(url: str) -> None:
    code, _, err = run_script(PRELUDE + "    with lock: 1 // 0", url)
    assert code == 1
    assert "ZeroDivisionError" in err
    wait_until_free(leasehold.connect(url), "a")


def test_lock_of_killed_process_expires(url: str) -> None:
    program = """
        import sys, time, leasehold
        lease = leasehold.connect(sys.argv[1]).lock("a", ttl=1).acquire()
        print("held")
        time.sleep(3600)
    """
    client = leasehold.connect(url)
    with Child(program, url) as child:
        assert child.read_line() == "held"
        child.process.send_signal(signal.SIGKILL)
        child.process.wait(60)
        with client.lock("a", wait=60) as lease:
            assert lease.is_held()


def test_repeated_exits_with_pending_acquires(url: str) -> None:
    """Repeated, because interpreter shutdown races are intermittent."""
    program = """
        import asyncio, sys, threading, leasehold
        client = leasehold.connect(sys.argv[1])
        client.lock("a", wait=0.01)
        async def main():
            tasks = [asyncio.create_task(client.lock("a").acquire_async()) for _ in range(5)]
            await asyncio.sleep(0)
        threading.Thread(target=client.lock("a").acquire, daemon=True).start()
        asyncio.run(main())
    """
    client = leasehold.connect(url)
    with client.lock("a", ttl=3600):
        for _ in range(10):
            code, out, err = run_script(program, url)
            assert (code, out, err) == (0, "", "")
        eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
