"""The Python API of `AdaptiveTtl`. The estimates themselves are tested in the engine."""

from __future__ import annotations

import asyncio
from datetime import timedelta

import leasehold
import pytest
from conftest import first_holder, wait_until_free


def test_estimate_follows_observed_hold_times(client: leasehold.Client) -> None:
    adaptive = leasehold.AdaptiveTtl()
    assert (adaptive.estimate().ttl, adaptive.estimate().samples) == (30, 0)
    assert "not enough samples" in adaptive.estimate().summary
    lock = adaptive.wrap(client.lock("report", ttl=3600, note="a report"))
    for _ in range(5):
        with lock as lease:
            assert 10 < lease.remaining <= 30
            holder = first_holder(client.inspect("report"))
            assert holder is not None
            assert holder.client.note == "a report"
    estimate = adaptive.estimate()
    assert estimate.samples == 5
    assert 1 <= estimate.ttl < 30 and estimate.wait >= 1
    assert 0 <= estimate.hold_p95 <= estimate.ttl
    with lock as lease:
        assert lease.remaining <= estimate.ttl
    assert adaptive.estimate().samples == 6
    assert repr(lock) == "<AdaptiveLock 'report'>"
    assert repr(adaptive) == f"<AdaptiveTtl: {adaptive.estimate().summary}>"
    wait_until_free(client, "report")


def test_async_with_and_explicit_release_record_samples(client: leasehold.Client) -> None:
    adaptive = leasehold.AdaptiveTtl()
    lock = adaptive.wrap(client.lock("report"))

    async def work() -> None:
        async with lock as lease:
            assert lease.is_held()

    asyncio.run(work())
    lease = lock.acquire()
    assert adaptive.estimate().samples == 1
    lease.release()
    assert lease.release() is leasehold.ReleaseStatus.ALREADY_RELEASED
    assert adaptive.estimate().samples == 2


def test_estimated_wait_times_out(client: leasehold.Client) -> None:
    adaptive = leasehold.AdaptiveTtl()
    for _ in range(10):
        adaptive.record_wait(0)
        adaptive.record_hold(timedelta(seconds=4))
    assert adaptive.estimate().ttl == pytest.approx(6)
    assert adaptive.estimate().contention == 0
    with client.lock("report"), pytest.raises(leasehold.LockTimeout):
        adaptive.wrap(client.lock("report")).acquire()
    assert adaptive.estimate().contention > 0


def test_invalid_arguments_are_rejected(client: leasehold.Client) -> None:
    adaptive = leasehold.AdaptiveTtl()
    for call in (adaptive.record_hold, adaptive.record_wait):
        with pytest.raises(leasehold.InvalidInput):
            call(-1)
        with pytest.raises(TypeError):
            call([1])  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        adaptive.wrap(client.rwlock("a"))  # type: ignore[arg-type]
    assert adaptive.estimate().samples == 0
