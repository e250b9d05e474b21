"""How a lost lease is reported: by cancelling an `async with` body, by raising at the end of a
block, and through `lease.lost`. See test_loss_callbacks.py for `on_lost`.

The tests cause a loss without a server, with `renew=False` or `max_hold`.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import threading
import time
from collections.abc import AsyncGenerator

import leasehold
import pytest
from conftest import TIMEOUT, Child, Runner
from leasehold import LockLost, LostReason, ReleaseStatus, lost_event
from leasehold._native import CompletionQueue
from leasehold.testing import TestStore


def test_lost_wait_times_out_with_frozen_python_clock(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    with client.lock("a") as lease:
        assert not lease.lost.wait(0.05)


def test_loss_cancels_async_body(client: leasehold.Client, run: Runner) -> None:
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
        assert task.cancelling() == 0, "the task must be uncancelled"
        await asyncio.sleep(0)

    run(main())


def test_max_hold_cancels_async_body(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=30, max_hold=0.1):
                await asyncio.sleep(60)
        assert caught.value.reason is LostReason.MAX_HOLD

    run(main())


def test_loss_is_raised_if_body_swallows_cancellation(
    client: leasehold.Client, run: Runner
) -> None:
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


def test_loss_does_not_mask_body_error(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(KeyError, match="custom"):
            async with client.lock("a", ttl=0.1, renew=False):
                try:
                    await asyncio.sleep(60)
                except asyncio.CancelledError:
                    raise KeyError("custom") from None
        task = asyncio.current_task()
        assert task is not None and task.cancelling() == 0
        with pytest.raises(KeyError, match="custom"):
            async with client.lock("b", ttl=0.05, renew=False) as lease:
                while lease.is_held():
                    pass
                raise KeyError("custom")

    run(main())


def test_external_cancellation_takes_precedence(client: leasehold.Client, run: Runner) -> None:
    """If the caller also cancels the task, CancelledError is not converted to LockLost."""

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


def test_nesting_with_timeouts_and_task_groups(client: leasehold.Client, run: Runner) -> None:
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


def test_nested_locks_report_their_own_loss(client: leasehold.Client, run: Runner) -> None:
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


def test_loss_is_raised_at_end_of_with(client: leasehold.Client) -> None:
    with pytest.raises(LockLost) as caught:
        with client.lock("a", ttl=0.05, renew=False) as lease:
            assert lease.lost.wait(60)
    assert caught.value.reason is LostReason.EXPIRED
    with pytest.raises(KeyError, match="custom"):
        with client.lock("b", ttl=0.05, renew=False) as lease:
            assert lease.lost.wait(60)
            raise KeyError("custom")


def test_lost_wait_returns_true_on_loss(client: leasehold.Client) -> None:
    lease = client.lock("a", max_hold=1.0).acquire()
    assert not lease.lost.wait(0)
    assert not lease.lost.is_set()
    assert lease.lost.wait(60)
    assert lease.lost.wait()
    assert lease.lost.is_set()
    assert lease.lost_reason is LostReason.MAX_HOLD
    assert lease.release() is ReleaseStatus.LOST


def test_lost_wait_returns_false_on_release(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    results: list[bool] = []
    waiter = threading.Thread(target=lambda: results.append(lease.lost.wait()))
    waiter.start()
    lease.release()
    waiter.join(60)
    assert results == [False]
    assert not lease.lost.wait(), "a later wait must also return False"


def test_lost_wait_can_be_retried_after_setup_failure(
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
    assert lease.lost.wait(TIMEOUT)
    assert len(calls) == 2, "the second wait must create a new queue"


def test_touch_restarts_max_hold() -> None:
    with TestStore() as store, store.client().lock("a", ttl=600, max_hold=300) as lease:
        store.advance(200)
        assert lease.remaining <= 100
        lease.touch()
        assert lease.remaining > 200


def test_releasing_lost_lease_does_not_affect_next_holder(client: leasehold.Client) -> None:
    old = client.lock("a", ttl=0.05, renew=False).acquire()
    new = client.lock("a", wait=30).acquire()
    assert new.fencing_token > old.fencing_token
    assert old.release() is ReleaseStatus.LOST
    assert new.is_held()
    assert client.is_locked("a")
    new.release()


def test_paused_process_sees_loss_immediately(url: str) -> None:
    """After a SIGSTOP longer than the ttl, the first check reports the loss, even before the
    watchdog has run."""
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
        _, token = child.read_line().split()
        child.process.send_signal(signal.SIGSTOP)
        try:
            # Granted only after the store has expired the paused holder's lease.
            with client.lock("a", wait=30) as lease:
                assert lease.fencing_token > int(token)
                child.send_line("check")
                child.process.send_signal(signal.SIGCONT)
                assert child.read_line() == "False 0.0"
                assert lease.is_held()
                code, _, err = child.finish()
                assert lease.is_held(), "the late release must not affect the next holder"
        finally:
            child.process.send_signal(signal.SIGCONT)
    assert (code, err) == (0, "")


def test_loss_inside_async_generator_raises_lock_lost(
    client: leasehold.Client, run: Runner
) -> None:
    """If the same task closes the generator, the cancellation is converted to LockLost."""

    async def rows() -> AsyncGenerator[int]:
        async with client.lock("rows", ttl=0.3, renew=False):
            yield 1

    async def main() -> None:
        async with contextlib.aclosing(rows()) as found:
            async for _ in found:
                await asyncio.sleep(TIMEOUT)

    with pytest.raises(LockLost):
        run(main())


def test_unbounded_lost_wait_in_loop_is_rejected(client: leasehold.Client) -> None:
    async def main() -> None:
        async with client.lock("a") as lease:
            with pytest.raises(RuntimeError, match="on_lost"):
                lease.lost.wait()

    asyncio.run(main())
