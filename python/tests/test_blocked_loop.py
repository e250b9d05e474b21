"""A blocking acquire inside a running event loop, as in a notebook."""

from __future__ import annotations

import asyncio
import threading

import leasehold
import pytest
from conftest import wait_for_waiters, wait_until_free


def test_free_lock_causes_no_warning() -> None:
    client = leasehold.connect("memory://")

    async def main() -> None:
        with client.lock("a") as lease:
            assert lease.is_held()
            assert client.lock("a").acquire(blocking=False) is None
        assert client.locked("a")(client.is_locked)("a")

    asyncio.run(main())


def test_waiting_for_another_thread_warns(client: leasehold.Client) -> None:
    slots = client.semaphore("a", 2)
    other_lease = slots.acquire()

    async def main() -> None:
        # The loop holds one permit, but the waiter can be granted the other.
        async with slots:
            timer = threading.Timer(1, other_lease.release)
            timer.start()
            with pytest.warns(RuntimeWarning, match="async with") as warned, slots:
                assert not other_lease.is_held()
            assert [warning.filename for warning in warned] == [__file__]
            timer.join()

    asyncio.run(main())


def test_waiting_for_a_holder_in_the_same_loop_raises(url: str) -> None:
    client, other = leasehold.connect(url), leasehold.connect(url)

    async def main() -> None:
        async with client.multi_lock(["a", "b"]):
            with pytest.raises(RuntimeError, match="would deadlock"), other.lock("b"):
                pass

    asyncio.run(main())
    wait_until_free(client, "b")


def test_waiting_behind_a_task_of_the_same_loop_raises(client: leasehold.Client) -> None:
    async def main() -> None:
        task = asyncio.create_task(client.lock("a").acquire_async())
        await asyncio.to_thread(wait_for_waiters, client, "a")
        with pytest.raises(RuntimeError, match="would deadlock"):
            client.lock("a").acquire()
        task.cancel()

    with client.lock("a"):
        asyncio.run(main())
    wait_until_free(client, "a")
