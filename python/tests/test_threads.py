"""Threads: the interpreter's lock is free while one waits, and a thread that ends holding a lock
does not keep it."""

from __future__ import annotations

import sys
import threading
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise
from types import SimpleNamespace

import leasehold
import pytest
from conftest import nothing_left, queued, run


def test_others_run_while_one_waits(client: leasehold.Client) -> None:
    """The waiter is in native code; the lock is released by Python code of another thread, which
    could not run if the waiter kept the interpreter to itself."""
    lease = client.lock("a").acquire()

    def release() -> None:
        queued(client, "a")
        lease.release()

    thread = threading.Thread(target=release)
    thread.start()
    with client.lock("a", wait=30):
        pass
    thread.join(60)


def test_many_threads_wait_at_once(client: leasehold.Client) -> None:
    count = 40
    lease = client.lock("a").acquire()
    fences: list[int] = []

    def wait() -> None:
        with client.lock("a", wait=60) as got:
            fences.append(got.fencing_token)

    threads = [threading.Thread(target=wait) for _ in range(count)]
    for thread in threads:
        thread.start()
    queued(client, "a", count)
    lease.release()
    for thread in threads:
        thread.join(60)
    assert len(fences) == count
    assert fences == sorted(fences)


def test_threads_pass_a_hot_lock_on(client: leasehold.Client) -> None:
    """Each has a fence of its own, larger than the one before; most need no step of the store."""
    threads, turns = 8, 40
    inside: list[int] = []
    fences: list[int] = []

    def work() -> None:
        for _ in range(turns):
            with client.lock("hot", fair=False, wait=60) as lease:
                inside.append(lease.fencing_token)
                assert inside == [lease.fencing_token], "not alone"
                fences.append(lease.fencing_token)
                inside.pop()

    crowd = [threading.Thread(target=work) for _ in range(threads)]
    for thread in crowd:
        thread.start()
    for thread in crowd:
        thread.join(120)
    assert len(fences) == threads * turns
    assert all(before < after for before, after in pairwise(fences))
    passed = sum(before + 1 == after for before, after in pairwise(fences))
    assert passed > 0, "none went from hand to hand"
    nothing_left(client, "hot")


def test_the_thread_for_callbacks_is_asked_for_while_it_is_made() -> None:
    """By a finalizer or a signal's handler, in the thread that makes it."""
    program = """
        import threading, leasehold
        from leasehold import _callbacks

        class Entered(_callbacks.ThreadDispatcher):
            def __init__(self):
                _callbacks.ThreadDispatcher = _callbacks.ThreadDispatcher.__base__
                lease.on_lost(lambda _: told.release())
                super().__init__()

        told = threading.Semaphore(0)
        lease = leasehold.connect("memory://").lock("a", max_hold=0.1).acquire()
        _callbacks.ThreadDispatcher, _callbacks._thread_dispatcher = Entered, None
        lease.on_lost(lambda _: told.release())
        for _ in range(2):
            assert told.acquire(timeout=30)
    """
    assert run(program) == (0, "", "")


def test_a_thread_that_dies_in_the_body(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    died: list[type[BaseException]] = []
    monkeypatch.setattr(threading, "excepthook", lambda args: died.append(args.exc_type))

    def work() -> None:
        with client.lock("a"):
            raise SystemError("died")

    thread = threading.Thread(target=work)
    thread.start()
    thread.join(60)
    assert died == [SystemError]
    assert not client.is_locked("a")


def test_a_daemon_thread_that_exits_by_itself(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    ended: list[type[BaseException]] = []
    monkeypatch.setattr(threading, "excepthook", lambda args: ended.append(args.exc_type))

    def work() -> None:
        with client.lock("a"):
            sys.exit()

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    thread.join(60)
    assert ended == [SystemExit]
    assert not client.is_locked("a")


def dependency(job: leasehold.Lock) -> Generator[leasehold.Lease, None, None]:
    """As web frameworks have them: begun and ended in any of their threads."""
    with job as lease:
        yield lease


def test_a_generator_leaves_its_own_in_any_thread(client: leasehold.Client) -> None:
    job = client.semaphore("job", 2)
    first, second = dependency(job), dependency(job)
    with ThreadPoolExecutor(1) as one, ThreadPoolExecutor(1) as other:
        lease = one.submit(next, first).result(60)
        other.submit(next, second).result(60)
        one.submit(second.close).result(60)
        assert lease.is_held()
        other.submit(first.close).result(60)
    assert not client.is_locked("job")


def test_the_first_generator_in_may_be_the_first_out(client: leasehold.Client) -> None:
    job = client.semaphore("job", 2)
    first, second = dependency(job), dependency(job)
    leases = next(first), next(second)
    first.close()
    assert [lease.is_held() for lease in leases] == [False, True]
    second.close()


def test_an_exit_stack_leaves_what_no_generator_will(client: leasehold.Client) -> None:
    job = client.semaphore("job", 2)
    generator = dependency(job)
    with ExitStack() as stack:
        leases = stack.enter_context(job), next(generator)
    assert [lease.is_held() for lease in leases] == [False, True]
    generator.close()


def test_with_is_refused_in_a_loop_of_trio(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    local = SimpleNamespace(name="trio")
    monkeypatch.setitem(sys.modules, "sniffio", SimpleNamespace(thread_local=local))
    with pytest.raises(RuntimeError, match=r"trio\.to_thread"):
        client.lock("a").acquire_async().send(None)
    with pytest.raises(RuntimeError, match=r"trio\.to_thread"):
        client.lock("a").__aenter__().send(None)
    with pytest.raises(RuntimeError, match=r"trio\.to_thread"), client.lock("a"):
        pass
    local.name = None
    with client.lock("a"):
        pass
