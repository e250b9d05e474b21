"""`on_lost` callbacks: where they run, and what happens if they fail."""

from __future__ import annotations

import asyncio
import contextvars
import queue
import threading
from collections.abc import Callable
from typing import Any

import leasehold
import pytest
from conftest import TIMEOUT, Runner, eventually
from leasehold import LostReason, ReleaseStatus


def test_callback_runs_after_loop_is_closed(client: leasehold.Client, run: Runner) -> None:
    reasons: queue.Queue[LostReason] = queue.Queue()
    leases: list[leasehold.Lease] = []

    async def acquire() -> None:
        lease = await client.lock("a", max_hold=1.0).acquire_async()
        lease.on_lost(reasons.put)
        # This subscription must not keep the loop's dispatcher alive.
        lease.on_release_requested(lambda _: None)
        leases.append(lease)

    run(acquire())
    assert reasons.get(timeout=TIMEOUT) is LostReason.MAX_HOLD


def test_callback_runs_on_callback_thread(client: leasehold.Client) -> None:
    reasons: list[tuple[LostReason, str, str]] = []
    done = threading.Event()
    context: contextvars.ContextVar[str] = contextvars.ContextVar("context", default="none")
    context.set("custom")

    def callback(reason: LostReason) -> None:
        reasons.append((reason, threading.current_thread().name, context.get()))
        done.set()

    lease = client.lock("a", max_hold=0.1).acquire()
    lease.on_lost(callback)
    assert done.wait(60)
    assert reasons == [(LostReason.MAX_HOLD, "leasehold-callbacks", "custom")]
    done.clear()
    lease.on_lost(callback)
    assert done.wait(60), "a callback registered after the loss must also run"
    assert len(reasons) == 2


