"""An attempt that is cancelled at any point leaves neither a held lock nor a queue entry.

The ttls are far longer than the tests take, so a lock that is free at the end was released.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import leasehold
import pytest
from conftest import Runner, eventually, first_holder, wait_until_free
from leasehold._acquirable import _Acquirable
from test_interrupt import LOCK_FACTORIES


async def yield_to_loop(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def scoped(lock: _Acquirable[Any]) -> None:
    async with lock:
        await asyncio.sleep(0)


async def unscoped(lock: _Acquirable[Any]) -> None:
    lease = await lock.acquire_async()
    try:
        await asyncio.sleep(0)
    except BaseException:
        # A coroutine that is being closed cannot await.
        lease.release()
        raise
    await lease.release_async()


Acquirer = Callable[[_Acquirable[Any]], Coroutine[Any, Any, None]]
each_style = pytest.mark.parametrize("acquire", [scoped, unscoped])


# A task that is cancelled before its first step never acquires its campaign.
@pytest.mark.filterwarnings("ignore:the campaign .* was never acquired")
@each_style
@pytest.mark.parametrize("kind", LOCK_FACTORIES)
def test_cancel_after_n_iterations_uncontended(
    client: leasehold.Client, run: Runner, acquire: Acquirer, kind: str
) -> None:
    async def main() -> None:
        for count in range(8):
            task = asyncio.create_task(acquire(LOCK_FACTORIES[kind](client)))
            await yield_to_loop(count)
            task.cancel()
            await asyncio.wait([task])
            del task
            wait_until_free(client, "a")

    run(main())


@each_style
def test_cancel_after_n_iterations_contended(
    client: leasehold.Client, run: Runner, acquire: Acquirer
) -> None:
    async def main() -> None:
        async with client.lock("a"):
            for count in range(6):
                task = asyncio.create_task(acquire(client.lock("a")))
                await yield_to_loop(count)
                task.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await task
            eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
        wait_until_free(client, "a")

    run(main())


@each_style
def test_cancel_between_grant_and_delivery(
    client: leasehold.Client, run: Runner, acquire: Acquirer
) -> None:
    """The task is cancelled after the grant but before the loop runs, so it never sees the
    lease."""

    async def main() -> None:
        held = await client.lock("a").acquire_async()
        task = asyncio.create_task(acquire(client.lock("a")))
        while client.inspect("a").waiter_count == 0:
            await asyncio.sleep(0)
        token = held.fencing_token
        # Release and poll without yielding to the loop, so that the task cannot run.
        held.release()
        eventually(lambda: holder_token(client) not in (None, token), "the waiter's grant")
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        wait_until_free(client, "a")

    def holder_token(client: leasehold.Client) -> int | None:
        holder = first_holder(client.inspect("a"))
        return None if holder is None else holder.fencing_token

    run(main())


@each_style
def test_coroutine_closed_at_every_await(
    client: leasehold.Client, run: Runner, acquire: Acquirer
) -> None:
    """The coroutine is polled n times and then closed, as a framework does when it shuts down."""

    async def drop_after(polls: int) -> bool:
        """Returns whether the coroutine was still pending."""
        coroutine = acquire(client.lock("a"))
        try:
            for _ in range(polls):
                future = coroutine.send(None)
                if future is not None:
                    # Await the future on behalf of the coroutine, as a task would.
                    future._asyncio_future_blocking = False
                    await asyncio.wait([future], timeout=0.2)
        except StopIteration:
            return False
        coroutine.close()
        return True

    async def main() -> None:
        polls = 0
        while await drop_after(polls):
            wait_until_free(client, "a")
            polls += 1
        assert polls > 1, "the body must suspend at least once"
        async with client.lock("a"):
            for polls in range(3):
                assert await drop_after(polls)
                eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
        wait_until_free(client, "a")

    run(main())


def test_asyncio_timeout_cancels_acquire(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        async with client.lock("a"):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.05):
                    await client.lock("a").acquire_async()
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.lock("a").acquire_async(), 0.05)
            eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
        wait_until_free(client, "a")

    run(main())


def test_cancel_during_handoffs(client: leasehold.Client, run: Runner) -> None:
    """Waiters are cancelled while the lock is being handed off between them."""

    async def hold(lock: leasehold.Lock) -> None:
        async with lock:
            await asyncio.sleep(0)

    async def main() -> None:
        lock = client.lock("a")
        for start in range(10):
            tasks = [asyncio.create_task(hold(lock)) for _ in range(20)]
            await yield_to_loop(start)
            for task in tasks[start % 3 :: 3]:
                task.cancel()
                await asyncio.sleep(0)
            done, pending = await asyncio.wait(tasks, timeout=60)
            assert not pending
            assert sum(task.cancelled() for task in done) <= 7
            assert all(task.cancelled() or task.exception() is None for task in done)
        wait_until_free(client, "a")

    run(main())


def test_cancel_in_body_propagates_and_releases(client: leasehold.Client, run: Runner) -> None:

    async def main() -> None:
        entered = asyncio.Event()

        async def body() -> None:
            async with client.lock("a"):
                entered.set()
                await asyncio.sleep(60)

        task = asyncio.create_task(body())
        await entered.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert not await client.is_locked_async("a")

    run(main())


def test_cancel_during_release(client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        for count in range(4):
            lease = await client.lock("a").acquire_async()
            task = asyncio.create_task(lease.release_async())
            await yield_to_loop(count)
            task.cancel()
            await asyncio.wait([task])
            if count == 0:
                # The task was cancelled before it started, so the lease is still held.
                await lease.release_async()
            wait_until_free(client, "a")

    run(main())


def test_uncontended_acquire_does_not_suspend() -> None:
    """A result that is available immediately is returned even if no loop is running."""
    client = leasehold.connect("memory://")
    coroutine = client.lock("a").acquire_async()
    with pytest.raises(StopIteration) as done:
        coroutine.send(None)
    lease = done.value.value
    assert lease.is_held()
    release = lease.release_async()
    with pytest.raises(StopIteration):
        release.send(None)
    assert not client.is_locked("a")
