"""A real Redis on a network that fails: what Python code that holds a lock is told, and when.

The lock is kept by a thread that Python can't hold up. So a loop that is blocked or an interpreter
that is kept busy costs nobody the lock; and where it is lost at the same time, the first look says
so.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import leasehold
import pytest
import uvloop
from conftest import PATIENCE, Child, Redis, collected, eventually, first_holder, queued
from leasehold import LockLost, LostReason, ReleaseStatus

Runner = Callable[[Coroutine[Any, Any, None]], None]

#: Short enough to be waited out.
TTL = 1.0
#: Where the lease must survive: a busy machine may stand still for two thirds of it.
KEPT = 3.0
#: What a loaded machine may add.
SLACK = 2.0


@pytest.fixture
def client(redis: Redis) -> leasehold.Client:
    """On the network that fails."""
    return leasehold.connect(redis.url)


@pytest.fixture
def other(redis: Redis) -> leasehold.Client:
    """Another program, on a network that doesn't."""
    return leasehold.connect(redis.direct)


def keep_the_interpreter(seconds: float) -> None:
    """C code that doesn't let go of the interpreter's lock: no other thread runs Python."""
    ctypes.PyDLL(None).usleep(int(seconds * 1e6))


def block_the_loop(seconds: float) -> None:
    """Code that should not run in an event loop."""
    time.sleep(seconds)


RUNNERS = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])

# Each takes several lengths of a lease: not every pair.
BLOCKERS = pytest.mark.parametrize(
    ("run", "block"),
    [(asyncio.run, block_the_loop), (uvloop.run, keep_the_interpreter)],
    ids=["loop", "interpreter"],
)


# The span is for the parent, which can say no more once it keeps the interpreter.
OTHER = """
import sys, time, leasehold
lease = leasehold.connect(sys.argv[1]).lock("a").acquire()
print("held", lease.fencing_token, flush=True)
input()
time.sleep(float(sys.argv[2]))
lease.release()
"""


def test_a_waiting_thread_has_its_grant_while_others_keep_the_interpreter(
    redis: Redis, other: leasehold.Client
) -> None:
    """Or nobody claims it in time, and whoever stands behind it comes first."""
    with Child(OTHER, redis.direct, "1") as first, ThreadPoolExecutor() as pool:
        assert first.line().startswith("held")
        waiting = pool.submit(other.lock("a", wait=PATIENCE).acquire)
        queued(other, "a", 1)
        with Child(OTHER, redis.direct, "0") as behind:
            queued(other, "a", 2)
            first.say("")
            # For longer than until the release, and than a grant waits for its client.
            keep_the_interpreter(3.5)
            lease = waiting.result()
            lease.release()
            assert int(behind.line().split()[1]) > lease.fencing_token
            behind.say("")


def test_cut_off_while_holding(
    redis: Redis, client: leasehold.Client, other: leasehold.Client
) -> None:
    lease = client.lock("a", ttl=TTL).acquire()
    told: list[LostReason] = []
    lease.on_lost(told.append)
    granted: list[leasehold.Lease] = []

    def wait() -> None:
        granted.append(other.lock("a", wait=PATIENCE).acquire())
        # The one thing that must never be: at this moment both believe.
        assert not lease.is_held()

    rival = threading.Thread(target=wait)
    rival.start()
    queued(other, "a")
    redis.do("black-hole")
    left = lease.remaining
    cut = time.monotonic()
    assert left <= TTL
    assert lease.lost.wait(PATIENCE)
    assert time.monotonic() <= cut + left + SLACK
    assert not lease.is_held()
    assert lease.lost_reason is LostReason.STORE_UNREACHABLE
    eventually(lambda: bool(told), "the callback")
    assert told == [LostReason.STORE_UNREACHABLE]
    rival.join(PATIENCE)
    (theirs,) = granted
    assert theirs.fencing_token > lease.fencing_token
    redis.do("heal")
    assert lease.release() is ReleaseStatus.LOST
    assert theirs.is_held()
    assert theirs.release() is ReleaseStatus.RELEASED


def test_cut_off_in_a_scope(redis: Redis, client: leasehold.Client) -> None:
    with pytest.raises(LockLost) as caught:
        with client.lock("a", ttl=TTL) as lease:
            redis.do("unplug")
            assert lease.lost.wait(PATIENCE)
    assert caught.value.reason is LostReason.STORE_UNREACHABLE


@RUNNERS
def test_cut_off_in_an_async_scope(redis: Redis, client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=TTL) as lease:
                redis.do("black-hole")
                left = lease.remaining
                cut = time.monotonic()
                await asyncio.sleep(PATIENCE)
        assert caught.value.reason is LostReason.STORE_UNREACHABLE
        # The release that follows waits for nothing: it was lost.
        assert time.monotonic() <= cut + left + SLACK

    run(main())


