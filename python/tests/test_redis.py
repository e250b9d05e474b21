"""How a holder is notified if the network to a real Redis server fails.

Leases are renewed by a native thread that Python cannot block. A blocked event loop or a held GIL
therefore does not cause a loss. If a lease is lost during that time, the first check reports it.
"""

from __future__ import annotations

import asyncio
import ctypes
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import leasehold
import pytest
import uvloop
from conftest import (
    TIMEOUT,
    Child,
    Redis,
    Runner,
    collect_garbage,
    eventually,
    first_holder,
    run_script,
    wait_for_waiters,
)
from leasehold import LockLost, LostReason, ReleaseStatus

#: Short enough for a test to wait for expiry.
SHORT_TTL = 1.0
#: For leases that must survive. Tolerates a stall of two thirds of this on a busy machine.
SAFE_TTL = 3.0


@pytest.fixture
def client(redis: Redis) -> leasehold.Client:
    """A client that connects through the fault proxy."""
    return leasehold.connect(redis.url)


@pytest.fixture
def other(redis: Redis) -> leasehold.Client:
    """A client that connects directly and is unaffected by network faults."""
    return leasehold.connect(redis.direct_url)


def hold_gil(seconds: float) -> None:
    """Sleeps in C code without releasing the GIL, so that no other thread runs Python."""
    ctypes.PyDLL(None).usleep(int(seconds * 1e6))


def block_loop(seconds: float) -> None:
    time.sleep(seconds)


RUNNERS = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])

# Each case takes several ttls, so only two of the four combinations run.
BLOCKERS = pytest.mark.parametrize(
    ("run", "block"),
    [(asyncio.run, block_loop), (uvloop.run, hold_gil)],
    ids=["loop", "gil"],
)


# The script delays its release, because the parent cannot send input while it holds the GIL.
HOLDER_SCRIPT = """
import sys, time, leasehold
lease = leasehold.connect(sys.argv[1]).lock("a").acquire()
print("held", lease.fencing_token, flush=True)
input()
time.sleep(float(sys.argv[2]))
lease.release()
"""


def test_handoff_is_confirmed_while_gil_is_held(redis: Redis, other: leasehold.Client) -> None:
    """Otherwise the provisional lease would expire, and the next waiter would be granted first."""
    with Child(HOLDER_SCRIPT, redis.direct_url, "1") as first, ThreadPoolExecutor() as pool:
        assert first.read_line().startswith("held")
        waiting = pool.submit(other.lock("a", wait=TIMEOUT).acquire)
        wait_for_waiters(other, "a", 1)
        with Child(HOLDER_SCRIPT, redis.direct_url, "0") as behind:
            wait_for_waiters(other, "a", 2)
            first.send_line("")
            # Longer than the release delay plus the provisional lease.
            hold_gil(3.5)
            lease = waiting.result()
            lease.release()
            assert int(behind.read_line().split()[1]) > lease.fencing_token
            behind.send_line("")


def test_partition_reports_loss_before_next_grant(
    redis: Redis, client: leasehold.Client, other: leasehold.Client
) -> None:
    lease = client.lock("a", ttl=SHORT_TTL).acquire()
    notifications: list[LostReason] = []
    lease.on_lost(notifications.append)
    granted: list[leasehold.Lease] = []

    def wait() -> None:
        granted.append(other.lock("a", wait=TIMEOUT).acquire())
        # Safety property: the two leases are never valid at the same time.
        assert not lease.is_held()

    waiter = threading.Thread(target=wait)
    waiter.start()
    wait_for_waiters(other, "a")
    redis.command("black-hole")
    assert lease.remaining <= SHORT_TTL
    assert lease.lost.wait(TIMEOUT)
    assert not lease.is_held()
    assert lease.lost_reason is LostReason.STORE_UNREACHABLE
    eventually(lambda: bool(notifications), "the callback")
    assert notifications == [LostReason.STORE_UNREACHABLE]
    waiter.join(TIMEOUT)
    (next_lease,) = granted
    assert next_lease.fencing_token > lease.fencing_token
    redis.command("heal")
    assert lease.release() is ReleaseStatus.LOST
    assert next_lease.is_held()
    assert next_lease.release() is ReleaseStatus.RELEASED


def test_partition_raises_at_end_of_with(redis: Redis, client: leasehold.Client) -> None:
    with pytest.raises(LockLost) as caught:
        with client.lock("a", ttl=SHORT_TTL) as lease:
            redis.command("unplug")
            assert lease.lost.wait(TIMEOUT)
    assert caught.value.reason is LostReason.STORE_UNREACHABLE


@RUNNERS
def test_partition_cancels_async_body(redis: Redis, client: leasehold.Client, run: Runner) -> None:
    async def main() -> None:
        cancelled = True
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=SHORT_TTL):
                redis.command("black-hole")
                await asyncio.sleep(TIMEOUT)
                cancelled = False
        assert caught.value.reason is LostReason.STORE_UNREACHABLE
        assert cancelled

    run(main())


