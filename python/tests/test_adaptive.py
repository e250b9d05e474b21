"""A ttl from a lock's history. Its numbers are shown in core/src/recipes; here it is what Python
makes of them."""

from __future__ import annotations

import asyncio
from datetime import timedelta

import leasehold
import pytest
from conftest import first_holder, nothing_left


def test_it_follows_what_is_taken(client: leasehold.Client) -> None:
    reports = leasehold.AdaptiveTtl()
    assert (reports.estimate().ttl, reports.estimate().samples) == (30, 0)
    assert "not enough samples" in reports.estimate().summary
    report = reports.wrap(client.lock("report", ttl=3600, note="a report"))
    for _ in range(5):
        with report as lease:
            assert 29 < lease.remaining <= 30
            holder = first_holder(client.inspect("report"))
            assert holder is not None
            assert holder.client.note == "a report"
    choice = reports.estimate()
    assert (choice.ttl, choice.wait, choice.samples) == (1, 1, 5)
    assert 0 <= choice.hold_p95 <= 1
    with report as lease:
        assert 0 < lease.remaining <= 1
    assert reports.estimate().samples == 6
    assert repr(report) == "<AdaptiveLock 'report'>"
    assert repr(reports) == f"<AdaptiveTtl: {reports.estimate().summary}>"
    nothing_left(client, "report")


def test_with_asyncio_and_without_a_scope(client: leasehold.Client) -> None:
    reports = leasehold.AdaptiveTtl()
    report = reports.wrap(client.lock("report"))

    async def work() -> None:
        async with report as lease:
            assert lease.is_held()

    asyncio.run(work())
    lease = report.acquire()
    assert reports.estimate().samples == 1
    lease.release()
    assert lease.release() is leasehold.ReleaseStatus.ALREADY_RELEASED
    assert reports.estimate().samples == 2


def test_the_chosen_wait_runs_out(client: leasehold.Client) -> None:
    reports = leasehold.AdaptiveTtl()
    for _ in range(10):
        reports.record_wait(0)
        reports.record_hold(timedelta(seconds=4))
    assert reports.estimate().ttl == pytest.approx(6)
    assert reports.estimate().contention == 0
    with client.lock("report"), pytest.raises(leasehold.LockTimeout):
        reports.wrap(client.lock("report")).acquire()
    assert reports.estimate().contention > 0


def test_what_is_wrong_is_said(client: leasehold.Client) -> None:
    reports = leasehold.AdaptiveTtl()
    for call in (reports.record_hold, reports.record_wait):
        with pytest.raises(leasehold.InvalidInput):
            call(-1)
        with pytest.raises(TypeError):
            call([1])  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        reports.wrap(client.rwlock("a"))  # type: ignore[arg-type]
    assert reports.estimate().samples == 0
