"""Mistakes that Python would let pass either work or fail clearly."""

from __future__ import annotations

import asyncio
import functools
import sys
import threading
import types
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest import mock

import leasehold
import pytest
from conftest import collect_garbage


@pytest.fixture
def client() -> Iterator[leasehold.Client]:
    with leasehold.connect("memory://") as client:
        yield client


def test_predicate_that_is_not_called_is_an_error(client: leasehold.Client) -> None:
    lock = client.lock("a")
    latch = client.count_down_latch("latch", 1)
    with lock as lease:
        for method in (
            lease.is_held,
            lease.lost.is_set,
            lock.locked,
            client.is_locked,
            latch.is_open,
        ):
            with pytest.raises(TypeError, match="call it"):
                bool(method)
        assert leasehold.Lease.is_held(lease)
    fake = mock.create_autospec(leasehold.Lease, instance=True)
    fake.is_held.return_value = False
    assert fake.is_held() is False


def test_results_are_true_only_for_yes(client: leasehold.Client) -> None:
    lease = client.lock("a").acquire()
    assert (lease.check(), client.ping()) == (True, True)
    assert not lease.lost
    assert not client.request_release("a", reason="a test", grace_period="10ms")
    assert client.force_release("a", reason="a test")
    assert not lease.release()
    assert lease.lost
    assert client.request_release("a", reason="a test", grace_period="10ms")
    assert client.lock("a").acquire().release()

    latch = client.count_down_latch("latch", 1)
    latch.count_down()
    assert (latch.wait(0), asyncio.run(latch.wait_async(0))) == (True, True)


def test_acquisition_that_is_never_entered_is_reported(client: leasehold.Client) -> None:
    with pytest.raises(TypeError, match="use `with`"):
        bool(client.try_acquire_each(["a"]))
    with pytest.warns(RuntimeWarning, match="never acquired"):
        client.election("primary").campaign("me")
        collect_garbage()


def test_semaphore_is_locked_only_without_a_free_permit(client: leasehold.Client) -> None:
    slots = client.semaphore("slots", 3)
    with slots.permits(2):
        assert not slots.locked()
        with slots:
            assert slots.locked() and asyncio.run(slots.locked_async())


def test_polling_for_a_loss_does_not_spin_after_the_release(client: leasehold.Client) -> None:
    with client.lock("a") as lease:
        assert not lease.lost.wait(0.001)
    assert not lease.lost.wait(1)
    with pytest.raises(RuntimeError, match="released"):
        lease.lost.wait(1)


@pytest.mark.parametrize("option", ["ttl", "wait", "max_hold"])
def test_number_that_suggests_milliseconds_warns(client: leasehold.Client, option: str) -> None:
    lock: Callable[..., object] = client.lock
    with pytest.warns(RuntimeWarning, match="'45000ms'"):
        lock("a", **{option: 45000})
    for plausible in 900, 3600, 36000, "45000s":
        lock("a", **{option: plausible})


def finished_future() -> Future[None]:
    future: Future[None] = Future()
    future.set_result(None)
    return future


@pytest.mark.parametrize(
    "work",
    [
        Future,
        lambda: [finished_future(), Future()],
        lambda: [asyncio.sleep(0)],
        lambda: map(print, "a"),
    ],
)
def test_unfinished_result_is_rejected(client: leasehold.Client, work: Callable[[], Any]) -> None:
    with pytest.raises(TypeError, match="after the release"):
        client.locked("a")(lambda: work())()


def test_async_function_must_await_its_work(client: leasehold.Client) -> None:
    @client.locked("a")
    async def run(work: Callable[[], object]) -> object:
        return work()

    for work in lambda: asyncio.sleep(0), lambda: asyncio.create_task(asyncio.Event().wait()):
        with pytest.raises(TypeError, match="after the release"):
            asyncio.run(run(work))
    for finished in finished_future, list, lambda: [finished_future()]:
        asyncio.run(run(finished))


async def async_listener(event: object) -> None: ...


def generator_listener(event: object) -> Iterator[None]:
    yield


@pytest.mark.parametrize(
    ("listener", "problem"),
    [
        (7, "a function"),
        (threading.Event().set, "one argument"),
        (generator_listener, "generator"),
        (async_listener, "async"),
        (functools.partial(async_listener), "async"),
    ],
)
def test_listener_is_checked_when_it_is_registered(
    client: leasehold.Client, listener: Any, problem: str
) -> None:
    with client.lock("a") as lease:
        for register in lease.on_lost, lease.on_release_requested:
            with pytest.raises(TypeError, match=problem):
                register(listener)
    with pytest.raises(TypeError, match=problem):
        leasehold.connect("memory://", audit=listener)


def test_times_have_a_time_zone(client: leasehold.Client) -> None:
    with client.lock("a"):
        since = client.inspect("a").holders[0].client.since
    assert abs(datetime.now(UTC) - since) < timedelta(minutes=10)


def test_a_job_does_not_start_if_uwsgi_runs_no_threads(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "uwsgi", types.SimpleNamespace(has_threads=0))
    with pytest.raises(RuntimeError, match="enable-threads"):
        client.scheduled("job", every="1h")(print).start()
