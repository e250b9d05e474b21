"""A caller that was refused cannot mistake that for success, or end the holder's lease."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import leasehold
import pytest
from conftest import TIMEOUT
from leasehold._acquirable import _Acquirable

LOCKS: dict[str, Callable[[leasehold.Client], _Acquirable[Any]]] = {
    "lock": lambda client: client.lock("a", wait=0),
    "writer": lambda client: client.rwlock("a", wait=0).write(),
    "semaphore": lambda client: client.semaphore("a", 1, wait=0),
    "multi-lock": lambda client: client.multi_lock(["a", "b"], wait=0),
}
ATTEMPTS: dict[str, Callable[[_Acquirable[Any]], object]] = {
    "non-blocking": lambda lock: lock.acquire(blocking=False),
    "timeout": lambda lock: lock.acquire(timeout=0.01),
    "wait": lambda lock: lock.acquire(),
    "with": lambda lock: lock.__enter__(),
}
ASYNC_ATTEMPTS: dict[str, Callable[[_Acquirable[Any]], Awaitable[object]]] = {
    "non-blocking": lambda lock: lock.acquire_async(blocking=False),
    "wait": lambda lock: lock.acquire_async(),
    "with": lambda lock: lock.__aenter__(),
    "wait_for": lambda lock: asyncio.wait_for(lock.acquire_async(timeout=TIMEOUT), 0.01),
    "never started": lambda lock: asyncio.wait_for(lock.acquire_async(), 0),
    "task": lambda lock: asyncio.create_task(lock.acquire_async()),
}


@pytest.mark.parametrize("attempt", ATTEMPTS)
@pytest.mark.parametrize("kind", LOCKS)
def test_refused_thread_cannot_release(client: leasehold.Client, kind: str, attempt: str) -> None:
    lock = LOCKS[kind](client)
    lease = lock.acquire()
    with ThreadPoolExecutor(1) as thread:
        with contextlib.suppress(leasehold.LockTimeout):
            assert not thread.submit(ATTEMPTS[attempt], lock).result(TIMEOUT)
        for _ in range(2):
            with pytest.raises(RuntimeError, match="failed to acquire"):
                thread.submit(lock.release).result(TIMEOUT)
    assert lease.is_held()
    assert lock.release()


@pytest.mark.parametrize("attempt", ASYNC_ATTEMPTS)
def test_refused_task_cannot_release(client: leasehold.Client, attempt: str) -> None:
    lock = client.lock("a", wait=0)

    async def contend() -> None:
        with contextlib.suppress(TimeoutError):
            assert not await ASYNC_ATTEMPTS[attempt](lock)
        with pytest.raises(RuntimeError, match="failed to acquire"):
            await lock.release_async()
        with pytest.raises(RuntimeError, match="failed to acquire"):
            await asyncio.shield(lock.release_async())

    async def main() -> None:
        await asyncio.create_task(lock.acquire_async())
        await asyncio.create_task(contend())
        # The holder may release after a refusal of its own.
        assert not await lock.acquire_async(blocking=False)
        assert await lock.release_async()

    asyncio.run(main())


def test_refusal_covers_a_lease_that_is_not_delivered_yet(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock = client.lock("a")
    wrap = leasehold.Lock._wrap
    with ThreadPoolExecutor(1) as thread:

        def contend_and_wrap(*args: Any) -> leasehold.Lease:
            assert not thread.submit(lambda: lock.acquire(blocking=False)).result(TIMEOUT)
            return wrap(*args)

        monkeypatch.setattr(leasehold.Lock, "_wrap", contend_and_wrap)
        lock.acquire()
        with pytest.raises(RuntimeError, match="failed to acquire"):
            thread.submit(lock.release).result(TIMEOUT)
    assert lock.release()


def test_refused_thread_may_release_a_later_lease(client: leasehold.Client) -> None:
    lock = client.lock("a")
    with ThreadPoolExecutor(1) as thread:
        lock.acquire()
        assert not thread.submit(lambda: lock.acquire(blocking=False)).result(TIMEOUT)
        lock.release()
        lock.acquire()
        assert thread.submit(lock.release).result(TIMEOUT)


def test_cleanup_of_a_refused_call_cannot_release_the_next_holder(client: leasehold.Client) -> None:
    lock = client.lock("a")
    with ThreadPoolExecutor(1) as holder:
        holder.submit(lock.acquire).result(TIMEOUT)
        assert not lock.acquire(blocking=False)
        holder.submit(lock.release).result(TIMEOUT)
        holder.submit(lock.acquire).result(TIMEOUT)
        with pytest.raises(RuntimeError, match="failed to acquire"):
            lock.release()
        assert holder.submit(lock.release).result(TIMEOUT)


def test_only_a_completed_saga_is_true(client: leasehold.Client) -> None:
    def charge(task: Any) -> None:
        if task.input == "expired card":
            raise leasehold.PermanentFailure("declined")

    orders = client.saga("order", [leasehold.SagaStep("charge", charge)])
    assert orders.run("1", "valid card")
    assert not orders.run("2", "expired card")