@RUNNERS
def test_what_a_blocked_loop_does_not_read_is_read(
    redis: Redis, client: leasehold.Client, other: leasehold.Client, run: Runner
) -> None:
    names = ["a", "b", "c"]
    seen: list[int | None] = []

    def look() -> None:
        # Time itself is what is waited for: then whatever was not renewed has expired.
        time.sleep(2 * KEPT)
        for name in names:
            holder = first_holder(other.inspect(name))
            seen.append(None if holder is None else holder.fencing_token)

    async def main() -> None:
        # From here on the loop reads by itself.
        async with client.lock("warm", ttl=KEPT):
            pass
        first = await other.lock("b").acquire_async()
        attempts = [client.lock(name, ttl=KEPT).acquire_async() for name in names]
        tasks = [asyncio.ensure_future(attempt) for attempt in attempts]
        while (await other.inspect_async("b")).waiter_count != 1:
            pass
        tasks.append(asyncio.ensure_future(client.lock("d", ttl=KEPT).acquire_async()))
        names.append("d")
        given_back = asyncio.ensure_future(first.release_async())
        await asyncio.sleep(0)
        thread = threading.Thread(target=look)
        thread.start()
        # The answers, and the push of a grant, lie in the socket.
        thread.join()
        assert await given_back is ReleaseStatus.RELEASED
        leases = await asyncio.gather(*tasks)
        # Else they expired before anyone knew of them, and were taken a second time.
        assert [lease.fencing_token for lease in leases] == seen
        for lease in leases:
            assert await lease.release_async() is ReleaseStatus.RELEASED

    run(main())


@RUNNERS
def test_a_task_that_locks_again_and_again_leaves_the_others_their_turn(
    other: leasehold.Client, run: Runner
) -> None:
    turns = 0

    async def counts() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    async def main() -> None:
        counting = asyncio.ensure_future(counts())
        for _ in range(100):
            async with other.lock("again"):
                pass
        counting.cancel()

    run(main())
    # An answer that comes in a moment is waited for in place, but only a few times in a row.
    assert turns >= 2 * 100 // 16 - 1


def test_a_blocked_loop_keeps_no_thread_waiting(redis: Redis, client: leasehold.Client) -> None:
    def others() -> None:
        for _ in range(3):
            with client.lock("b", ttl=KEPT, wait=PATIENCE):
                pass

    async def main() -> None:
        async with client.lock("warm", ttl=KEPT):
            pass
        asked = asyncio.ensure_future(client.lock("a", ttl=KEPT).acquire_async())
        await asyncio.sleep(0)
        thread = threading.Thread(target=others)
        thread.start()
        thread.join(PATIENCE)
        assert not thread.is_alive()
        assert await (await asked).release_async() is ReleaseStatus.RELEASED

    asyncio.run(main())


def test_a_loop_that_ended_leaves_the_connection_to_the_next(
    redis: Redis, client: leasehold.Client
) -> None:
    async def main() -> None:
        for _ in range(2):
            async with client.lock("a", ttl=KEPT):
                pass

    for run in (asyncio.run, uvloop.run, asyncio.run):
        run(main())
        with client.lock("a", ttl=KEPT):
            pass


@BLOCKERS
def test_a_blocked_loop_keeps_its_lock(
    redis: Redis,
    client: leasehold.Client,
    other: leasehold.Client,
    run: Runner,
    block: Callable[[float], None],
) -> None:
    async def main() -> None:
        async with client.lock("a", ttl=KEPT) as lease:
            block(3 * KEPT)
            assert lease.is_held(), lease.lost_reason
            holder = first_holder(await other.inspect_async("a"))
            assert holder is not None and holder.fencing_token == lease.fencing_token
            # Nothing that was put off meanwhile says otherwise.
            await asyncio.sleep(0.05)
            assert lease.is_held(), lease.lost_reason

    run(main())


@BLOCKERS
def test_a_blocked_loop_is_told_as_soon_as_it_runs(
    redis: Redis, client: leasehold.Client, run: Runner, block: Callable[[float], None]
) -> None:
    async def main() -> None:
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=TTL) as lease:
                redis.do("black-hole")
                block(3 * TTL)
                assert not lease.is_held(), "the first look"
                free = time.monotonic()
                await asyncio.sleep(PATIENCE)
        assert time.monotonic() <= free + SLACK
        assert caught.value.reason is LostReason.STORE_UNREACHABLE

    run(main())


def test_a_thread_keeps_its_lock_though_another_keeps_the_interpreter(
    redis: Redis, client: leasehold.Client, other: leasehold.Client
) -> None:
    with client.lock("a", ttl=KEPT) as lease:
        keeper = threading.Thread(target=keep_the_interpreter, args=(3 * KEPT,))
        keeper.start()
        keeper.join()
        assert lease.is_held(), lease.lost_reason
        holder = first_holder(other.inspect("a"))
        assert holder is not None and holder.fencing_token == lease.fencing_token