@RUNNERS
def test_grants_are_renewed_while_loop_is_blocked(
    redis: Redis, client: leasehold.Client, other: leasehold.Client, run: Runner
) -> None:
    names = ["a", "b", "c"]
    seen: list[int | None] = []

    def record_holders() -> None:
        # Sleep long enough for any lease that is not renewed to expire.
        time.sleep(2 * SAFE_TTL)
        for name in names:
            holder = first_holder(other.inspect(name))
            seen.append(None if holder is None else holder.fencing_token)

    async def main() -> None:
        # Establish the connection first.
        async with client.lock("warm", ttl=SAFE_TTL):
            pass
        first = await other.lock("b").acquire_async()
        attempts = [client.lock(name, ttl=SAFE_TTL).acquire_async() for name in names]
        tasks = [asyncio.ensure_future(attempt) for attempt in attempts]
        while (await other.inspect_async("b")).waiter_count != 1:
            pass
        tasks.append(asyncio.ensure_future(client.lock("d", ttl=SAFE_TTL).acquire_async()))
        names.append("d")
        release = asyncio.ensure_future(first.release_async())
        await asyncio.sleep(0)
        thread = threading.Thread(target=record_holders)
        thread.start()
        # Block the loop while the responses and the hand-off notification arrive.
        thread.join()
        assert await release is ReleaseStatus.RELEASED
        leases = await asyncio.gather(*tasks)
        # Different tokens would mean that the leases expired undelivered and were acquired again.
        assert [lease.fencing_token for lease in leases] == seen
        for lease in leases:
            assert await lease.release_async() is ReleaseStatus.RELEASED

    run(main())


@RUNNERS
def test_acquire_loop_does_not_starve_other_tasks(other: leasehold.Client, run: Runner) -> None:
    iterations = 0

    async def count_iterations() -> None:
        nonlocal iterations
        while True:
            iterations += 1
            await asyncio.sleep(0)

    async def main() -> None:
        counting = asyncio.ensure_future(count_iterations())
        for _ in range(100):
            async with other.lock("again"):
                pass
        counting.cancel()

    run(main())
    # A fast response may be returned without yielding, but only a few times in a row.
    assert iterations >= 2 * 100 // 16 - 1


def test_blocked_loop_does_not_block_other_threads(redis: Redis, client: leasehold.Client) -> None:
    def acquire_repeatedly() -> None:
        for _ in range(3):
            with client.lock("b", ttl=SAFE_TTL, wait=TIMEOUT):
                pass

    async def main() -> None:
        async with client.lock("warm", ttl=SAFE_TTL):
            pass
        acquire = asyncio.ensure_future(client.lock("a", ttl=SAFE_TTL).acquire_async())
        await asyncio.sleep(0)
        thread = threading.Thread(target=acquire_repeatedly)
        thread.start()
        thread.join(TIMEOUT)
        assert not thread.is_alive()
        assert await (await acquire).release_async() is ReleaseStatus.RELEASED

    asyncio.run(main())


def test_client_is_reusable_after_loop_closes(redis: Redis, client: leasehold.Client) -> None:
    async def main() -> None:
        for _ in range(2):
            async with client.lock("a", ttl=SAFE_TTL):
                pass

    for run in (asyncio.run, uvloop.run, asyncio.run):
        run(main())
        with client.lock("a", ttl=SAFE_TTL):
            pass


@BLOCKERS
def test_blocked_loop_keeps_its_lease(
    redis: Redis,
    client: leasehold.Client,
    other: leasehold.Client,
    run: Runner,
    block: Callable[[float], None],
) -> None:
    async def main() -> None:
        async with client.lock("a", ttl=SAFE_TTL) as lease:
            block(3 * SAFE_TTL)
            assert lease.is_held(), lease.lost_reason
            holder = first_holder(await other.inspect_async("a"))
            assert holder is not None and holder.fencing_token == lease.fencing_token
            # Let delayed callbacks run. None of them may report a loss.
            await asyncio.sleep(0.05)
            assert lease.is_held(), lease.lost_reason

    run(main())


@BLOCKERS
def test_blocked_loop_sees_loss_when_it_resumes(
    redis: Redis, client: leasehold.Client, run: Runner, block: Callable[[float], None]
) -> None:
    async def main() -> None:
        cancelled = True
        with pytest.raises(LockLost) as caught:
            async with client.lock("a", ttl=SHORT_TTL) as lease:
                redis.command("black-hole")
                block(3 * SHORT_TTL)
                assert not lease.is_held(), "the first check must report the loss"
                await asyncio.sleep(TIMEOUT)
                cancelled = False
        assert cancelled
        assert caught.value.reason is LostReason.STORE_UNREACHABLE

    run(main())


def test_lease_survives_while_another_thread_holds_gil(
    redis: Redis, client: leasehold.Client, other: leasehold.Client
) -> None:
    with client.lock("a", ttl=SAFE_TTL) as lease:
        thread = threading.Thread(target=hold_gil, args=(3 * SAFE_TTL,))
        thread.start()
        thread.join()
        assert lease.is_held(), lease.lost_reason
        holder = first_holder(other.inspect("a"))
        assert holder is not None and holder.fencing_token == lease.fencing_token


