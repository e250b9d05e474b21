"""Event loops: sequential, concurrent, closed with work pending, and uvloop."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import warnings
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from typing import Any

import leasehold
import pytest
import uvloop
from conftest import Runner, collect_garbage, eventually, run_script, wait_until_free
from leasehold import _asyncio


async def contend(client: leasehold.Client) -> None:
    """Performs a contended acquire, whose result goes through the loop's dispatcher."""
    async with client.lock("a"):
        task = asyncio.create_task(client.lock("a").acquire_async())
        while (await client.inspect_async("a")).waiter_count == 0:
            await asyncio.sleep(0)
    await (await task).release_async()


def test_many_loops_leak_no_descriptors(client: leasehold.Client, run: Runner) -> None:
    for _ in range(3):
        run(contend(client))
    collect_garbage()
    before = len(os.listdir("/dev/fd"))
    for _ in range(10):
        run(contend(client))
    collect_garbage()
    # A closed loop's dispatcher is freed when the next loop creates its own.
    assert len(os.listdir("/dev/fd")) <= before + 2
    assert len(_asyncio._dispatchers) <= 2


def test_loops_in_many_threads(client: leasehold.Client, run: Runner) -> None:
    inside = 0
    total = 0

    async def main() -> None:
        nonlocal inside, total
        for _ in range(10):
            async with client.lock("a", wait=60):
                assert inside == 0
                inside += 1
                await asyncio.sleep(0)
                total += 1
                inside -= 1

    threads = [threading.Thread(target=run, args=(main(),)) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert total == 40


def test_hundreds_of_waiting_tasks_are_all_granted(client: leasehold.Client, run: Runner) -> None:
    count = 300
    order: list[int] = []

    async def work(number: int) -> None:
        async with client.lock("a", wait=60):
            order.append(number)

    async def main() -> None:
        async with client.lock("a"):
            tasks = [asyncio.create_task(work(number)) for number in range(count)]
            while (await client.inspect_async("a")).waiter_count < count:
                await asyncio.sleep(0.005)
        await asyncio.gather(*tasks)

    run(main())
    assert sorted(order) == list(range(count)), "each task must run exactly once"
    wait_until_free(client, "a")


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="nest_asyncio does not support Python 3.14")
def test_nested_loop_can_wait_for_a_task_that_was_granted_at_the_same_time() -> None:
    program = """
        import asyncio, time, leasehold, nest_asyncio
        nest_asyncio.apply()
        client = leasehold.connect("memory://")
        async def read(nests):
            async with client.rwlock("a").read():
                if nests:
                    asyncio.get_running_loop().run_until_complete(tasks[1])
        async def main():
            with client.lock("a"):
                for nests in True, False:
                    tasks.append(asyncio.ensure_future(read(nests)))
                    while client.inspect("a").waiter_count < len(tasks): await asyncio.sleep(0.005)
            # Both results arrive before the loop runs again.
            time.sleep(0.2)
            await tasks[0]
        tasks = []
        asyncio.run(main())
    """
    assert run_script(program) == (0, "", "")


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="nest_asyncio does not support Python 3.14")
def test_a_task_can_import_nest_asyncio_after_it_has_waited() -> None:
    program = """
        import asyncio, leasehold
        client = leasehold.connect("memory://")

        async def wait_for(name):
            holder = await client.lock(name).acquire_async()
            asyncio.get_running_loop().call_later(0.05, holder.release)
            (await client.lock(name).acquire_async()).release()

        async def main():
            await wait_for("outer")
            import nest_asyncio
            nest_asyncio.apply()
            asyncio.run(wait_for("inner"))

        asyncio.run(main())
    """
    assert run_script(program) == (0, "", "")


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="nest_asyncio does not support Python 3.14")
def test_nested_loop_run_inside_task(url: str) -> None:
    """As in a notebook. Both grants arrive together, and the first task waits for the second."""
    code, out, err = run_script(
        """
        import asyncio, sys, leasehold, nest_asyncio
        nest_asyncio.apply()
        client = leasehold.connect(sys.argv[1])
        tasks, first = [], []

        async def work(name, other):
            async with client.lock(name):
                if not first:
                    first.append(name)
                    asyncio.run(asyncio.wait_for(asyncio.shield(tasks[other]), 30))
            print(name, flush=True)

        async def main():
            leases = [await client.lock(name).acquire_async() for name in "ab"]
            tasks.extend((asyncio.create_task(work("a", 1)), asyncio.create_task(work("b", 0))))
            while sum(info.waiter_count for info in client.list()) < 2:
                await asyncio.sleep(0.005)
            for lease in leases:
                lease.release()
            # Both are granted before the loop runs again.
            while sum(info.waiter_count for info in client.list()) > 0:
                pass
            await asyncio.gather(*tasks)

        asyncio.run(main())
        """,
        url,
    )
    assert (code, sorted(out.split()), err) == (0, ["a", "b"], "")


