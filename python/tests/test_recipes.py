"""The Python API of latches and barriers. core/tests/behaviour/recipes tests the behaviour."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import leasehold
import pytest
from conftest import TIMEOUT, Child, eventually, first_holder, wait_until_free


@pytest.fixture(name="client")
def _client(each_client: leasehold.Client) -> leasehold.Client:
    return each_client


def test_latch_opens_once(client: leasehold.Client) -> None:
    latch = client.count_down_latch("l", 3)
    opened = threading.Event()

    def wait() -> None:
        client.count_down_latch("l", 3).wait(TIMEOUT)
        opened.set()

    thread = threading.Thread(target=wait)
    thread.start()
    assert latch.count() == 3
    assert latch.count_down() == 2
    with pytest.raises(TimeoutError):
        latch.wait(0.05)
    assert not latch.is_open()
    assert not opened.is_set()
    assert latch.count_down(2) == 0
    assert opened.wait(TIMEOUT)
    thread.join()
    latch.wait(0)
    assert latch.is_open()
    assert latch.count_down() == 0
    assert repr(latch) == "<CountDownLatch 'l' of 3>"


def test_latch_async_api(client: leasehold.Client) -> None:
    async def main() -> None:
        latch = client.count_down_latch("l", 2, retention=60)
        waiting = asyncio.create_task(latch.wait_async())
        cancelled = asyncio.create_task(latch.wait_async())
        await asyncio.sleep(0.01)
        cancelled.cancel()
        with pytest.raises(asyncio.CancelledError):
            await cancelled
        with pytest.raises(leasehold.LockTimeout):
            await latch.wait_async(0.05)
        assert await latch.count_down_async() == 1
        assert await latch.count_async() == 1
        assert not waiting.done()
        assert await latch.count_down_async() == 0
        await asyncio.wait_for(waiting, TIMEOUT)
        assert await latch.is_open_async()
        with pytest.raises(RuntimeError, match="wait_async"):
            latch.wait()

    asyncio.run(main())


def test_invalid_latch_arguments_are_rejected(client: leasehold.Client) -> None:
    client.count_down_latch("l", 2).count_down()
    for call in (
        client.count_down_latch("l", 3).count_down,
        client.count_down_latch("l", 3).wait,
        lambda: client.count_down_latch("l", 2).count_down(0),
        client.count_down_latch("m", 0).count,
        client.count_down_latch("", 1).count,
        client.count_down_latch("l", 2, retention=1).count,
        lambda: client.count_down_latch("l", 2, retention=-1),
        lambda: client.count_down_latch("l", 2).wait(-1),
        lambda: client.count_down_latch("l", -1),
    ):
        with pytest.raises(leasehold.InvalidInput):
            call()
    with pytest.raises(TypeError):
        client.count_down_latch("l", "2")  # type: ignore[arg-type]
    assert client.count_down_latch("l", 2).count() == 1


def test_barrier_synchronizes_entry_and_exit(client: leasehold.Client) -> None:
    """Counts arrivals and departures over several rounds."""
    parties, rounds = 4, 5
    barrier = client.double_barrier("b", parties, ttl=60, wait=TIMEOUT)
    assert barrier.parties == parties
    lock = threading.Lock()
    arrived, left = 0, 0
    violations: list[str] = []

    def member() -> None:
        nonlocal arrived, left
        for number in range(1, rounds + 1):
            with lock:
                arrived += 1
            with barrier as guard:
                if arrived < number * parties or not guard.is_held():
                    violations.append(f"entered after {arrived} arrivals in round {number}")
                with lock:
                    left += 1
            if left < number * parties:
                violations.append(f"left after {left} departures in round {number}")

    threads = [threading.Thread(target=member) for _ in range(parties)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT)
    assert violations == []
    assert (arrived, left) == (parties * rounds, parties * rounds)
    wait_until_free(client, "b")


def test_member_that_raises_leaves_without_waiting(client: leasehold.Client) -> None:
    async def main() -> None:
        barrier = client.double_barrier("b", 2, ttl=3600)
        other = asyncio.create_task(barrier.enter_async())
        with pytest.raises(KeyError):
            async with barrier:
                raise KeyError("own")
        guard = await other
        # The other member is notified immediately, not when the first member's lease expires.
        await asyncio.wait_for(guard.leave_async(), TIMEOUT)
        assert not guard.is_held()

    asyncio.run(main())
    wait_until_free(client, "b")


def test_member_cancelled_while_leaving_has_left(client: leasehold.Client) -> None:
    async def main() -> None:
        barrier = client.double_barrier("b", 2, ttl=3600)
        leaving = asyncio.Event()

        async def member() -> None:
            async with barrier:
                leaving.set()

        task = asyncio.create_task(member())
        other = await barrier.enter_async()
        await leaving.wait()
        await asyncio.sleep(0.02)
        assert not task.done(), "the other member has not left yet"
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        await asyncio.wait_for(other.leave_async(), TIMEOUT)

    asyncio.run(main())
    wait_until_free(client, "b")


def test_explicit_enter_and_leave(client: leasehold.Client) -> None:
    barrier = client.double_barrier("b", 2, wait=0.05)
    with pytest.raises(leasehold.LockTimeout):
        barrier.enter()
    wait_until_free(client, "b")
    long_wait = client.double_barrier("b", 2, ttl=3600, wait=TIMEOUT)
    guards: list[leasehold.BarrierGuard] = []
    thread = threading.Thread(target=lambda: guards.append(long_wait.enter()))
    thread.start()
    first = long_wait.enter()
    thread.join(TIMEOUT)
    assert repr(first) == "<BarrierGuard of 'b', held>"
    with pytest.raises(leasehold.LockTimeout):
        first.leave(0.05)
    # The member has left despite the timeout, and can wait for the others again.
    assert repr(first) == "<BarrierGuard of 'b', released>"
    assert guards[0].release() is leasehold.ReleaseStatus.RELEASED
    first.leave(TIMEOUT)
    wait_until_free(client, "b")


def test_barrier_wait_also_applies_to_leave(client: leasehold.Client) -> None:
    with ThreadPoolExecutor() as pool:
        other = pool.submit(client.double_barrier("b", 2, wait=TIMEOUT).enter)
        first = client.double_barrier("b", 2, wait=2).enter()
        with pytest.raises(leasehold.LockTimeout):
            first.leave()
        other.result(TIMEOUT).leave()
    wait_until_free(client, "b")


def test_lost_barrier_membership_is_reported(client: leasehold.Client) -> None:
    with pytest.raises(leasehold.LockLost), client.double_barrier("b", 1, ttl=0.3) as guard:
        client.force_release("b", reason="a test")
        assert guard.lost.wait(TIMEOUT)
    with pytest.raises(leasehold.InvalidInput):
        client.double_barrier("b", 0).enter()


def holder_pid(client: leasehold.Client, name: str) -> int | None:
    """Returns the pid of the first listed holder."""
    holder = first_holder(client.inspect(name))
    return None if holder is None else holder.client.pid


LEAVE_SCRIPT = """
    import sys, threading, leasehold
    client = leasehold.connect(sys.argv[1])
    barrier = client.double_barrier("b", 2, ttl=3600)
    try:
        with barrier:
            print("in")
    except KeyboardInterrupt:
        print("interrupted")
    sys.stdin.readline()