def test_callback_runs_on_registering_loop(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        loop_thread = threading.current_thread()
        reasons: list[LostReason] = []
        done = asyncio.Event()

        def callback(reason: LostReason) -> None:
            assert threading.current_thread() is loop_thread
            asyncio.get_running_loop()
            reasons.append(reason)
            done.set()

        lease = await client.lock("a", max_hold=0.1).acquire_async()
        lease.on_lost(callback)
        assert reasons == []
        async with asyncio.timeout(60):
            await done.wait()
        assert reasons == [LostReason.MAX_HOLD]

    run(main())


def test_callback_runs_for_loss_detected_by_release(client: leasehold.Client) -> None:
    reasons: list[LostReason] = []
    done = threading.Event()

    def callback(reason: LostReason) -> None:
        reasons.append(reason)
        done.set()

    for number in range(20):
        done.clear()
        lease = client.lock(f"a{number}", ttl=0.05, renew=False).acquire()
        lease.on_lost(callback)
        # Spin while holding the GIL, as after a pause, so that the notification cannot run first.
        while lease.is_held():
            pass
        assert lease.release() is ReleaseStatus.LOST
        del lease
        assert done.wait(TIMEOUT), "the callback did not run"
    assert reasons == [LostReason.EXPIRED] * 20


def test_callback_can_wait_for_another_callback(client: leasehold.Client) -> None:
    first, second = threading.Event(), threading.Event()

    def wait(_: LostReason) -> None:
        if second.wait(TIMEOUT):
            first.set()

    one = client.lock("a", max_hold=0.1).acquire()
    one.on_lost(wait)
    other = client.lock("b", max_hold=0.3).acquire()
    other.on_lost(lambda _: second.set())
    assert first.wait(2 * TIMEOUT), "the first callback blocked the second"


def test_any_number_of_callbacks_may_block(client: leasehold.Client) -> None:
    leases = [client.lock(f"a{number}", max_hold=0.1).acquire() for number in range(150)]
    all_running = threading.Barrier(len(leases) + 1)
    for lease in leases:
        lease.on_lost(lambda _: all_running.wait())
    all_running.wait(TIMEOUT)


def test_async_callback_runs_as_task(client: leasehold.Client, run: Runner) -> None:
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


def test_async_callback_without_loop_is_rejected(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures: queue.Queue[threading.ExceptHookArgs] = queue.Queue()
    monkeypatch.setattr(threading, "excepthook", failures.put)

    async def callback(_: LostReason) -> None:
        raise AssertionError("the callback must not run without a loop")

    lease = client.lock("a", max_hold=0.1).acquire()
    # The lambda hides the coroutine until it is called.
    lease.on_lost(lambda reason: callback(reason))
    failure = failures.get(timeout=TIMEOUT)
    assert failure.exc_type is TypeError
    assert "event loop" in str(failure.exc_value)


def test_release_does_not_run_callback(client: leasehold.Client) -> None:
    reasons: list[LostReason] = []
    lease = client.lock("a", max_hold=1.0).acquire()
    lease.on_lost(reasons.append)
    lease.release()
    # Notifications are delivered in order, so one for "a" would arrive before this loss.
    other = client.lock("b", max_hold=1.5).acquire()
    assert other.lost.wait(60)
    assert reasons == []


def test_callback_error_is_reported(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    failed: list[BaseException | None] = []
    monkeypatch.setattr(threading, "excepthook", lambda args: failed.append(args.exc_value))
    lease = client.lock("a", max_hold=0.1).acquire()

    def callback(reason: LostReason) -> None:
        raise KeyError(reason)

    lease.on_lost(callback)
    eventually(lambda: [type(error) for error in failed] == [KeyError], "the error report")

    async def main() -> None:
        unhandled: list[dict[str, Any]] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, info: unhandled.append(info))
        lease = await client.lock("c", max_hold=0.1).acquire_async()
        lease.on_lost(callback)
        async with asyncio.timeout(60):
            while not unhandled:
                await asyncio.sleep(0.005)
        assert isinstance(unhandled[0]["exception"], KeyError)

    asyncio.run(main())


async def lose_two(client: leasehold.Client, callback: Callable[[LostReason], object]) -> None:
    """Loses two leases whose notifications arrive in the same loop iteration."""
    leases = [await client.lock(name, max_hold=0.1).acquire_async() for name in "ab"]
    for lease in leases:
        lease.on_lost(callback)
    # Poll without yielding to the loop.
    eventually(lambda: not any(lease.is_held() for lease in leases), "the losses")
    await asyncio.sleep(TIMEOUT)


def test_cancelled_error_in_callback_does_not_stop_delivery(
    client: leasehold.Client, run: Runner
) -> None:
    """CancelledError is not a subclass of Exception."""
    reasons: list[LostReason] = []
    unhandled: list[BaseException] = []

    def callback(reason: LostReason) -> None:
        reasons.append(reason)
        raise asyncio.CancelledError

    async def main() -> None:
        asyncio.get_running_loop().set_exception_handler(
            lambda _, info: unhandled.append(info["exception"])
        )
        task = asyncio.create_task(lose_two(client, callback))
        async with asyncio.timeout(TIMEOUT / 2):
            while len(unhandled) < 2:
                await asyncio.sleep(0.005)
        task.cancel()
        await asyncio.wait([task])

    run(main())
    assert reasons == [LostReason.MAX_HOLD] * 2
    assert [type(error) for error in unhandled] == [asyncio.CancelledError] * 2


def test_interrupt_in_callback_loses_no_notification(client: leasehold.Client) -> None:
    """The application may run its loop again to clean up."""
    reasons: list[LostReason] = []

    def callback(reason: LostReason) -> None:
        reasons.append(reason)
        raise KeyboardInterrupt

    loop = asyncio.new_event_loop()
    task = loop.create_task(lose_two(client, callback))
    for count in (1, 2):
        with pytest.raises(KeyboardInterrupt):
            loop.run_until_complete(task)
        assert len(reasons) == count
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        loop.run_until_complete(task)
    loop.close()