def test_coroutine_driven_without_task_is_rejected(client: leasehold.Client, run: Runner) -> None:
    """Other coroutine drivers, such as Twisted, would poll it in a busy loop."""

    async def main() -> None:
        loop, errors = asyncio.get_running_loop(), asyncio.Queue[str]()

        def drive() -> None:
            for coroutine in (client.lock("a").acquire_async(), client.lock("a").__aenter__()):
                with pytest.raises(RuntimeError) as caught:
                    coroutine.send(None)
                errors.put_nowait(str(caught.value))

        async with client.lock("a"):
            loop.call_soon(drive)
            for _ in range(2):
                assert "ensure_future" in await errors.get()
        wait_until_free(client, "a")

    run(main())


def test_completions_share_a_wakeup() -> None:
    """A thousand results that arrive together need only a few loop callbacks."""
    client = leasehold.connect("memory://")
    count = 1000
    wakeups = 0
    drain = _asyncio.AsyncioDispatcher._drain

    class CountingDispatcher(_asyncio.AsyncioDispatcher):
        def _drain(self, forwarded: Sequence[int] = ()) -> None:
            nonlocal wakeups
            wakeups += 1
            drain(self, forwarded)

    async def main() -> None:
        loop = asyncio.get_running_loop()
        _asyncio._dispatchers[id(loop)] = CountingDispatcher(loop)
        leases = [await client.lock(f"a{n}").acquire_async() for n in range(count)]
        tasks = [asyncio.create_task(client.lock(f"a{n}").acquire_async()) for n in range(count)]
        while sum(info.waiter_count for info in client.list(limit=count)) < count:
            await asyncio.sleep(0.005)
        for lease in leases:
            lease.release()
        # All have been granted before the loop runs again.
        eventually(lambda: client.list(limit=count)[-1].waiter_count == 0, "all grants")
        for lease in await asyncio.gather(*tasks):
            await lease.release_async()

    asyncio.run(main())
    assert 0 < wakeups < count / 4


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_closing_loop_cancels_pending_acquires(
    client: leasehold.Client, new_loop: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    """This includes an undelivered grant, and applies even if the tasks are still referenced."""
    loop = new_loop()
    lease = client.lock("a").acquire()
    waiting = (client.lock("a").acquire_async(), client.lock("a").__aenter__())
    tasks = [loop.create_task(coroutine) for coroutine in waiting]
    for task in tasks:
        task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def wait_until_blocked() -> None:
        while client.inspect("a").waiter_count < len(tasks):
            await asyncio.sleep(0)

    loop.run_until_complete(wait_until_blocked())
    lease.release()
    eventually(lambda: client.inspect("a").waiter_count == 1, "the first grant")
    loop.close()
    wait_until_free(client, "a")
    asyncio.run(contend(client))


def test_collected_loop_cancels_pending_acquires(client: leasehold.Client) -> None:
    """The loop is never closed. It is garbage collected despite its reference cycles."""
    loop = asyncio.new_event_loop()
    lease = client.lock("a").acquire()
    task = loop.create_task(client.lock("a").acquire_async())
    task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def wait_until_blocked() -> None:
        while client.inspect("a").waiter_count == 0:
            await asyncio.sleep(0)

    loop.run_until_complete(wait_until_blocked())
    del loop, task
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)
        collect_garbage()
    eventually(lambda: client.inspect("a").waiter_count == 0, "an empty queue")
    lease.release()
    wait_until_free(client, "a")


def test_collected_tasks_release_their_permits(client: leasehold.Client) -> None:
    """The coroutines share one lock object and are closed while no loop is running."""
    slots = client.semaphore("a", 10)
    loop = asyncio.new_event_loop()
    inside = []

    async def body() -> None:
        async with slots as lease:
            inside.append(lease.fencing_token)
            await asyncio.Event().wait()

    tasks = [loop.create_task(body()) for _ in range(3)]
    for task in tasks:
        task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def wait_until_entered() -> None:
        while len(inside) < 3:
            await asyncio.sleep(0)

    loop.run_until_complete(wait_until_entered())
    loop.close()
    del loop, task, tasks
    collect_garbage()
    eventually(lambda: client.list() == [], "the permits to be released")


