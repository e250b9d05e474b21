"""A lease that is lost says so: to the body of an `async with`, at the end of every scope, to
whoever asks, waits, or left a callback.

Losses are made without a server: a fixed term ends, or a longest tenure.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import queue
import signal
import threading
import time
from collections.abc import AsyncGenerator, Callable, Coroutine
from typing import Any

import leasehold
import pytest
import uvloop
from conftest import PATIENCE, Child, eventually
from leasehold import LockLost, LostReason, ReleaseStatus, lost_event
from leasehold._native import CompletionQueue

Runner = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture(params=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Runner:
    """Runs a coroutine on each kind of loop."""
    return asyncio.run if request.param == "asyncio" else uvloop.run


def test_a_loss_is_told_when_the_loop_is_closed(client: leasehold.Client, run: Runner) -> None:
    told: queue.Queue[LostReason] = queue.Queue()
    leases: list[leasehold.Lease] = []

    async def take() -> None:
        lease = await client.lock("a", max_hold=1.0).acquire_async()
        lease.on_lost(told.put)
        # It must not keep what its loop alone keeps.
        lease.on_release_requested(lambda _: None)
        leases.append(lease)

    run(take())
    assert told.get(timeout=PATIENCE) is LostReason.MAX_HOLD


def test_a_wait_for_a_loss_ends_where_pythons_clock_stands_still(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    with client.lock("a") as lease:
        assert not lease.lost.wait(0.05)


def test_the_async_body_is_cancelled(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        reached = False
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=0.1, renew=False):
                await asyncio.sleep(60)
                reached = True
        assert not reached
        assert caught.value.reason is LostReason.EXPIRED
        assert caught.value.name == "a"
        assert isinstance(caught.value.__cause__, asyncio.CancelledError)
        task = asyncio.current_task()
        assert task is not None
        assert task.cancelling() == 0, "the cancellation was taken back"
        await asyncio.sleep(0)

    run(main())


def test_the_longest_tenure_ends_a_body(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=30, max_hold=0.1):
                await asyncio.sleep(60)
        assert caught.value.reason is LostReason.MAX_HOLD

    run(main())


def test_a_body_that_swallows_the_cancellation(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(LockLost):
            async with client.lock("a", ttl=0.1, renew=False):
                try:
                    await asyncio.sleep(60)
                except asyncio.CancelledError:
                    pass
        task = asyncio.current_task()
        assert task is not None and task.cancelling() == 0

    run(main())


def test_the_bodys_own_error_is_not_masked(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(KeyError, match="mine"):
            async with client.lock("a", ttl=0.1, renew=False):
                try:
                    await asyncio.sleep(60)
                except asyncio.CancelledError:
                    raise KeyError("mine") from None
        task = asyncio.current_task()
        assert task is not None and task.cancelling() == 0
        with pytest.raises(KeyError, match="mine"):
            async with client.lock("b", ttl=0.05, renew=False) as lease:
                while lease.is_held():
                    pass
                raise KeyError("mine")

    run(main())


def test_another_cancellation_wins(client: leasehold.Client, run: Runner) -> None:
    """Both come: the caller's own is not turned into a LockLost."""

    async def body(lost: asyncio.Event) -> None:
        async with client.lock("a", ttl=0.1, renew=False):
            try:
                await asyncio.sleep(60)
            finally:
                lost.set()
                await asyncio.sleep(60)

    async def main() -> None:
        lost = asyncio.Event()
        task = asyncio.create_task(body(lost))
        await lost.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    run(main())


