"""Event loops: many of them, in turn or at once, closed at a bad moment, or uvloop's."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import warnings
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack
from typing import Any

import leasehold
import pytest
import uvloop
from conftest import collected, eventually, nothing_left
from conftest import run as run_program
from leasehold import _asyncio

Runner = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture(params=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Runner:
    """Runs a coroutine on each kind of loop."""
    return asyncio.run if request.param == "asyncio" else uvloop.run


async def contend(client: leasehold.Client) -> None:
    """Has a call come through the loop's courier."""
    async with client.lock("a"):
        task = asyncio.create_task(client.lock("a").acquire_async())
        while (await client.inspect_async("a")).waiter_count == 0:
            await asyncio.sleep(0)
    await (await task).release_async()


def test_many_loops_cost_no_descriptors(client: leasehold.Client, run: Runner) -> None:
    for _ in range(3):
        run(contend(client))
    collected()
    before = len(os.listdir("/dev/fd"))
    for _ in range(10):
        run(contend(client))
    collected()
    # One loop's courier is let go of when the next loop makes its own.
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


def test_hundreds_of_tasks_wait_and_each_is_served(client: leasehold.Client, run: Runner) -> None:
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
    assert sorted(order) == list(range(count)), "each once"
    nothing_left(client, "a")


@pytest.mark.skipif(sys.version_info >= (3, 14), reason="nest_asyncio knows no later Python")
def test_a_loop_that_runs_again_within_a_task(url: str) -> None:
    """As in a notebook. What both wait for comes at once, and the first waits for the other."""
    code, out, err = run_program(
        """
        import asyncio, sys, leasehold, nest_asyncio
        nest_asyncio.apply()
        client = leasehold.connect(sys.argv[1])
        both, first = [], []

        async def work(name, other):
            async with client.lock(name):
                if not first:
                    first.append(name)
                    asyncio.run(asyncio.wait_for(asyncio.shield(both[other]), 30))
            print(name, flush=True)

        async def main():
            leases = [await client.lock(name).acquire_async() for name in "ab"]
            both.extend((asyncio.create_task(work("a", 1)), asyncio.create_task(work("b", 0))))
            while sum(info.waiter_count for info in client.list()) < 2:
                await asyncio.sleep(0.005)
            for lease in leases:
                lease.release()
            # Both are granted before the loop runs again.
            while sum(info.waiter_count for info in client.list()) > 0:
                pass
            await asyncio.gather(*both)

        asyncio.run(main())
        """,
        url,
    )
    assert (code, sorted(out.split()), err) == (0, ["a", "b"], "")


def test_a_coroutine_that_no_task_runs_is_refused(client: leasehold.Client, run: Runner) -> None:
    """Others that drive coroutines, as Twisted does, would ask it again and again."""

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
        nothing_left(client, "a")

    run(main())


def test_completions_share_a_wake_up() -> None:
    """A thousand results that arrive together cost the loop a few callbacks, not a thousand."""
    client = leasehold.connect("memory://")
    count = 1000
    wakes = 0
    arrived = _asyncio.AsyncioDispatcher._drain

    class Counting(_asyncio.AsyncioDispatcher):
        def _drain(self) -> None:
            nonlocal wakes
            wakes += 1
            arrived(self)

    async def main() -> None:
        loop = asyncio.get_running_loop()
        _asyncio._dispatchers[id(loop)] = Counting(loop)
        holds = [await client.lock(f"a{n}").acquire_async() for n in range(count)]
        tasks = [asyncio.create_task(client.lock(f"a{n}").acquire_async()) for n in range(count)]
        while sum(info.waiter_count for info in client.list(limit=count)) < count:
            await asyncio.sleep(0.005)
        for lease in holds:
            lease.release()
        # All have been granted before the loop runs again.
        eventually(lambda: client.list(limit=count)[-1].waiter_count == 0, "all grants")
        for lease in await asyncio.gather(*tasks):
            await lease.release_async()

    asyncio.run(main())
    assert 0 < wakes < count / 4


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_a_loop_that_closes_gives_up_what_its_tasks_wait_for(
    client: leasehold.Client, new_loop: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    """Also what was granted and not told yet, and though somebody keeps the tasks."""
    loop = new_loop()
    lease = client.lock("a").acquire()
    waiting = (client.lock("a").acquire_async(), client.lock("a").__aenter__())
    tasks = [loop.create_task(coroutine) for coroutine in waiting]
    for task in tasks:
        task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def turn() -> None:
        while client.inspect("a").waiter_count < len(tasks):
            await asyncio.sleep(0)

    loop.run_until_complete(turn())
    lease.release()
    eventually(lambda: client.inspect("a").waiter_count == 1, "the first grant")
    loop.close()
    nothing_left(client, "a")
    asyncio.run(contend(client))


def test_a_loop_that_is_forgotten_gives_up_its_attempts(client: leasehold.Client) -> None:
    """Nobody closed it: it is collected, though all refers to all."""
    loop = asyncio.new_event_loop()
    lease = client.lock("a").acquire()
    task = loop.create_task(client.lock("a").acquire_async())
    task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def turn() -> None:
        while client.inspect("a").waiter_count == 0:
            await asyncio.sleep(0)

    loop.run_until_complete(turn())
    del loop, task
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)
        collected()
    eventually(lambda: client.inspect("a").waiter_count == 0, "nobody to wait")
    lease.release()
    nothing_left(client, "a")


