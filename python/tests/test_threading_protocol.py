"""Using a lock as a drop-in replacement for `threading.Lock`."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import leasehold
import pytest
from conftest import TIMEOUT, wait_until_free


def condition_of(lock: Any) -> threading.Condition:
    return threading.Condition(lock)


def test_acquire_with_a_timeout(client: leasehold.Client) -> None:
    lock = client.lock("a", wait=TIMEOUT)
    assert not lock.locked()
    assert lock.acquire(True, -1)
    assert client.lock("a").locked() and asyncio.run(lock.locked_async())
    assert lock.acquire(timeout=0) is None
    assert lock.acquire(True, 0.05) is None
    assert asyncio.run(lock.acquire_async(timeout="50ms")) is None
    assert client.multi_lock(["a", "b"]).acquire(timeout=0.05) is None
    with pytest.raises(ValueError, match="non-blocking"):
        lock.acquire(False, 1)
    with pytest.raises(ValueError, match="-2"):
        lock.acquire(timeout=-2)
    lock.release()
    assert lock.acquire(timeout=TIMEOUT)
    lock.release()
    assert not lock.locked()


def test_condition_passes_items_between_threads(client: leasehold.Client) -> None:
    condition = condition_of(client.lock("a", wait=TIMEOUT))
    items: list[int] = []

    def consume() -> int:
        with condition:
            assert condition.wait_for(lambda: items, TIMEOUT)
            return items.pop()

    with ThreadPoolExecutor(6) as pool:
        results = [pool.submit(consume) for _ in range(30)]
        for number in range(30):
            with condition:
                items.append(number)
                condition.notify()
        assert sorted(result.result(TIMEOUT) for result in results) == list(range(30))
    assert not client.is_locked("a")


def test_condition_requires_callers_own_lease(client: leasehold.Client) -> None:
    condition = condition_of(client.lock("a"))
    condition.acquire()
    assert not condition.wait(0.01)
    assert client.is_locked("a")
    with ThreadPoolExecutor(1) as pool, pytest.raises(RuntimeError, match="un-acquired"):
        pool.submit(condition.notify).result(TIMEOUT)
    condition.release()
    assert not client.is_locked("a")


def test_failed_reacquire_does_not_release_next_holder(client: leasehold.Client) -> None:
    condition = condition_of(client.lock("a", wait=1))

    def take_over() -> None:
        condition.__enter__()
        condition.notify()

    with ThreadPoolExecutor(1) as pool:
        with pytest.raises(leasehold.LockTimeout), condition:
            pool.submit(take_over)
            condition.wait(TIMEOUT)
        assert client.is_locked("a")
        pool.submit(condition.__exit__, None, None, None).result(TIMEOUT)
    wait_until_free(client, "a")


def test_condition_reports_loss(client: leasehold.Client) -> None:
    condition = condition_of(client.lock("a"))
    with pytest.raises(leasehold.LockLost), condition:
        client.force_release("a", reason="a test")
        condition.wait(0)
        pytest.fail("the wait hid the loss")
