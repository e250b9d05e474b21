"""Taking and giving back: the ways to take one lock object, and what a lease says."""

from __future__ import annotations

import asyncio
import copy
import gc
import pickle
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import leasehold
import pytest
from conftest import collected, eventually, first_holder, nothing_left, queued
from leasehold import Lease, LockTimeout, LostReason, ReleaseStatus


def test_with_takes_and_gives_back(client: leasehold.Client) -> None:
    with client.lock("a") as lease:
        assert lease.is_held()
        assert client.is_locked("a")
        assert lease.name == "a"
        assert lease.fencing_token > 0
        assert lease.owner is None
        assert lease.lost_reason is None
        lease.check()
    assert not lease.is_held()
    assert not client.is_locked("a")


def test_one_lock_object_serves_all_ways(client: leasehold.Client) -> None:
    lock = client.lock("a")
    fences = []
    with lock as lease:
        fences.append(lease.fencing_token)

    async def main() -> None:
        async with lock as lease:
            fences.append(lease.fencing_token)
        lease = await lock.acquire_async()
        fences.append(lease.fencing_token)
        assert await lease.release_async() is ReleaseStatus.RELEASED

    asyncio.run(main())
    lease = lock.acquire()
    fences.append(lease.fencing_token)
    assert lease.release() is ReleaseStatus.RELEASED
    assert fences == sorted(set(fences)), "fences must grow"