def test_permits_of_tasks_that_are_forgotten_are_given_back(client: leasehold.Client) -> None:
    """Their coroutines are closed where no loop runs, and one lock object has them all."""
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

    async def turn() -> None:
        while len(inside) < 3:
            await asyncio.sleep(0)

    loop.run_until_complete(turn())
    loop.close()
    del loop, task, tasks
    collected()
    eventually(lambda: client.list() == [], "the permits")


def test_a_task_that_is_forgotten_gives_its_lock_back(client: leasehold.Client) -> None:
    """Nobody cancels it when its loop is closed; it is collected, though all refers to all."""
    loop = asyncio.new_event_loop()

    async def body() -> None:
        task = asyncio.current_task()
        assert task is not None
        async with client.lock("a") as lease, client.lock("b"):
            lease.on_lost(lambda _: task.cancel())
            async with client.lock("a"):
                raise AssertionError("two hold the lock")

    task = loop.create_task(body())
    task._log_destroy_pending = False  # type: ignore[attr-defined]

    async def turn() -> None:
        while (await client.inspect_async("a")).waiter_count == 0:
            await asyncio.sleep(0)

    async def other() -> None:
        async with client.lock("c"):
            pass

    loop.run_until_complete(turn())
    loop.close()
    del task, loop, turn, body
    # Its courier has that of the first loop let go of.
    asyncio.run(other())
    collected()
    eventually(lambda: client.list() == [], "the locks")


def test_immediate_results_yield_to_other_tasks(run: Runner) -> None:
    client = leasehold.connect("memory://")

    async def main() -> None:
        other = asyncio.create_task(asyncio.sleep(0))
        for _ in range(100):
            async with client.lock("a"):
                pass
        assert other.done()

    run(main())


def test_an_async_fixture_leaves_in_another_task(client: leasehold.Client, run: Runner) -> None:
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


def test_the_ways_in_and_out_are_coroutines(client: leasehold.Client, run: Runner) -> None:
    """They may be given to all that takes one, and cancelled there."""

    async def main() -> None:
        lock = client.lock("a")
        await asyncio.wait_for(lock.__aenter__(), 60)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.lock("a").__aenter__(), 0.05)
        waiting = asyncio.create_task(client.lock("a").__aenter__())
        while (await client.inspect_async("a")).waiter_count == 0:
            await asyncio.sleep(0)
        assert "__aenter__" in repr(waiting)
        waiting.cancel("mine")
        with pytest.raises(asyncio.CancelledError, match="mine"):
            await waiting
        leaving = lock.__aexit__(None, None, None)
        await asyncio.gather(leaving)
        with pytest.raises(RuntimeError, match="already awaited"):
            await leaving
        nothing_left(client, "a")

    run(main())


def test_an_async_generator_that_is_dropped(client: leasehold.Client, run: Runner) -> None:
    """It is closed by GeneratorExit: nothing can be awaited, and the lock is given back."""

    async def rows() -> Any:
        async with client.lock("a"):
            yield 1
            yield 2

    async def main() -> None:
        generator = rows()
        assert await anext(generator) == 1
        await generator.aclose()
        nothing_left(client, "a")

        async def body() -> None:
            async with client.lock("a"):
                await asyncio.Event().wait()

        coroutine = body()
        coroutine.send(None)
        coroutine.close()
        nothing_left(client, "a")

    run(main())


def test_a_generator_that_another_task_closes_leaves_its_own_scope(
    client: leasehold.Client, run: Runner
) -> None:
    """As the event loop does where somebody breaks out of it."""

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
        nothing_left(client, "a")

    run(main())


def test_an_exit_stack_leaves_what_it_entered(client: leasehold.Client, run: Runner) -> None:
    """Also where the same lock object has a body around it, of the same task."""

    async def main() -> None:
        lock = client.semaphore("a", 2)
        async with lock as lease:
            async with AsyncExitStack() as stack:
                await stack.enter_async_context(lock)
            assert lease.is_held()
        nothing_left(client, "a")

    run(main())
