"""The Python API of multi-locks. The behaviour is tested in core/tests/api/multi_lock.rs."""

from __future__ import annotations

import asyncio
import gc
import queue
import threading

import leasehold
import pytest
from conftest import TIMEOUT, eventually, first_holder, wait_for_waiters, wait_until_free

NAMES = ["d", "b", "a", "c"]


@pytest.fixture(name="client")
def _client(each_client: leasehold.Client) -> leasehold.Client:
    return each_client


def held_names(client: leasehold.Client) -> list[str]:
    return [info.name for info in client.list()]


def test_with_holds_all_locks(client: leasehold.Client) -> None:
    locks = client.multi_lock(NAMES)
    with locks as leases:
        assert [lease.name for lease in leases] == NAMES
        assert len(leases) == 4
        assert held_names(client) == sorted(NAMES)
        assert leases.is_held()
        assert 10 < leases.remaining <= 30
        for lease in leases:
            holder = first_holder(client.inspect(lease.name))
            assert holder is not None
            assert holder.fencing_token == lease.fencing_token
        assert leases[1].name == "b"
        assert [lease.name for lease in leases[2:]] == ["a", "c"]
        leases.check(20)
        leases.extend(60)
        assert leases[3].remaining > 50
        assert client.multi_lock(["x", "a"]).acquire(blocking=False) is None
        assert held_names(client) == sorted(NAMES), "x must not be acquired"
        assert leases.lost_reason is None
    assert repr(leases) == "<MultiLease of 'd, b, a, c', released>"
    wait_until_free(client, "a")
    assert held_names(client) == []
    assert repr(locks) == "<MultiLock 'd, b, a, c'>"
    assert leases.release() is leasehold.ReleaseStatus.ALREADY_RELEASED


def test_lock_modes_can_be_mixed(client: leasehold.Client) -> None:
    mixed = [
        client.rwlock("prices").read(),
        client.semaphore("slots", 5).permits(2),
        client.lock("alone", ttl=60, note="mixed"),
    ]
    with client.multi_lock(mixed, wait=5) as leases:
        assert [str(lease.mode) for lease in leases] == ["shared", "permits", "exclusive"]
        assert leases[2].remaining > 30
        reads = client.multi_lock([client.rwlock("prices").read()])
        assert reads.acquire(blocking=False)
        reads.release()


def test_single_lease_can_be_released(client: leasehold.Client) -> None:
    leases = client.multi_lock(NAMES).acquire()
    assert leases[1].release() is leasehold.ReleaseStatus.RELEASED
    assert held_names(client) == ["a", "c", "d"]
    assert not leases.is_held()
    assert leases.release() is leasehold.ReleaseStatus.RELEASED
    assert held_names(client) == []


def test_unpacked_leases_stay_held(client: leasehold.Client) -> None:
    one, other = client.multi_lock(["a", "b"]).acquire()
    gc.collect()
    assert (one.is_held(), other.is_held()) == (True, True)
    assert one.release() is leasehold.ReleaseStatus.RELEASED
    assert other.is_held()
    other.release()


def test_timeout_acquires_nothing(client: leasehold.Client) -> None:
    with client.lock("c"):
        with pytest.raises(leasehold.LockTimeout) as raised:
            client.multi_lock(NAMES, wait=0.05).acquire()
        assert raised.value.name == "d, b, a, c"
        assert held_names(client) == ["c"]
        assert client.multi_lock(NAMES).acquire(blocking=False) is None


def test_losing_one_lease_loses_the_multi_lease(client: leasehold.Client) -> None:
    reasons: list[leasehold.LostReason] = []
    notified = threading.Event()

    def lost(reason: leasehold.LostReason) -> None:
        reasons.append(reason)
        notified.set()

    def work() -> None:
        short = client.lock("b", ttl=0.3, renew=False)
        with client.multi_lock(["a", short]) as leases:
            leases.on_lost(lost)
            assert leases.lost.wait(TIMEOUT)
            assert not leases.is_held()
            assert leases[0].is_held()

    with pytest.raises(leasehold.LockLost) as raised:
        work()
    assert raised.value.reason is leasehold.LostReason.EXPIRED
    assert "b" in str(raised.value)
    assert notified.wait(TIMEOUT)
    assert reasons == [leasehold.LostReason.EXPIRED]
    wait_until_free(client, "a")


def test_member_callbacks_are_independent(client: leasehold.Client) -> None:
    """A callback survives the drop of its `Lease` object and the release of another member."""
    reasons: queue.Queue[leasehold.LostReason] = queue.Queue()
    short = client.lock("a", ttl=0.3, renew=False)
    leases = client.multi_lock([short, "b", "c"]).acquire()
    leases[0].on_lost(reasons.put)
    leases[1].on_release_requested(lambda _: leases[1].release())
    leases[2].release()
    assert leases.lost.wait(TIMEOUT), "the remaining members can still be lost"
    assert reasons.get(timeout=TIMEOUT) is leasehold.LostReason.EXPIRED
    result = client.request_release("b", reason="now", grace_period=TIMEOUT)
    assert result.status is leasehold.RequestReleaseStatus.RELEASED
    leases.release()