def test_a_thread_is_told_though_another_keeps_the_interpreter(
    redis: Redis, client: leasehold.Client
) -> None:
    lease = client.lock("a", ttl=TTL).acquire()
    told: list[float] = []
    lease.on_lost(lambda _: told.append(time.monotonic()))
    redis.do("black-hole")
    keep_the_interpreter(3 * TTL)
    free = time.monotonic()
    assert not lease.is_held(), "the first look"
    assert lease.lost.wait(PATIENCE)
    eventually(lambda: bool(told), "the callback")
    assert told[0] <= free + SLACK


@RUNNERS
def test_a_task_keeps_the_interpreter_while_it_sends(client: leasehold.Client, run: Runner) -> None:
    """A thread that computes would keep it for a switch interval, with each call of each task."""
    tasks = 200
    turns = 0
    over = False
    interrupted: list[int] = []

    def beside() -> None:
        nonlocal turns
        while not over:
            turns += 1
            # Waits for nothing: it gives the interpreter back, which no switch would here.
            time.sleep(0)

    async def one() -> None:
        lock = client.lock("a")
        # It waits, so it goes on in a turn of the mailbox.
        await lock.__aenter__()
        before = turns
        leaving = lock.__aexit__(None, None, None)
        interrupted.append(turns - before)
        await leaving

    async def main() -> None:
        async with client.lock("a"):
            waiting = [asyncio.create_task(one()) for _ in range(tasks)]
            while (await client.inspect_async("a")).waiter_count < tasks:
                await asyncio.sleep(0)
        await asyncio.gather(*waiting)

    # What other tests have left may give the interpreter up when it is collected.
    collected()
    interval = sys.getswitchinterval()
    # So the other thread runs only where the interpreter is given up.
    sys.setswitchinterval(3600)
    thread = threading.Thread(target=beside)
    thread.start()
    try:
        run(main())
    finally:
        over = True
        thread.join()
        sys.setswitchinterval(interval)
    assert turns > 0
    assert interrupted == [0] * tasks


def test_a_stopped_server(redis: Redis, client: leasehold.Client) -> None:
    """For less than a lease it costs nothing; for longer, the holder is told all the same."""
    with client.lock("long", ttl=60) as long:
        lease = client.lock("short", ttl=TTL).acquire()
        redis.do("pause")
        assert lease.lost.wait(PATIENCE)
        assert lease.lost_reason is LostReason.STORE_UNREACHABLE
        redis.do("wake")
        assert long.is_held()
        assert lease.release() is ReleaseStatus.LOST
        with client.lock("short", wait=PATIENCE) as newer:
            assert newer.fencing_token > lease.fencing_token


def test_a_restarted_server(redis: Redis, client: leasehold.Client) -> None:
    """Without its data: the holder learns of it, and everybody goes on."""
    lease = client.lock("a", ttl=KEPT).acquire()
    redis.do("restart")
    assert lease.lost.wait(PATIENCE)
    assert lease.lost_reason in (LostReason.EXPIRED, LostReason.SUPERSEDED)
    with client.lock("a", wait=PATIENCE) as newer:
        assert newer.fencing_token > lease.fencing_token


def test_an_unreachable_server_is_named(redis: Redis) -> None:
    redis.do("unplug")
    client = leasehold.connect(redis.url.replace("://", "://locks:c4n4ry@"))
    with pytest.raises(leasehold.StoreUnavailable) as caught:
        client.lock("a").acquire()
    assert "127.0.0.1" in str(caught.value)
    assert "c4n4ry" not in f"{caught.value} {caught.value!r} {client!r} {client.url}"


def test_a_foreign_key_is_deleted_only_on_request(redis: Redis) -> None:
    client = leasehold.connect(redis.direct)
    redis.do("admin SET a data")
    with pytest.raises(leasehold.InvalidInput, match="foreign"):
        client.force_release("a", reason="stuck")
    assert client.force_release("a", reason="stuck", foreign=True) == 0
    assert not client.is_locked("a")


def test_a_store_without_fencing_tokens_raises(tmp_path: Path) -> None:
    servers = os.environ.get("LEASEHOLD_SERVERS", Path(__file__).parents[2] / ".cache/servers")
    program = Path(servers) / "redis8/bin/redis-server"
    if not program.exists():
        pytest.skip("lua=no requires Redis 8.4: run `make servers`")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    command = [str(program), "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert any("Ready to accept" in line for line in server.stdout or ())
            with leasehold.connect(f"redis://127.0.0.1:{port}?lua=no") as client:
                with client.lock("a") as lease:
                    with pytest.raises(leasehold.Unsupported):
                        _ = lease.fencing_token
                    assert repr(lease) == "<Lease of 'a', held>"
        finally:
            server.kill()
