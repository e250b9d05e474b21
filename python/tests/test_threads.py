"""Threads: waiting releases the GIL, and a thread that exits inside a `with` block releases its
lock."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise

import leasehold
import pytest
from conftest import run_script, wait_for_waiters, wait_until_free
from leasehold import _scope


def test_waiting_releases_gil(client: leasehold.Client) -> None:
    """Another thread releases the lock, which it could not do if the waiter held the GIL."""
    lease = client.lock("a").acquire()

    def release() -> None:
        wait_for_waiters(client, "a")
        lease.release()

    thread = threading.Thread(target=release)
    thread.start()
    with client.lock("a", wait=30):
        pass
    thread.join(60)


def test_many_threads_wait_concurrently(client: leasehold.Client) -> None:
    count = 40
    lease = client.lock("a").acquire()
    tokens: list[int] = []

    def wait() -> None:
        with client.lock("a", wait=60) as granted:
            tokens.append(granted.fencing_token)

    threads = [threading.Thread(target=wait) for _ in range(count)]
    for thread in threads:
        thread.start()
    wait_for_waiters(client, "a", count)
    lease.release()
    for thread in threads:
        thread.join(60)
    assert len(tokens) == count
    assert tokens == sorted(tokens)


def test_unfair_lock_is_handed_off_locally(client: leasehold.Client) -> None:
    """Every grant has a higher fencing token, although most need no request to the store."""
    threads, rounds = 8, 40
    inside: list[int] = []
    tokens: list[int] = []

    def work() -> None:
        for _ in range(rounds):
            with client.lock("hot", fair=False, wait=60) as lease:
                inside.append(lease.fencing_token)
                time.sleep(0.001)  # Releases the GIL, so that the other threads contend.
                assert inside == [lease.fencing_token], "two threads hold the lock"
                tokens.append(lease.fencing_token)
                inside.pop()

    workers = [threading.Thread(target=work) for _ in range(threads)]
    for thread in workers:
        thread.start()
    for thread in workers:
        thread.join(120)
    assert len(tokens) == threads * rounds
    assert all(before < after for before, after in pairwise(tokens))
    local_handoffs = sum(before + 1 == after for before, after in pairwise(tokens))
    assert local_handoffs > 0, "expected at least one local hand-off"
    wait_until_free(client, "hot")


def test_callback_dispatcher_creation_is_reentrant() -> None:
    """A finalizer or signal handler may register a callback while the dispatcher is created."""
    program = """
        import threading, leasehold
        from leasehold import _callbacks

        class ReentrantDispatcher(_callbacks.ThreadDispatcher):
            def __init__(self):
                _callbacks.ThreadDispatcher = _callbacks.ThreadDispatcher.__base__
                lease.on_lost(lambda _: notified.release())
                super().__init__()

        notified = threading.Semaphore(0)
        lease = leasehold.connect("memory://").lock("a", max_hold=0.1).acquire()
        _callbacks.ThreadDispatcher, _callbacks._thread_dispatcher = ReentrantDispatcher, None
        lease.on_lost(lambda _: notified.release())
        for _ in range(2):
            assert notified.acquire(timeout=30)
    """
    assert run_script(program) == (0, "", "")


def test_thread_that_raises_releases_lock(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    exceptions: list[type[BaseException]] = []
    monkeypatch.setattr(threading, "excepthook", lambda args: exceptions.append(args.exc_type))

    def work() -> None:
        with client.lock("a"):
            raise SystemError("died")

    thread = threading.Thread(target=work)
    thread.start()
    thread.join(60)
    assert exceptions == [SystemError]
    assert not client.is_locked("a")


def test_daemon_thread_that_exits_releases_lock(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    exceptions: list[type[BaseException]] = []
    monkeypatch.setattr(threading, "excepthook", lambda args: exceptions.append(args.exc_type))

    def work() -> None:
        with client.lock("a"):
            sys.exit()

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    thread.join(60)
    assert exceptions == [SystemExit]
    assert not client.is_locked("a")


def dependency(job: leasehold.Lock) -> Generator[leasehold.Lease, None, None]:
    """A web framework dependency, which may be started and finished on different threads."""
    with job as lease:
        yield lease


def test_generator_releases_its_own_lease_on_any_thread(client: leasehold.Client) -> None:
    job = client.semaphore("job", 2)
    first, second = dependency(job), dependency(job)
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as other:
        lease = one.submit(next, first).result(60)
        other.submit(next, second).result(60)
        one.submit(second.close).result(60)
        assert lease.is_held()
        other.submit(first.close).result(60)
    assert not client.is_locked("job")


def test_generators_can_exit_in_entry_order(client: leasehold.Client) -> None:
    job = client.semaphore("job", 2)
    first, second = dependency(job), dependency(job)
    leases = next(first), next(second)
    first.close()
    assert [lease.is_held() for lease in leases] == [False, True]
    second.close()


def test_exit_stack_does_not_release_generators_lease(client: leasehold.Client) -> None:
    job = client.semaphore("job", 2)
    generator = dependency(job)
    with ExitStack() as stack:
        leases = stack.enter_context(job), next(generator)
    assert [lease.is_held() for lease in leases] == [False, True]
    generator.close()


def test_a_new_thread_is_outside_the_block_that_started_it(client: leasehold.Client) -> None:
    """In free-threaded Python, it inherits the context variables."""
    with client.lock("a") as lease:
        with ThreadPoolExecutor() as pool:
            assert pool.submit(lambda: list(_scope.leases_of_blocks())).result() == []
        assert asyncio.run(asyncio.to_thread(lambda: list(_scope.leases_of_blocks()))) == [lease]


def test_only_the_exiting_thread_starts_threads_at_exit() -> None:
    """Free-threaded Python hangs if it finalizes while a daemon thread is starting another."""
    program = """
import atexit, threading
exiting = threading.Event()

def start_another():
    exiting.wait()
    try:
        start_native_thread(int, "refused")
    except RuntimeError:
        print("refused")

@atexit.register
def after_leaseholds_hook():
    exiting.set()
    thread.join()
    start_native_thread(int, "allowed")

from leasehold._greenlets import start_native_thread
thread = threading.Thread(target=start_another, daemon=True)
thread.start()
"""
    assert run_script(program) == (0, "refused\n", "")
