"""Events, metrics and statistics, and the collector for `prometheus_client`."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

import leasehold
import prometheus_client
import pytest
from conftest import eventually
from leasehold import LockEventKind
from leasehold.prometheus import Collector
from prometheus_client.parser import text_string_to_metric_families
from test_fork import run_fork_script


def test_events_end_when_the_client_is_closed() -> None:
    client = leasehold.connect("memory://")
    events = client.events()
    lease = client.lock("a").acquire()
    client.close(60)
    acquired, lost = events
    assert (acquired.kind, acquired.lock) == (LockEventKind.ACQUIRED, "a")
    assert (lost.lost_reason, lost.fencing_token) == ("shutdown", lease.fencing_token)


def test_a_manager_has_events_and_statistics() -> None:
    async def main() -> None:
        config = {"stores": {"a": {"url": "memory://"}}, "metrics": {"groups": ["jo"]}}
        async with leasehold.Manager(config) as manager:
            events = manager.events()
            async with manager.lock("job"):
                assert 'leasehold_held_locks{group="jo"} 1' in manager.metrics_text()
        assert [event.kind async for event in events] == ["acquired", "released"]
        (job,) = manager.stats().locks
        assert (job.name, job.acquires, job.hold_time.count) == ("job", 1, 1)

    asyncio.run(main())


def test_the_collector_exports_the_same_samples_as_the_text() -> None:
    def samples(text: str) -> dict[object, float]:
        # The moving averages change between two scrapes.
        return {
            (family.type, sample.name, frozenset(sample.labels.items())): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
            if not family.name.endswith("_ratio")
        }

    clients = [leasehold.connect("memory://", metrics={"labels": {"n": it}}) for it in "ab"]
    registry = prometheus_client.CollectorRegistry()
    registry.register(Collector(*clients))
    clients[0].lock("job:1").acquire().release()
    expected = samples(clients[0].metrics_text()) | samples(clients[1].metrics_text())
    assert samples(prometheus_client.generate_latest(registry).decode()) == expected
    assert registry.get_sample_value("leasehold_acquires_total", {"group": "job:", "n": "a"}) == 1


def test_the_report_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "leasehold")
    with leasehold.connect("memory://", metrics={"report_interval": 0.1}) as client:
        client.lock("reported").acquire().release()
        eventually(lambda: '; "reported": acquires=1 ' in caplog.text, "the report")


@pytest.mark.parametrize(
    "metrics", [{"group": ["a"]}, {"groups": "a"}, {"labels": ["a"]}, {"labels": {"a": 1}}, True]
)
def test_options_of_the_wrong_type_are_rejected(metrics: Any) -> None:
    with pytest.raises(TypeError, match="metrics"):
        leasehold.connect("memory://", metrics=metrics)


def test_a_forked_child_counts_from_zero(url: str) -> None:
    program = """
    lease = client.lock("a").acquire()
    def child():
        lease.release()
        client.lock("b").acquire().release()
        assert [lock.name for lock in client.stats().locks] == ["b"]
    in_child(child)
    assert [(lock.name, lock.held) for lock in client.stats().locks] == [("a", 1)]
    print("done")
    """
    run_fork_script(program, url)
