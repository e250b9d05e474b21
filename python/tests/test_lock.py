"""Acquiring and releasing an exclusive lock, and the properties of its lease."""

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
from conftest import collect_garbage, eventually, first_holder, wait_for_waiters, wait_until_free
from leasehold import Lease, LockTimeout, LostReason, ReleaseStatus


def test_with_acquires_and_releases(client: leasehold.Client) -> None:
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


def test_lock_object_supports_sync_and_async_use(client: leasehold.Client) -> None:
    lock = client.lock("a")
    tokens = []
    with lock as lease:
        tokens.append(lease.fencing_token)

    async def main() -> None:
        async with lock as lease:
            tokens.append(lease.fencing_token)
        lease = await lock.acquire_async()
        tokens.append(lease.fencing_token)
        assert await lease.release_async() is ReleaseStatus.RELEASED

    asyncio.run(main())
    lease = lock.acquire()
    tokens.append(lease.fencing_token)
    assert lease.release() is ReleaseStatus.RELEASED
    assert tokens == sorted(set(tokens)), "fencing tokens must increase"


def test_release_returns_status(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    assert lease.release() is ReleaseStatus.RELEASED
    assert lease.release() is ReleaseStatus.ALREADY_RELEASED
    assert repr(lease).endswith("released>")
    lost = client.lock("a", ttl=0.05, renew=False).acquire()
    assert lost.lost.wait(30)
    assert lost.release() is ReleaseStatus.LOST
    assert lost.lost_reason is LostReason.EXPIRED


def test_release_inside_with_is_not_a_loss(client: leasehold.Client) -> None:
    with client.lock("a") as lease:
        assert lease.release() is ReleaseStatus.RELEASED

    async def main() -> None:
        async with client.lock("a") as lease:
            assert await lease.release_async() is ReleaseStatus.RELEASED

    asyncio.run(main())


def test_non_blocking_acquire_returns_none_if_busy(client: leasehold.Client) -> None:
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
    """The one exception is `try_acquire_each`, whose body handles a result for each lock."""
    # A rate limiter's decision is not a context manager.
    classes = [getattr(leasehold, name) for name in leasehold.__all__ if name != "RateLimiter"]
    methods = {name for it in classes if isinstance(it, type) for name in vars(it)}
    assert {name for name in methods if name.startswith("try_")} == {"try_acquire_each"}


def test_lock_release_uses_callers_own_lease(client: leasehold.Client) -> None:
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


def test_lock_release_does_not_mask_error(client: leasehold.Client) -> None:
    lock = client.lock("a")
    lock.acquire()
    with pytest.raises(KeyError):
        try:
            client.force_release("a", reason="a test")
            raise KeyError
        finally:
            lock.release()


def test_wait_times_out(client: leasehold.Client) -> None:
    with client.lock("a"):
        with pytest.raises(LockTimeout) as caught:
            client.lock("a", wait=0.05).acquire()
        with pytest.raises(TimeoutError):
            client.lock("a", wait=0).acquire()
    assert caught.value.name == "a"
    assert caught.value.retryable
    wait_until_free(client, "a")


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


def test_default_ttl_is_thirty_seconds(client: leasehold.Client) -> None:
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


def test_inspect_and_list_show_holders_and_waiters(client: leasehold.Client) -> None:
    with client.lock("job:1", note="nightly run"), client.lock("job:2"), client.lock("other"):
        waiter = threading.Thread(target=lambda: client.lock("job:1", wait=30).acquire().release())
        waiter.start()
        wait_for_waiters(client, "job:1")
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
    waiter.join(60)

    async def main() -> None:
        async with client.lock("job:1"):
            assert first_holder(await client.inspect_async("job:1")) is not None
            assert await client.is_locked_async("job:1")
            assert [lock.name for lock in await client.list_async()] == ["job:1"]
        await client.ping_async()

    asyncio.run(main())
    client.ping()


def test_owners_compare_by_id(client: leasehold.Client) -> None:
    owner = client.new_owner()
    assert owner == leasehold.Owner(owner.id)
    assert owner != client.new_owner()
    with client.lock("a", owner=owner) as lease:
        assert lease.owner == owner


def test_lock_object_is_shared_between_threads(client: leasehold.Client) -> None:
    lock = client.lock("a", wait=60)
    inside = 0
    max_inside = 0
    tokens: list[int] = []

    def work() -> None:
        nonlocal inside, max_inside
        for _ in range(5):
            with lock as lease:
                inside += 1
                max_inside = max(max_inside, inside)
                tokens.append(lease.fencing_token)
                inside -= 1

    threads = [threading.Thread(target=work) for _ in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert max_inside == 1
    assert len(tokens) == 30
    assert tokens == sorted(set(tokens))


def test_each_thread_releases_its_own_lease(client: leasehold.Client) -> None:
    """Thread A loses its lease and B acquires through the same object. A's exit must not release
    B's lease."""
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


def test_exit_on_another_thread(client: leasehold.Client) -> None:
    """Web frameworks enter and exit a context manager on different threads of a pool."""
    lock = client.lock("a")
    lock.__enter__()
    thread = threading.Thread(target=lambda: lock.__exit__(None, None, None))
    thread.start()
    thread.join(60)
    assert not client.is_locked("a")


def test_exit_without_enter_raises(client: leasehold.Client) -> None:
    with pytest.raises(RuntimeError, match="not entered"):
        client.lock("a").__exit__(None, None, None)

    async def main() -> None:
        with pytest.raises(RuntimeError, match="not entered"):
            await client.lock("a").__aexit__(None, None, None)

    asyncio.run(main())


def test_body_error_propagates_and_releases(client: leasehold.Client) -> None:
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
def test_unreachable_lease_stays_held_with_one_warning(kind: str) -> None:
    client = leasehold.connect("memory://")
    with pytest.warns(RuntimeWarning, match="never released") as warned:
        UNREACHABLE[kind](client)
        collect_garbage()
    assert len(warned) == 1
    # Longer than the store keeps a lease that is not renewed.
    waiter = client.semaphore("a", 1, wait=2) if kind == "barrier" else client.lock("a", wait=2)
    with pytest.raises(LockTimeout):
        waiter.acquire()
    client.close()


def test_lock_keeps_discarded_lease_reachable(client: leasehold.Client) -> None:
    lock = client.lock("a")
    if lock.acquire(blocking=False):
        collect_garbage()
        assert client.is_locked("a")
        lock.release()
    assert not client.is_locked("a")


@pytest.mark.parametrize("copy_function", [copy.copy, copy.deepcopy, pickle.dumps])
def test_lease_cannot_be_copied(
    client: leasehold.Client, copy_function: Callable[[Lease], object]
) -> None:
    with client.lock("a") as lease:
        with pytest.raises(TypeError, match="detach"):
            copy_function(lease)
        collect_garbage()
        assert lease.is_held()


def test_dropping_released_lease_does_not_warn(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    lease.release()
    del lease
    gc.collect()


def test_close_ends_leases_and_waits(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    errors: list[BaseException] = []

    def wait() -> None:
        try:
            client.lock("a", wait=60).acquire()
        except leasehold.ShutDown as error:
            errors.append(error)

    waiter = threading.Thread(target=wait)
    waiter.start()
    wait_for_waiters(client, "a")
    assert not client.close(10), "the lease was not released"
    waiter.join(60)
    assert errors
    assert lease.lost_reason is LostReason.SHUTDOWN
    assert not lease.is_held()
    with pytest.raises(leasehold.ShutDown):
        client.ping()


def test_busy_interpreter_does_not_block_renewal(client: leasehold.Client) -> None:
    """Renewal does not need the GIL, which this thread holds for two ttls."""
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


def test_loss_is_visible_by_polling(client: leasehold.Client) -> None:
    lease = client.lock("a", ttl=1, renew=False).acquire()
    assert not lease.lost.is_set()
    eventually(lease.lost.is_set, "the lease to expire")
    assert not lease.is_held()
    with pytest.raises(leasehold.LockLost) as caught:
        lease.check()
    assert caught.value.reason is LostReason.EXPIRED
    assert caught.value.name == "a"


def test_client_context_manager_closes_client(url: str) -> None:
    with leasehold.connect(url) as client:
        first = client.lock("a").acquire()

    async def main() -> Lease:
        async with leasehold.connect(url) as client:
            return await client.lock("b").acquire_async()

    assert first.lost_reason is asyncio.run(main()).lost_reason is LostReason.SHUTDOWN


def test_min_hold_outlasts_the_release_unless_it_is_cancelled(client: leasehold.Client) -> None:
    with client.lock("a", min_hold="30s"), client.lock("b", min_hold="30s") as lease:
        lease.cancel_min_hold()
    assert (client.is_locked("a"), client.is_locked("b")) == (True, False)