"""


def test_sigint_while_leaving_barrier(url: str) -> None:
    """The block exits immediately and the member has left, although its guard is still alive."""
    client = leasehold.connect(url)
    with Child(LEAVE_SCRIPT, url) as child:
        guard = client.double_barrier("b", 2, ttl=3600, wait=TIMEOUT).enter()
        assert child.read_line() == "in"
        # The child releases its permit, then waits for this process to leave.
        eventually(
            lambda: holder_pid(client, "b") == os.getpid(), "the child to release its permit"
        )
        child.process.send_signal(signal.SIGINT)
        assert child.read_line() == "interrupted"
        guard.leave(TIMEOUT)
        child.send_line("end")
        assert child.finish() == (0, "", "")
    wait_until_free(client, "b")


ENTER_SCRIPT = """
    import sys, leasehold
    client = leasehold.connect(sys.argv[1])
    barrier = client.double_barrier("b", 2, ttl=3600)
    for wait in (barrier.enter, client.count_down_latch("l", 1).wait):
        sys.stdin.readline()
        try:
            print("waiting")
            wait()
        except KeyboardInterrupt:
            print("interrupted")
    sys.stdin.readline()
"""


def test_sigint_while_waiting_for_barrier_or_latch(url: str) -> None:
    client = leasehold.connect(url)
    with Child(ENTER_SCRIPT, url) as child:
        for _ in range(2):
            child.send_line("wait")
            assert child.read_line() == "waiting"
            child.process.send_signal(signal.SIGINT)
            assert child.read_line() == "interrupted"
        wait_until_free(client, "b")
        child.send_line("end")
        assert child.finish() == (0, "", "")


def test_recipes_in_forked_child(url: str) -> None:
    from test_fork import run_fork_script

    run_fork_script(
        """
    latch = client.count_down_latch("l", 2)
    latch.count_down()
    guard = client.double_barrier("b", 1, ttl=60).enter()
    leadership = client.election("e").campaign("parent", ttl=60).acquire()
    observer = client.election("e").observe()
    next(observer)

    def child():
        for call in (guard.leave, lambda: leadership.proclaim("child"), lambda: next(observer)):
            try:
                call()
            except leasehold.LockError as error:
                assert error.code == "FORKED", error.code
            else:
                raise AssertionError("no error")
        assert not leadership.is_held() and not guard.is_held()
        assert leadership.resign() is leasehold.ReleaseStatus.LOST
        # Objects that hold no lease remain usable in the child.
        assert client.election("e").leader().value == b"parent"
        assert latch.count_down() == 0
        latch.wait(30)

    in_child(child)
    assert leadership.is_held() and guard.is_held()
    assert client.election("e").leader().value == b"parent"
    latch.wait(30)
    guard.leave(30)
    leadership.resign()
    print("done")
    """,
        url,
    )
