"""The Celery example, on a prefork worker with two processes and a Redis broker."""

import contextlib
import os
import signal
import time

import leasehold
import pytest
from celery import Celery

from harness import Example, Process, Redis


@pytest.fixture
def celery(redis: Redis, cleanup: contextlib.ExitStack) -> Celery:
    app = Celery(broker=redis.direct_url)
    cleanup.callback(app.close)
    return app


@pytest.fixture
def worker(example: Example) -> Process:
    example.edit("tasks.py", "ttl=30", "ttl=5")
    example.edit("tasks.py", "default_retry_delay=5", "default_retry_delay=0.5")
    return example.python(
        "-m celery -A tasks worker --pool prefork --concurrency 2 --loglevel info"
        " --without-mingle --without-gossip"
    )


def test_a_duplicate_is_skipped(example: Example, worker: Process, celery: Celery) -> None:
    celery.send_task("tasks.reindex")
    call = example.next_call()
    duplicate = celery.send_task("tasks.reindex")
    worker.wait_for(rf"{duplicate.id}\] succeeded")
    assert not example.has_call()

    call.finish()
    worker.wait_for("succeeded", count=2)
    celery.send_task("tasks.reindex")
    example.next_call()


def test_tasks_of_one_account_run_in_turn(
    example: Example, worker: Process, celery: Celery
) -> None:
    celery.send_task("tasks.import_account", [42])
    first = example.next_call()
    celery.send_task("tasks.import_account", [42])
    worker.wait_for("retry: .*LockTimeout")
    assert not example.has_call()

    # The task that is being retried leaves the second process free for another account.
    celery.send_task("tasks.import_account", [43])
    for page in (1, 2):
        call = example.next_call()
        assert call.args[:2] == [43, page]
        call.finish()

    calls = [first]
    for _ in range(3):
        calls[-1].finish()
        calls.append(example.next_call())
    accounts, pages, tokens = zip(*(call.args for call in calls), strict=True)
    assert (accounts, pages) == ((42,) * 4, (1, 2, 1, 2))
    assert tokens[0] == tokens[1] < tokens[2] == tokens[3]


def test_a_task_that_lost_its_lock_starts_again(
    example: Example, worker: Process, celery: Celery, locks: leasehold.Client
) -> None:
    celery.send_task("tasks.import_account", [42])
    lost = example.next_call()
    assert locks.force_release("account:42", reason="test")
    worker.wait_for("lease lost")
    lost.finish()

    retried = example.next_call()
    assert retried.args[:2] == [42, 1]
    assert retried.args[2] > lost.args[2]
    worker.wait_for("retry: .*LockLost")


def test_a_killed_task_starts_again_when_its_lease_has_expired(
    example: Example, worker: Process, celery: Celery, locks: leasehold.Client
) -> None:
    celery.send_task("tasks.import_account", [42])
    killed = example.next_call()
    expiry = time.monotonic() + locks.inspect("account:42").holders[0].remaining_ttl
    os.kill(killed.pid, signal.SIGKILL)

    retried = example.next_call()
    assert time.monotonic() > expiry
    assert retried.args[:2] == [42, 1]
    assert retried.args[2] > killed.args[2]
