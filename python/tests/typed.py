"""Type assertions for the public API. test_types.py type-checks this file; it is never run."""

from datetime import timedelta
from typing import assert_type

import leasehold

client = leasehold.connect()


def sync() -> None:
    with client.lock("a", ttl=timedelta(seconds=30), wait=5) as lease:
        assert_type(lease, leasehold.Lease)
        assert_type(lease.fencing_token, int)
        assert_type(lease.remaining, float)
        assert_type(lease.lost_reason, leasehold.LostReason | None)
    # No context manager suppresses exceptions, so the following code is reachable.
    assert_type(client.lock("a").acquire(), leasehold.Lease)
    assert_type(client.lock("a").acquire(blocking=False), leasehold.Lease | None)
    assert_type(client.lock("a").acquire().release(), leasehold.ReleaseStatus)
    assert_type(client.inspect("a").holders, tuple[leasehold.HolderInfo, ...])
    assert_type(client.list("a"), list[leasehold.LockInfo])
    assert_type(client.close(), bool)


def recipes() -> None:
    with client.election("e").campaign("x") as leadership:
        assert_type(leadership, leasehold.Leadership)
        assert_type(leadership.resign(), leasehold.ReleaseStatus)
    assert_type(client.election("e").campaign().acquire(False), leasehold.Leadership | None)
    for leader in client.election("e").observe():
        assert_type(leader, leasehold.Leader | None)
    with client.double_barrier("b", 2) as guard:
        assert_type(guard, leasehold.BarrierGuard)
    assert_type(client.count_down_latch("l", 2).count_down(), int)
    with client.try_acquire_each(["a"]) as each:
        assert_type(each[0], leasehold.Lease | None)
    with leasehold.AdaptiveTtl().wrap(client.lock("a")) as lease:
        assert_type(lease, leasehold.Lease)


async def with_asyncio() -> None:
    async for leader in client.election("e").observe():
        assert_type(leader, leasehold.Leader | None)
    async with client.double_barrier("b", 2) as guard:
        assert_type(guard, leasehold.BarrierGuard)
    async with client.lock("a") as lease:
        assert_type(lease, leasehold.Lease)
    assert_type(await client.lock("a").acquire_async(blocking=False), leasehold.Lease | None)
    assert_type(await client.lock("a").acquire_async(), leasehold.Lease)
    assert_type(await client.is_locked_async("a"), bool)


def returns() -> int:
    with client.lock("a"):
        return 1


@client.locked("nightly")
def job(number: int, *, text: str = "") -> bytes:
    return text.encode() * number


@client.locked(lambda number: f"job:{number}", ttl=5)
async def async_job(number: int) -> str:
    return str(number)


@client.locked("job:{number}", if_busy="skip")
def skipped(number: int) -> int:
    return number


@client.locked("job:{number}", if_busy="skip")
async def async_skipped(number: int) -> int:
    return number


async def calls() -> None:
    assert_type(skipped(1), int | None)
    assert_type(await async_skipped(1), int | None)
    assert_type(client.lock(b"a", ttl="30s").acquire(timeout=1), leasehold.Lease | None)
    assert_type(job(1, text="x"), bytes)
    assert_type(await async_job(1), str)
    job("1")  # type: ignore[arg-type]
    client.lock("a", ttl=[30])  # type: ignore[arg-type]
    client.lock(1)  # type: ignore[arg-type]
