"""Read-write locks, semaphores and owners with `threading` and `asyncio`. The behaviour that all
languages share is tested in testkit/scenarios/."""

from __future__ import annotations

import asyncio
import threading

import leasehold
import pytest
from conftest import TIMEOUT, wait_for_waiters, wait_until_free


@pytest.fixture(name="client")
def _client(each_client: leasehold.Client) -> leasehold.Client:
    return each_client


def test_readers_share_and_writer_excludes(client: leasehold.Client) -> None:
    prices = client.rwlock("prices", ttl=5)
    with prices.read() as one, prices.read() as other:
        assert one.epoch == other.epoch is not None
        assert (one.mode, other.mode) == (leasehold.LockMode.SHARED, leasehold.LockMode.SHARED)
        assert prices.write().acquire(blocking=False) is None
        third = prices.read()
        assert third.acquire(blocking=False)
        third.release()
    with prices.write() as writer:
        assert (writer.mode, writer.epoch) == (leasehold.LockMode.EXCLUSIVE, None)
        assert one.epoch is not None and writer.fencing_token > one.epoch
        assert prices.read().acquire(blocking=False) is None
    wait_until_free(client, "prices")
    assert repr(prices) == "<RwLock 'prices'>"


def test_writer_excludes_other_tasks(client: leasehold.Client) -> None:
    prices = client.rwlock("prices", wait=TIMEOUT)
    reading = writing = 0

    async def reader() -> None:
        nonlocal reading
        async with prices.read():
            reading += 1
            assert not writing
            await asyncio.sleep(0)
            reading -= 1

    async def writer() -> None:
        nonlocal writing
        async with prices.write() as lease:
            writing += 1
            assert (reading, writing) == (0, 1)
            await asyncio.sleep(0)
            writing -= 1
            await lease.downgrade_async()
            assert not writing

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            for index in range(60):
                group.create_task(writer() if index % 6 == 0 else reader())

    asyncio.run(main())
    wait_until_free(client, "prices")


def test_semaphore_limits_concurrent_threads(client: leasehold.Client) -> None:
    slots = client.semaphore("slots", 3, wait=TIMEOUT)
    inside = max_inside = 0
    lock = threading.Lock()
    full = threading.Barrier(3)

    def work() -> None:
        nonlocal inside, max_inside
        with slots as lease:
            assert lease.mode is leasehold.LockMode.PERMITS
            with lock:
                inside += 1
                max_inside = max(max_inside, inside)
            # The barrier opens only if three threads hold a permit concurrently.
            full.wait(TIMEOUT)
            with lock:
                inside -= 1

    threads = [threading.Thread(target=work) for _ in range(12)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT)
    assert (inside, max_inside) == (0, 3)
    wait_until_free(client, "slots")


def test_weighted_permits(client: leasehold.Client) -> None:
    slots = client.semaphore("slots", 10)
    assert slots.capacity == 10
    with slots.permits(7):
        assert slots.permits(4).acquire(blocking=False) is None
        three = slots.permits(3)
        assert three.acquire(blocking=False)
        three.release()
    with client.semaphore("slots", 10).permits(10):
        pass


@pytest.mark.parametrize(
    ("count", "capacity"), [(0, 3), (4, 3), (1, 0), (1 << 32, 3), (1, 1 << 32), (-1, 3)]
)
def test_out_of_range_permits_are_rejected(
    client: leasehold.Client, count: int, capacity: int
) -> None:
    with pytest.raises(leasehold.InvalidInput, match=str(count) + "|" + str(capacity)):
        client.semaphore("slots", capacity).permits(count).acquire()


@pytest.mark.parametrize("count", [True, 1.0, "1", None])
def test_non_integer_permits_are_rejected(client: leasehold.Client, count: object) -> None:
    with pytest.raises(TypeError):
        client.semaphore("slots", 3).permits(count)  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        client.semaphore("slots", count)  # type: ignore[arg-type]