def test_collected_task_releases_its_locks(client: leasehold.Client) -> None:
    """Closing the loop does not cancel the task. It is collected despite its reference cycles."""
    loop = asyncio.new_event_loop()

    async def body() -> None:
        task = asyncio.current_task()
        assert task is not None
        async with client.lock("a") as lease, client.lock("b"):
            lease.on_lost(lambda _: task.cancel())
            async with client.lock("a"):
                raise AssertionError("the lock was granted twice")

    task = loop.create_task(body())
    task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def wait_until_blocked() -> None:
        while (await client.inspect_async("a")).waiter_count == 0:
            await asyncio.sleep(0)

    async def other() -> None:
        async with client.lock("c"):
            pass

    loop.run_until_complete(wait_until_blocked())
    loop.close()
    del task, loop, wait_until_blocked, body
    # Creating a dispatcher for a new loop frees that of the closed loop.
    asyncio.run(other())
    collect_garbage()
    eventually(lambda: client.list() == [], "the locks to be released")


def test_immediate_results_yield_to_other_tasks(run: Runner) -> None:
    client = leasehold.connect("memory://")

    async def main() -> None:
        other = asyncio.create_task(asyncio.sleep(0))
        for _ in range(100):
            async with client.lock("a"):
                pass
        assert other.done()

    run(main())


def test_aexit_in_another_task(client: leasehold.Client, run: Runner) -> None:
    lock = client.lock("a")

    async def enter() -> None:
        await lock.__aenter__()

    async def leave() -> None:
        await lock.__aexit__(None, None, None)

    async def main() -> None:
        await asyncio.create_task(enter())
        assert client.is_locked("a")
        await asyncio.create_task(leave())
        assert not client.is_locked("a")

    run(main())


def test_aenter_and_aexit_are_coroutines(client: leasehold.Client, run: Runner) -> None:
    """They can be passed to any API that takes a coroutine, and can be cancelled."""

    async def main() -> None:
        lock = client.lock("a")
        await asyncio.wait_for(lock.__aenter__(), 60)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.lock("a").__aenter__(), 0.05)
        waiting = asyncio.create_task(client.lock("a").__aenter__())
        while (await client.inspect_async("a")).waiter_count == 0:
            await asyncio.sleep(0)
        assert "__aenter__" in repr(waiting)
        waiting.cancel("custom")
        with pytest.raises(asyncio.CancelledError, match="custom"):
            await waiting
        aexit = lock.__aexit__(None, None, None)
        await asyncio.gather(aexit)
        with pytest.raises(RuntimeError, match="already awaited"):
            await aexit
        wait_until_free(client, "a")

    run(main())


def test_closing_async_generator_releases_lock(client: leasehold.Client, run: Runner) -> None:
    """GeneratorExit forbids awaiting, but the lock is still released."""

    async def rows() -> Any:
        async with client.lock("a"):
            yield 1
            yield 2

    async def main() -> None:
        generator = rows()
        assert await anext(generator) == 1
        await generator.aclose()
        wait_until_free(client, "a")

        async def body() -> None:
            async with client.lock("a"):
                await asyncio.Event().wait()

        coroutine = body()
        coroutine.send(None)
        coroutine.close()
        wait_until_free(client, "a")

    run(main())


def test_generator_closed_by_another_task_releases_its_own_lease(
    client: leasehold.Client, run: Runner
) -> None:
    """The event loop closes a generator this way after a `break`."""

    async def main() -> None:
        lock = client.semaphore("a", 2)

        async def rows() -> Any:
            async with lock as lease:
                yield lease

        first, second = rows(), rows()
        await anext(first)
        lease = await anext(second)
        await asyncio.create_task(first.aclose())
        assert lease.is_held()
        await asyncio.create_task(second.aclose())
        wait_until_free(client, "a")

    run(main())


def test_exit_stack_releases_its_own_lease(client: leasehold.Client, run: Runner) -> None:
    """The same task also holds an outer lease from the same lock object."""

    async def main() -> None:
        lock = client.semaphore("a", 2)
        async with lock as lease:
            async with AsyncExitStack() as stack:
                await stack.enter_async_context(lock)
            assert lease.is_held()
        wait_until_free(client, "a")

    run(main())