def test_loss_is_reported_after_gil_is_released(redis: Redis, client: leasehold.Client) -> None:
    lease = client.lock("a", ttl=SHORT_TTL).acquire()
    notifications: list[LostReason] = []
    lease.on_lost(notifications.append)
    redis.command("black-hole")
    hold_gil(3 * SHORT_TTL)
    assert not lease.is_held(), "the first check must report the loss"
    assert lease.lost.wait(TIMEOUT)
    eventually(lambda: bool(notifications), "the callback")
    assert notifications == [LostReason.STORE_UNREACHABLE]


@RUNNERS
def test_starting_a_release_does_not_drop_gil(client: leasehold.Client, run: Runner) -> None:
    """Otherwise a CPU-bound thread could delay every call by a full switch interval."""
    tasks = 200
    iterations = 0
    stop = False
    switches: list[int] = []

    def count_switches() -> None:
        nonlocal iterations
        while not stop:
            iterations += 1
            # Release the GIL explicitly, because the long switch interval prevents preemption.
            time.sleep(0)

    async def acquire_and_release() -> None:
        lock = client.lock("a")
        # The acquire is contended, so the dispatcher resumes this task.
        await lock.__aenter__()
        before = iterations
        aexit = lock.__aexit__(None, None, None)
        switches.append(iterations - before)
        await aexit

    async def main() -> None:
        async with client.lock("a"):
            waiting = [asyncio.create_task(acquire_and_release()) for _ in range(tasks)]
            while (await client.inspect_async("a")).waiter_count < tasks:
                await asyncio.sleep(0)
        await asyncio.gather(*waiting)

    # Finalizers of garbage from other tests could release the GIL.
    collect_garbage()
    interval = sys.getswitchinterval()
    # The other thread now runs only if the GIL is released explicitly.
    sys.setswitchinterval(3600)
    thread = threading.Thread(target=count_switches)
    thread.start()
    try:
        run(main())
    finally:
        stop = True
        thread.join()
        sys.setswitchinterval(interval)
    assert iterations > 0
    assert switches == [0] * tasks


def test_paused_server(redis: Redis, client: leasehold.Client) -> None:
    """A pause shorter than the ttl is harmless. A longer one is reported as a loss."""
    with client.lock("long", ttl=60) as long:
        lease = client.lock("short", ttl=SHORT_TTL).acquire()
        redis.command("pause")
        assert lease.lost.wait(TIMEOUT)
        assert lease.lost_reason is LostReason.STORE_UNREACHABLE
        redis.command("wake")
        assert long.is_held()
        assert lease.release() is ReleaseStatus.LOST
        with client.lock("short", wait=TIMEOUT) as newer:
            assert newer.fencing_token > lease.fencing_token


def test_lock_that_stays_held_at_exit_is_reported(redis: Redis) -> None:
    program = """
        import socket, sys, urllib.parse, leasehold
        lease = leasehold.connect(sys.argv[1]).lock("kept", ttl=3600).acquire()
        url = urllib.parse.urlsplit(sys.argv[1])
        admin = socket.create_connection((url.hostname, url.port))
        admin.sendall(b"CLIENT PAUSE 60000 WRITE\\r\\n")
        admin.recv(5)
        sys.exit(3)
    """
    code, _, errors = run_script(program, redis.direct_url)
    redis.command("admin CLIENT UNPAUSE")
    assert code == 3
    assert errors.count('did not confirm the release of lock "kept"') == 1


def test_server_restart_without_data(redis: Redis, client: leasehold.Client) -> None:
    """The holder is notified of the loss, and the client keeps working."""
    lease = client.lock("a", ttl=SAFE_TTL).acquire()
    redis.command("restart")
    assert lease.lost.wait(TIMEOUT)
    assert lease.lost_reason in (LostReason.EXPIRED, LostReason.SUPERSEDED)
    with client.lock("a", wait=TIMEOUT) as newer:
        assert newer.fencing_token > lease.fencing_token


def test_unreachable_server_error_shows_host_but_not_password(redis: Redis) -> None:
    redis.command("unplug")
    client = leasehold.connect(redis.url.replace("://", "://locks:c4n4ry@"))
    with pytest.raises(leasehold.StoreUnavailable) as caught:
        client.lock("a").acquire()
    assert "127.0.0.1" in str(caught.value)
    assert "c4n4ry" not in f"{caught.value} {caught.value!r} {client!r} {client.url}"


def test_foreign_key_is_deleted_only_on_request(redis: Redis) -> None:
    client = leasehold.connect(redis.direct_url)
    redis.command("admin SET a data")
    with pytest.raises(leasehold.InvalidInput, match="foreign"):
        client.force_release("a", reason="stuck")
    assert client.force_release("a", reason="stuck", foreign=True)
    assert not client.is_locked("a")