def test_invalid_options_are_rejected(client: leasehold.Client) -> None:
    with pytest.raises(TypeError):
        client.rwlock("prices", ttl=[1])  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        client.semaphore(7, 3)  # type: ignore[arg-type]
    with pytest.raises(leasehold.InvalidInput):
        client.rwlock("").read().acquire()


def test_owner_reacquires_reentrantly(client: leasehold.Client) -> None:
    owner = client.new_owner()
    lock = client.lock("a", owner=owner)
    with lock as outer:
        with lock as inner:
            assert inner.fencing_token == outer.fencing_token
        assert client.is_locked("a")
        assert client.lock("a").acquire(blocking=False) is None
    wait_until_free(client, "a")


def test_force_release_revokes_lease(client: leasehold.Client) -> None:
    with pytest.raises(leasehold.LockLost) as caught, client.lock("a", ttl=3) as lease:
        assert (
            client.force_release("a", reason="a test", fencing_token=lease.fencing_token + 1)
            is False
        )
        assert client.force_release("a", reason="a test")
        assert lease.lost.wait(TIMEOUT)
    assert caught.value.reason == "revoked"
    assert asyncio.run(client.force_release_async("a", reason="a test")) is False
    with pytest.raises(TypeError):
        client.force_release("a", reason=None)  # type: ignore[arg-type]


def test_with_raises_after_unnoticed_force_release(client: leasehold.Client) -> None:
    """No renewal has detected the loss yet, so the release at the end of the block reports it."""
    with pytest.raises(leasehold.LockLost) as caught, client.lock("a") as lease:
        assert client.force_release("a", reason="a test")
    assert caught.value.reason == lease.lost_reason == "revoked"

    async def main() -> None:
        async with client.lock("a"):
            await client.force_release_async("a", reason="a test")

    with pytest.raises(leasehold.LockLost):
        asyncio.run(main())


def test_deadlock_error_describes_cycle(client: leasehold.Client) -> None:
    one, two = client.new_owner(), client.new_owner()
    first, second = client.lock("a", owner=one).acquire(), client.lock("b", owner=two).acquire()
    granted = threading.Event()

    def wait() -> None:
        with client.lock("b", owner=one, note="the first"):
            granted.set()

    thread = threading.Thread(target=wait)
    thread.start()
    wait_for_waiters(client, "b")
    with pytest.raises(leasehold.Deadlock) as raised:
        client.lock("a", owner=two).acquire()
    own, other = raised.value.cycle
    assert 'waits for lock "a", held by python process' in own
    assert '(the first) waits for lock "b"' in other
    second.release()
    thread.join(TIMEOUT)
    assert granted.is_set()
    first.release()


def test_resize_changes_capacity(client: leasehold.Client) -> None:
    slots = client.semaphore("slots", 2)
    both = slots.permits(2).acquire()
    granted: list[leasehold.Lease] = []
    waiter = threading.Thread(target=lambda: granted.append(slots.acquire()))
    waiter.start()
    wait_for_waiters(client, "slots")
    first = slots.resize(3)
    waiter.join(TIMEOUT)
    assert granted[0].is_held()
    # An acquire with the old capacity uses the new one, but a resize from it is rejected.
    assert slots.permits(1).acquire(blocking=False) is None
    assert client.semaphore("slots", 3).permits(1).acquire(blocking=False) is None
    with pytest.raises(leasehold.InvalidInput, match="3"):
        slots.resize(5)
    with pytest.raises(leasehold.InvalidInput, match="3"):
        client.semaphore("slots", 4).acquire()
    with pytest.raises(leasehold.InvalidInput):
        client.semaphore("slots", 3).resize(0)

    async def resize_again() -> None:
        assert await client.semaphore("slots", 3).resize_async(4) > first
        async with slots as lease:
            assert lease.is_held()

    asyncio.run(resize_again())
    both.release()
    granted[0].release()
    wait_until_free(client, "slots")
