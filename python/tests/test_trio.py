"""Locks in Trio tasks, and under AnyIO."""

from __future__ import annotations

import anyio
import anyio.lowlevel
import leasehold
import pytest
import trio
from conftest import TIMEOUT
from leasehold.testing import TestStore


def test_more_tasks_than_trio_has_threads_take_turns(client: leasehold.Client) -> None:
    tokens: list[int] = []

    async def work() -> None:
        async with client.lock("a") as lease:
            await trio.lowlevel.checkpoint()
            tokens.append(lease.fencing_token)

    async def main() -> None:
        with trio.fail_after(TIMEOUT):
            async with trio.open_nursery() as tasks:
                for _ in range(60):
                    tasks.start_soon(work)

    trio.run(main)
    assert len(tokens) == 60 and tokens == sorted(set(tokens))


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_loss_cancels_the_block_and_its_tasks(backend: str) -> None:
    store = TestStore()

    async def main() -> None:
        with anyio.fail_after(TIMEOUT), pytest.raises(leasehold.LockLost):
            async with store.client().lock("a"), anyio.create_task_group() as tasks:
                tasks.start_soon(anyio.sleep_forever)
                store.lose("a")
                await anyio.sleep_forever()
        await anyio.lowlevel.checkpoint()

    anyio.run(main, backend=backend)


def test_a_loss_does_not_mask_an_error_of_the_block() -> None:
    store = TestStore()

    async def main() -> None:
        async with store.client().lock("a"):
            store.lose("a")
            try:
                await trio.sleep(TIMEOUT)
            except trio.Cancelled as cancelled:
                raise BaseExceptionGroup("both", [cancelled, KeyError()]) from None

    with pytest.RaisesGroup(KeyError):
        trio.run(main)


def test_cancellation_leaves_nothing_behind(client: leasehold.Client) -> None:
    async def main() -> None:
        with trio.CancelScope() as holding:
            async with client.lock("a"):
                with trio.move_on_after(0.05) as waiting:
                    async with client.lock("a"):
                        pytest.fail("the lock is held")
                assert waiting.cancelled_caught
                holding.cancel()
                await trio.sleep_forever()
        assert holding.cancelled_caught
        async with client.lock("a", wait=TIMEOUT):
            pass

    trio.run(main)


def test_each_task_releases_its_own_lease(client: leasehold.Client) -> None:
    permits = client.semaphore("slots", 2)

    async def acquire_and_release() -> None:
        await permits.acquire_async()
        await permits.release_async()

    async def main() -> None:
        lease = await permits.acquire_async()
        async with trio.open_nursery() as tasks:
            tasks.start_soon(acquire_and_release)
        assert lease.is_held()
        await permits.release_async()

    trio.run(main)


def test_recipes_run_both_kinds_of_function(client: leasehold.Client) -> None:
    async def load() -> int:
        return 7

    async def main() -> None:
        assert await client.cache("numbers", ttl=60).get_or_compute_async("a", load) == 7
        ran = trio.Event()
        token = trio.lowlevel.current_trio_token()
        job = client.scheduled("job", every=1)(lambda tick: token.run_sync_soon(ran.set))
        async with trio.open_nursery() as tasks:
            tasks.start_soon(job.run_async)
            await ran.wait()
            await job.stop_async()

    trio.run(main)


def test_a_blocking_wait_is_rejected(client: leasehold.Client) -> None:
    async def main() -> None:
        with pytest.raises(RuntimeError, match="async with"), client.lock("a"):
            pass
        async with client.lock("a", wait=TIMEOUT):
            pass

    trio.run(main)