def test_nested_in_timeouts(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(TimeoutError) as caught:
            async with asyncio.timeout(0.05):
                async with client.lock("a", ttl=30):
                    await asyncio.sleep(60)
        assert not isinstance(caught.value, leasehold.LockError)
        with pytest.raises(LockLost):
            async with asyncio.timeout(60):
                async with client.lock("a", ttl=0.05, renew=False):
                    async with asyncio.timeout(60):
                        await asyncio.sleep(60)
        with pytest.raises(LockLost):
            async with client.lock("b", ttl=0.05, renew=False):
                async with asyncio.TaskGroup() as group:
                    group.create_task(asyncio.sleep(60))

    run(main())


def test_nested_locks_lose_their_own(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        async with client.lock("outer") as outer:
            with pytest.raises(LockLost) as caught:
                async with client.lock("inner", ttl=0.05, renew=False):
                    await asyncio.sleep(60)
            assert caught.value.name == "inner"
            assert outer.is_held()
            await asyncio.sleep(0)
        with pytest.raises(LockLost) as caught:
            async with client.lock("outer", ttl=0.05, renew=False):
                async with client.lock("innermost"):
                    await asyncio.sleep(60)
        assert caught.value.name == "outer"
        assert not client.is_locked("innermost")

    run(main())


def test_the_loss_is_raised_at_the_end_of_with(client: leasehold.Client) -> None:
    with pytest.raises(LockLost) as caught:
        with client.lock("a", ttl=0.05, renew=False) as lease:
            assert lease.lost.wait(60)
    assert caught.value.reason is LostReason.EXPIRED
    with pytest.raises(KeyError, match="mine"):
        with client.lock("b", ttl=0.05, renew=False) as lease:
            assert lease.lost.wait(60)
            raise KeyError("mine")


def test_the_loss_ends_the_wait_for_it(client: leasehold.Client) -> None:
    lease = client.lock("a", max_hold=1.0).acquire()
    assert not lease.lost.wait(0)
    assert not lease.lost.is_set()
    assert lease.lost.wait(60)
    assert lease.lost.wait()
    assert lease.lost.is_set()
    assert lease.lost_reason is LostReason.MAX_HOLD
    assert lease.release() is ReleaseStatus.LOST


def test_the_release_ends_the_wait_for_the_loss(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    answers: list[bool] = []
    waiter = threading.Thread(target=lambda: answers.append(lease.lost.wait()))
    waiter.start()
    lease.release()
    waiter.join(60)
    assert answers == [False]
    assert not lease.lost.wait(), "nor does a wait that begins later"


def test_a_wait_that_could_not_begin_may_be_repeated(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[None] = []

    def failing() -> CompletionQueue:
        calls.append(None)
        if len(calls) == 1:
            raise OSError("no descriptor is left")
        return CompletionQueue()

    monkeypatch.setattr(lost_event, "CompletionQueue", failing)
    lease = client.lock("a", max_hold=1.0).acquire()
    with pytest.raises(OSError, match="no descriptor"):
        lease.lost.wait()
    assert lease.lost.wait(PATIENCE)
    assert len(calls) == 2, "the second wait is told of the loss"


def test_touch_starts_the_longest_tenure_anew(client: leasehold.Client) -> None:
    with client.lock("a", ttl=60, max_hold=30) as lease:
        lease.extend(100)
        before = lease.remaining
        assert before <= 30
        while lease.remaining >= before:
            pass
        now = lease.remaining
        lease.touch()
        assert lease.remaining > now


def test_callbacks_run_in_a_thread_of_ours(client: leasehold.Client) -> None:
    told: list[tuple[LostReason, str, str]] = []
    done = threading.Event()
    context: contextvars.ContextVar[str] = contextvars.ContextVar("context", default="none")
    context.set("mine")

    def callback(reason: LostReason) -> None:
        told.append((reason, threading.current_thread().name, context.get()))
        done.set()

    lease = client.lock("a", max_hold=0.1).acquire()
    lease.on_lost(callback)
    assert done.wait(60)
    assert told == [(LostReason.MAX_HOLD, "leasehold-callbacks", "mine")]
    done.clear()
    lease.on_lost(callback)
    assert done.wait(60), "one that comes after the loss is called as well"
    assert len(told) == 2


def test_callbacks_run_in_the_loop(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        here = threading.current_thread()
        told: list[LostReason] = []
        done = asyncio.Event()

        def callback(reason: LostReason) -> None:
            assert threading.current_thread() is here
            asyncio.get_running_loop()
            told.append(reason)
            done.set()

        lease = await client.lock("a", max_hold=0.1).acquire_async()
        lease.on_lost(callback)
        assert told == []
        async with asyncio.timeout(60):
            await done.wait()
        assert told == [LostReason.MAX_HOLD]

    run(main())


def test_a_loss_that_the_release_finds_is_told(client: leasehold.Client) -> None:
    told: list[LostReason] = []
    done = threading.Event()

    def callback(reason: LostReason) -> None:
        told.append(reason)
        done.set()

    for number in range(20):
        done.clear()
        lease = client.lock(f"a{number}", ttl=0.05, renew=False).acquire()
        lease.on_lost(callback)
        # In one turn of the interpreter's lock, as after a pause: the news has to wait for it.
        while lease.is_held():
            pass
        assert lease.release() is ReleaseStatus.LOST
        del lease
        assert done.wait(PATIENCE), "nobody was told"
    assert told == [LostReason.EXPIRED] * 20


def test_a_callback_may_wait_for_another(client: leasehold.Client) -> None:
    first, second = threading.Event(), threading.Event()

    def wait(_: LostReason) -> None:
        if second.wait(PATIENCE):
            first.set()

    one = client.lock("a", max_hold=0.1).acquire()
    one.on_lost(wait)
    other = client.lock("b", max_hold=0.3).acquire()
    other.on_lost(lambda _: second.set())
    assert first.wait(2 * PATIENCE), "the second callback waited for the first"


def test_an_async_callback_becomes_a_task(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        done: asyncio.Queue[LostReason] = asyncio.Queue()

        async def callback(reason: LostReason) -> None:
            await asyncio.sleep(0)
            await done.put(reason)

        lease = await client.lock("a", max_hold=0.1).acquire_async()
        lease.on_lost(callback)
        async with asyncio.timeout(60):
            assert await done.get() is LostReason.MAX_HOLD

    run(main())


def test_an_async_callback_without_a_loop_is_refused(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures: queue.Queue[threading.ExceptHookArgs] = queue.Queue()
    monkeypatch.setattr(threading, "excepthook", failures.put)

    async def callback(_: LostReason) -> None:
        raise AssertionError("it has no loop")

    lease = client.lock("a", max_hold=0.1).acquire()
    lease.on_lost(callback)
    failure = failures.get(timeout=PATIENCE)
    assert failure.exc_type is TypeError
    assert "callback" in str(failure.exc_value)
    assert "event loop" in str(failure.exc_value)


def test_no_callback_for_a_release(client: leasehold.Client) -> None:
    told: list[LostReason] = []
    lease = client.lock("a", max_hold=1.0).acquire()
    lease.on_lost(told.append)
    lease.release()
    # A later loss comes the same way: what was to come before it has come.
    other = client.lock("b", max_hold=1.5).acquire()
    assert other.lost.wait(60)
    assert told == []


def test_a_failing_callback_stops_nothing(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    failed: list[BaseException | None] = []
    monkeypatch.setattr(threading, "excepthook", lambda args: failed.append(args.exc_value))
    lease = client.lock("a", max_hold=0.1).acquire()

    def callback(reason: LostReason) -> None:
        raise KeyError(reason)

    lease.on_lost(callback)
    eventually(lambda: [type(error) for error in failed] == [KeyError], "it is told of")

    async def main() -> None:
        unheard: list[dict[str, Any]] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, info: unheard.append(info))
        lease = await client.lock("c", max_hold=0.1).acquire_async()
        lease.on_lost(callback)
        async with asyncio.timeout(60):
            while not unheard:
                await asyncio.sleep(0.005)
        assert isinstance(unheard[0]["exception"], KeyError)

    asyncio.run(main())


async def lose_two(client: leasehold.Client, callback: Callable[[LostReason], object]) -> None:
    """Loses two leases with this callback, whose news come in one turn of the loop."""
    leases = [await client.lock(name, max_hold=0.1).acquire_async() for name in "ab"]
    for lease in leases:
        lease.on_lost(callback)
    # Polled without a turn of the loop.
    eventually(lambda: not any(lease.is_held() for lease in leases), "the losses")
    await asyncio.sleep(PATIENCE)


def test_a_callback_that_raises_a_cancellation_stops_nothing(
    client: leasehold.Client, run: Runner
) -> None:
    """A CancelledError is no Exception."""
    told: list[LostReason] = []
    unheard: list[BaseException] = []

    def callback(reason: LostReason) -> None:
        told.append(reason)
        raise asyncio.CancelledError

    async def main() -> None:
        asyncio.get_running_loop().set_exception_handler(
            lambda _, info: unheard.append(info["exception"])
        )
        task = asyncio.create_task(lose_two(client, callback))
        async with asyncio.timeout(PATIENCE / 2):
            while len(unheard) < 2:
                await asyncio.sleep(0.005)
        task.cancel()
        await asyncio.wait([task])

    run(main())
    assert told == [LostReason.MAX_HOLD] * 2
    assert [type(error) for error in unheard] == [asyncio.CancelledError] * 2


def test_an_interrupt_in_a_callback_keeps_no_news_back(client: leasehold.Client) -> None:
    """The program may run its loop again, to clean up."""
    told: list[LostReason] = []

    def callback(reason: LostReason) -> None:
        told.append(reason)
        raise KeyboardInterrupt

    loop = asyncio.new_event_loop()
    task = loop.create_task(lose_two(client, callback))
    for count in (1, 2):
        with pytest.raises(KeyboardInterrupt):
            loop.run_until_complete(task)
        assert len(told) == count
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        loop.run_until_complete(task)
    loop.close()


def test_a_lost_lease_releases_nobody_else(client: leasehold.Client) -> None:
    old = client.lock("a", ttl=0.05, renew=False).acquire()
    new = client.lock("a", wait=30).acquire()
    assert new.fencing_token > old.fencing_token
    assert old.release() is ReleaseStatus.LOST
    assert new.is_held()
    assert client.is_locked("a")
    new.release()


def test_a_paused_process_knows_at_once(url: str) -> None:
    """SIGSTOP beyond the ttl; the first look after SIGCONT says that the lease is gone, though no
    thread has had a turn to notice."""
    client = leasehold.connect(url)
    program = """
        import sys, leasehold
        lease = leasehold.connect(sys.argv[1]).lock("a", ttl=0.5).acquire()
        print("held", lease.fencing_token)
        sys.stdin.readline()
        print(lease.is_held(), lease.remaining)
        lease.release()
    """
    with Child(program, url) as child:
        _, fence = child.line().split()
        child.process.send_signal(signal.SIGSTOP)
        try:
            # Granted only when the paused holder's lease is over, in the store's eyes.
            with client.lock("a", wait=30) as lease:
                assert lease.fencing_token > int(fence)
                child.say("look")
                child.process.send_signal(signal.SIGCONT)
                assert child.line() == "False 0.0"
                assert lease.is_held()
                code, _, err = child.finish()
                assert lease.is_held(), "the late release touched nobody else's tenure"
        finally:
            child.process.send_signal(signal.SIGCONT)
    assert (code, err) == (0, "")


def test_a_loss_inside_an_async_generator_is_told(client: leasehold.Client, run: Runner) -> None:
    """Where its own task closes it; the task's cancellation is not left to go on as anybody's."""

    async def rows() -> AsyncGenerator[int]:
        async with client.lock("rows", ttl=0.3, renew=False):
            yield 1

    async def main() -> None:
        async with contextlib.aclosing(rows()) as found:
            async for _ in found:
                await asyncio.sleep(PATIENCE)

    with pytest.raises(LockLost):
        run(main())


def test_a_wait_for_a_loss_never_blocks_a_loop(client: leasehold.Client) -> None:
    async def main() -> None:
        async with client.lock("a") as lease:
            with pytest.raises(RuntimeError, match="on_lost"):
                lease.lost.wait()

    asyncio.run(main())
