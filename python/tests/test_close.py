"""How ``close`` learns which leases a caller runs under. The core's tests cover what follows."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import leasehold
import pytest
from conftest import TIMEOUT, wait_for_waiters
from leasehold import LostReason, ShutDown


def test_running_thread_may_nest_but_others_are_rejected() -> None:
    client = leasehold.connect("memory://")
    entered, closing = threading.Event(), threading.Event()

    def work() -> bool:
        with client.lock("a") as lease:
            entered.set()
            closing.wait(TIMEOUT)
            with client.lock("nested"):
                return lease.is_held()

    with ThreadPoolExecutor(3) as pool:
        running = pool.submit(work)
        entered.wait(TIMEOUT)
        waiter = pool.submit(client.lock("a").acquire)
        wait_for_waiters(client, "a")
        closed = pool.submit(client.close, TIMEOUT)
        assert isinstance(waiter.exception(TIMEOUT), ShutDown)
        with pytest.raises(ShutDown, match="closing"):
            client.lock("new").acquire()
        closing.set()
        assert running.result() and closed.result()


def test_running_task_and_its_children_may_nest() -> None:
    async def main() -> None:
        client, entered = leasehold.connect("memory://"), asyncio.Event()

        async def close() -> bool:
            await entered.wait()
            return await client.close_async(TIMEOUT)

        async def wait() -> None:
            await entered.wait()
            with pytest.raises(ShutDown):
                await client.lock("a").acquire_async()

        closed, rejected = asyncio.create_task(close()), asyncio.create_task(wait())
        async with client.lock("a"):
            entered.set()
            await rejected
            nested = await asyncio.create_task(client.lock("nested").acquire_async())
            await nested.release_async()
        assert await closed

    asyncio.run(main())


def test_callers_own_leases_are_not_waited_for() -> None:
    client = leasehold.connect("memory://")
    acquired = client.lock("acquired").acquire()
    with pytest.raises(leasehold.LockLost), client.lock("outer"), client.lock("inner"):
        assert not client.close(timeout=3600)
    assert acquired.lost_reason is LostReason.SHUTDOWN


def test_function_in_a_thread_keeps_its_lock_however_often_its_task_is_cancelled() -> None:
    client, other = (leasehold.connect("memory://close-thread") for _ in range(2))
    started, may_return = threading.Event(), threading.Event()

    def action(_: object) -> None:
        started.set()
        may_return.wait(TIMEOUT)

    async def main() -> None:
        saga = client.saga("order", [leasehold.SagaStep("a", action, locks=["stock"])])
        task = asyncio.create_task(saga.run_async("1", {}))
        await asyncio.to_thread(started.wait, TIMEOUT)
        await client.close_async(0)
        for _ in range(3):
            task.cancel()
            await asyncio.wait([task], timeout=0.05)
        was_locked = other.is_locked("stock")
        may_return.set()
        await asyncio.wait([task])
        assert was_locked

    asyncio.run(main())