def test_releasing_all_ends_lost_wait_of_member(client: leasehold.Client) -> None:
    leases = client.multi_lock(["a", "b"]).acquire()
    lost = leases[0].lost
    results: list[bool] = []
    # A daemon thread, so that a hung wait cannot block the test process from exiting.
    waiter = threading.Thread(target=lambda: results.append(lost.wait()), daemon=True)
    waiter.start()
    eventually(lambda: lost._queue is not None, "the wait to start")
    leases.release()
    waiter.join(TIMEOUT)
    assert results == [False]


def test_body_error_is_not_masked(client: leasehold.Client) -> None:
    with pytest.raises(KeyError), client.multi_lock(NAMES):
        raise KeyError("own")
    assert held_names(client) == []


def test_async_with(client: leasehold.Client) -> None:
    async def work() -> None:
        async with client.multi_lock(NAMES) as leases:
            assert leases.is_held()
            waiting = asyncio.create_task(client.multi_lock(["a", "z"]).acquire_async())
            await asyncio.to_thread(wait_for_waiters, client, "a")
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
        # The cancelled waiter may have been granted the lock before the cancellation arrived.
        await asyncio.to_thread(wait_until_free, client, "a")
        # Losing one lease cancels the body.
        short = client.lock("a", ttl=0.3, renew=False)
        with pytest.raises(leasehold.LockLost):
            async with client.multi_lock([short, "b"]):
                await asyncio.sleep(TIMEOUT)

    asyncio.run(work())
    wait_until_free(client, "b")


def test_invalid_arguments_are_rejected(client: leasehold.Client) -> None:
    invalid: object
    for invalid in ("abc", [7], [None], [client.rwlock("a")]):
        with pytest.raises(TypeError, match="lock"):
            client.multi_lock(invalid)  # type: ignore[arg-type]
    other = leasehold.connect("memory://")
    with pytest.raises(leasehold.InvalidInput, match="another client"):
        client.multi_lock([other.lock("a")])
    for names, message in (
        (["a", "b", "a"], "in the list twice"),
        (["a", ""], "name"),
        ([str(number) for number in range(1001)], "1001 locks at once"),
    ):
        with pytest.raises(leasehold.InvalidInput, match=message):
            client.multi_lock(names).acquire()
    with pytest.raises(leasehold.InvalidInput):
        client.multi_lock(["a"], wait=-1).acquire()
    assert held_names(client) == []
    with client.multi_lock([]) as none:
        assert len(none) == 0
        assert none.is_held()


def test_try_acquire_each_returns_result_per_lock(client: leasehold.Client) -> None:
    other = client.lock("b").acquire()
    attempt = client.try_acquire_each(["a", "b", client.lock("c", ttl=60)])
    with attempt as each:
        assert len(each) == 3
        one, none, three = each
        assert none is None
        assert isinstance(one, leasehold.Lease)
        assert isinstance(three, leasehold.Lease)
        assert [lease.name for lease in each.leases] == ["a", "c"]
        assert three.remaining > 30
        assert each[1] is None
        assert [type(item) for item in each[:2]] == [leasehold.Lease, type(None)]
        # One lease can be released before the others.
        assert one.release() is leasehold.ReleaseStatus.RELEASED
        assert held_names(client) == ["b", "c"]
        assert three.is_held()
    assert held_names(client) == ["b"]
    assert (repr(attempt), repr(each)) == (
        "<TryAcquireEach 'a, b, c'>",
        "<AcquireResults of 'a, c', released>",
    )
    with client.try_acquire_each(["b"]) as nothing:
        assert nothing.leases == []
        assert not nothing and not nothing.is_held()
        with pytest.raises(leasehold.LockLost):
            nothing.check()
        assert nothing[0] is None
    other.release()


def test_try_acquire_each_isolates_errors(client: leasehold.Client) -> None:
    with client.semaphore("slots", 2), client.try_acquire_each(["a", "slots"]) as each:
        assert each.leases == [each[0]]
        with pytest.raises(leasehold.InvalidInput) as raised:
            list(each)
        assert each.errors == {"slots": raised.value}
        assert raised.value.name == "slots"
    for names in (["a", "b", "a"], ["a", ""]):
        with pytest.raises(leasehold.InvalidInput):
            client.try_acquire_each(names).acquire()
    assert held_names(client) == []


def test_try_acquire_each_async(client: leasehold.Client) -> None:
    async def work() -> None:
        async with client.try_acquire_each(NAMES) as each:
            assert len(each.leases) == 4
        assert held_names(client) == []
        short = client.lock("a", ttl=0.3, renew=False)
        with pytest.raises(leasehold.LockLost):
            async with client.try_acquire_each([short, "b"]):
                await asyncio.sleep(TIMEOUT)

    asyncio.run(work())
    wait_until_free(client, "b")