def test_release_tells_what_happened(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    assert lease.release() is ReleaseStatus.RELEASED
    assert lease.release() is ReleaseStatus.ALREADY_RELEASED
    assert repr(lease).endswith("released>")
    lost = client.lock("a", ttl=0.05, renew=False).acquire()
    assert lost.lost.wait(30)
    assert lost.release() is ReleaseStatus.LOST
    assert lost.lost_reason is LostReason.EXPIRED


def test_released_inside_the_scope_is_no_loss(client: leasehold.Client) -> None:
    with client.lock("a") as lease:
        assert lease.release() is ReleaseStatus.RELEASED

    async def main() -> None:
        async with client.lock("a") as lease:
            assert await lease.release_async() is ReleaseStatus.RELEASED

    asyncio.run(main())


def test_a_non_blocking_acquire_returns_none_if_busy(client: leasehold.Client) -> None:
    lock, other = client.lock("a"), client.lock("a")
    assert isinstance(lock.acquire(blocking=False), Lease)
    assert other.acquire(blocking=False) is None
    with pytest.raises(RuntimeError, match="not acquired"):
        other.release()
    assert lock.release() is leasehold.ReleaseStatus.RELEASED

    async def main() -> None:
        assert await lock.acquire_async(blocking=False)
        assert await other.acquire_async(blocking=False) is None
        assert await lock.release_async() is leasehold.ReleaseStatus.RELEASED

    asyncio.run(main())
    assert not client.is_locked("a")


def test_no_context_manager_can_run_its_body_without_the_lock() -> None:
    """Only `try_acquire_each` remains, whose body exists to handle a result per lock."""
    classes = [getattr(leasehold, name) for name in leasehold.__all__]
    methods = {name for it in classes if isinstance(it, type) for name in vars(it)}
    assert {name for name in methods if name.startswith("try_")} == {"try_acquire_each"}


def test_release_through_the_lock_takes_the_callers_own_lease(client: leasehold.Client) -> None:
    lock = client.lock("a", ttl=3600)
    lost = lock.acquire()
    client.force_release("a", reason="a test")
    with ThreadPoolExecutor(1) as pool:
        successor = pool.submit(lock.acquire).result(60)
        with pytest.raises(leasehold.LockLost):
            lock.release()
        assert (lost.is_held(), successor.is_held()) == (False, True)
    # As with threading.Lock, another thread may release.
    assert lock.release() is leasehold.ReleaseStatus.RELEASED


def test_release_through_the_lock_masks_no_error(client: leasehold.Client) -> None:
    lock = client.lock("a")
    lock.acquire()
    with pytest.raises(KeyError):
        try:
            client.force_release("a", reason="a test")
            raise KeyError
        finally:
            lock.release()


def test_wait_runs_out(client: leasehold.Client) -> None:
    with client.lock("a"):
        with pytest.raises(LockTimeout) as caught:
            client.lock("a", wait=0.05).acquire()
        with pytest.raises(TimeoutError):
            client.lock("a", wait=0).acquire()
    assert caught.value.name == "a"
    assert caught.value.retryable
    nothing_left(client, "a")


def test_wait_ends_with_the_grant(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    got: list[int] = []

    def wait() -> None:
        with client.lock("a", wait=30) as next_lease:
            got.append(next_lease.fencing_token)

    waiter = threading.Thread(target=wait)
    waiter.start()
    queued(client, "a")
    lease.release()
    waiter.join(60)
    assert got and got[0] > lease.fencing_token


def test_durations_may_be_timedeltas(client: leasehold.Client) -> None:
    lock = client.lock(
        "a", ttl=timedelta(minutes=1), wait=timedelta(0), max_hold=timedelta(hours=1)
    )
    with lock as lease:
        assert 30 < lease.remaining <= 60
        lease.check(timedelta(seconds=30))
        lease.extend(timedelta(minutes=5))
        assert 60 < lease.remaining <= 300
        with pytest.raises(leasehold.LockLost):
            lease.check(timedelta(hours=1))
        assert lease.is_held()
    assert lease.remaining == 0.0


def test_the_default_ttl_is_thirty_seconds(client: leasehold.Client) -> None:
    with client.lock("a"):
        holder = first_holder(client.inspect("a"))
        assert holder is not None
        assert 25 < holder.remaining_ttl <= 30


def test_extend_async(client: leasehold.Client) -> None:
    async def main() -> None:
        async with client.lock("a", ttl=10) as lease:
            await lease.extend_async(100)
            assert lease.remaining > 50

    asyncio.run(main())


def test_people_see_who_holds_and_waits(client: leasehold.Client) -> None:
    with client.lock("job:1", note="nightly run"), client.lock("job:2"), client.lock("other"):
        stop = threading.Thread(target=lambda: client.lock("job:1", wait=30).acquire().release())
        stop.start()
        queued(client, "job:1")
        info = client.inspect("job:1")
        (holder,) = info.holders
        assert holder.client.language == "python"
        assert holder.client.note == "nightly run"
        assert holder.client.pid > 0
        assert info.waiters[0].client.pid == holder.client.pid
        assert holder.store_ttl > holder.remaining_ttl
        assert [lock.name for lock in client.list("job:")] == ["job:1", "job:2"]
        assert [lock.name for lock in client.list("job:", after="job:1")] == ["job:2"]
        assert len(client.list(limit=1)) == 1
    stop.join(60)

    async def main() -> None:
        async with client.lock("job:1"):
            assert first_holder(await client.inspect_async("job:1")) is not None
            assert await client.is_locked_async("job:1")
            assert [lock.name for lock in await client.list_async()] == ["job:1"]
        await client.ping_async()

    asyncio.run(main())
    client.ping()


def test_owner_is_an_identity(client: leasehold.Client) -> None:
    owner = client.new_owner()
    assert owner == leasehold.Owner(owner.id)
    assert owner != client.new_owner()
    with client.lock("a", owner=owner) as lease:
        assert lease.owner == owner


def test_one_lock_object_in_many_threads(client: leasehold.Client) -> None:
    lock = client.lock("a", wait=60)
    inside = 0
    most = 0
    fences: list[int] = []

    def work() -> None:
        nonlocal inside, most
        for _ in range(5):
            with lock as lease:
                inside += 1
                most = max(most, inside)
                fences.append(lease.fencing_token)
                inside -= 1

    threads = [threading.Thread(target=work) for _ in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert most == 1
    assert len(fences) == 30
    assert fences == sorted(set(fences))


def test_each_thread_leaves_its_own_scope(client: leasehold.Client) -> None:
    """A's lease is lost, B is granted through the same object, A leaves: B must keep its lease."""
    lock = client.lock("a", ttl=2, renew=False, wait=30)
    entered, leave = threading.Event(), threading.Event()
    kept: list[Lease] = []

    def second() -> None:
        with lock as lease:
            lease.extend(60)
            kept.append(lease)
            entered.set()
            leave.wait(60)

    thread = threading.Thread(target=second)
    with pytest.raises(leasehold.LockLost):
        with lock:
            thread.start()
            assert entered.wait(60)
    assert kept[0].is_held()
    leave.set()
    thread.join(60)


def test_left_on_another_thread(client: leasehold.Client) -> None:
    """Web frameworks enter and leave a context manager on different threads of a pool."""
    lock = client.lock("a")
    lock.__enter__()
    thread = threading.Thread(target=lambda: lock.__exit__(None, None, None))
    thread.start()
    thread.join(60)
    assert not client.is_locked("a")


def test_leaving_what_was_not_entered(client: leasehold.Client) -> None:
    with pytest.raises(RuntimeError, match="not entered"):
        client.lock("a").__exit__(None, None, None)

    async def main() -> None:
        with pytest.raises(RuntimeError, match="not entered"):
            await client.lock("a").__aexit__(None, None, None)

    asyncio.run(main())


def test_the_bodys_error_passes(client: leasehold.Client) -> None:
    with pytest.raises(ZeroDivisionError):
        with client.lock("a"):
            _ = 1 // 0
    assert not client.is_locked("a")

    async def main() -> None:
        with pytest.raises(ZeroDivisionError):
            async with client.lock("a"):
                _ = 1 // 0

    asyncio.run(main())
    assert not client.is_locked("a")


UNREACHABLE: dict[str, Callable[[leasehold.Client], object]] = {
    "lock": lambda client: client.lock("a", ttl=1).acquire(),
    "multi": lambda client: client.multi_lock([client.lock("a", ttl=1), "b"]).acquire(),
    "each": lambda client: client.try_acquire_each([client.lock("a", ttl=1), "b"]).acquire(),
    "leader": lambda client: client.election("a").campaign(ttl=1).acquire(),
    "barrier": lambda client: client.double_barrier("a", 1, ttl=1).enter(),
}


@pytest.mark.parametrize("kind", UNREACHABLE)
def test_an_unreachable_lease_stays_held_with_one_warning(kind: str) -> None:
    client = leasehold.connect("memory://")
    with pytest.warns(RuntimeWarning, match="never released") as warned:
        UNREACHABLE[kind](client)
        collected()
    assert len(warned) == 1
    # Longer than the store keeps a lease that is not renewed.
    waiter = client.semaphore("a", 1, wait=2) if kind == "barrier" else client.lock("a", wait=2)
    with pytest.raises(LockTimeout):
        waiter.acquire()
    client.close()


def test_a_lock_keeps_the_lease_that_its_caller_discards(client: leasehold.Client) -> None:
    lock = client.lock("a")
    if lock.acquire(blocking=False):
        collected()
        assert client.is_locked("a")
        lock.release()
    assert not client.is_locked("a")


@pytest.mark.parametrize("copied", [copy.copy, copy.deepcopy, pickle.dumps])
def test_a_lease_is_not_copied(client: leasehold.Client, copied: Callable[[Lease], object]) -> None:
    with client.lock("a") as lease:
        with pytest.raises(TypeError, match="detach"):
            copied(lease)
        collected()
        assert lease.is_held()


def test_a_released_lease_goes_quietly(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    lease.release()
    del lease
    gc.collect()


def test_shutdown_ends_everything(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    refused: list[BaseException] = []

    def wait() -> None:
        try:
            client.lock("a", wait=60).acquire()
        except leasehold.ShutDown as error:
            refused.append(error)

    waiter = threading.Thread(target=wait)
    waiter.start()
    queued(client, "a")
    assert client.close(10)
    waiter.join(60)
    assert refused
    assert lease.lost_reason is LostReason.SHUTDOWN
    assert not lease.is_held()
    with pytest.raises(leasehold.ShutDown):
        client.ping()


def test_a_held_lock_is_renewed(client: leasehold.Client) -> None:
    """Long past its ttl, with nothing of Python's running: another has to wait in vain."""
    with client.lock("a", ttl=4) as lease:
        with pytest.raises(LockTimeout):
            client.lock("a", wait=8).acquire()
        assert lease.is_held()


def test_a_busy_interpreter_costs_no_lease(client: leasehold.Client) -> None:
    """Renewal needs nothing of the interpreter: here it never yields for two ttls."""
    import sys
    import time

    with client.lock("a", ttl=4) as lease:
        interval = sys.getswitchinterval()
        sys.setswitchinterval(100)
        try:
            end = time.monotonic() + 8
            while time.monotonic() < end:
                pass
        finally:
            sys.setswitchinterval(interval)
        assert lease.is_held()


def test_a_loss_is_seen_without_waiting(client: leasehold.Client) -> None:
    lease = client.lock("a", ttl=1, renew=False).acquire()
    assert not lease.lost.is_set()
    eventually(lease.lost.is_set, "the fixed term ended")
    assert not lease.is_held()
    with pytest.raises(leasehold.LockLost) as caught:
        lease.check()
    assert caught.value.reason is LostReason.EXPIRED
    assert caught.value.name == "a"


def test_leaving_a_clients_block_closes_it(url: str) -> None:
    with leasehold.connect(url) as client:
        first = client.lock("a").acquire()

    async def main() -> Lease:
        async with leasehold.connect(url) as client:
            return await client.lock("a", wait=30).acquire_async()

    assert first.lost_reason is asyncio.run(main()).lost_reason is LostReason.SHUTDOWN


def test_min_hold_outlasts_the_release_unless_it_is_cancelled(client: leasehold.Client) -> None:
    with client.lock("a", min_hold="30s"), client.lock("b", min_hold="30s") as lease:
        lease.cancel_min_hold()
    assert (client.is_locked("a"), client.is_locked("b")) == (True, False)


def test_max_queue_rejects_a_further_waiter(client: leasehold.Client) -> None:
    with ThreadPoolExecutor(1) as pool, client.lock("a"):
        pool.submit(lambda: client.lock("a", wait=60).acquire().release())
        queued(client, "a")
        with pytest.raises(leasehold.QueueFull):
            client.lock("a", max_queue=1).acquire()
