"""The APScheduler example, as two processes with a tick every second."""

import pytest

from harness import TIMEOUT, Example, Process

FIRED = "executed successfully"


@pytest.fixture
def schedulers(example: Example) -> list[Process]:
    example.edit("scheduler.py", '"10s"', '"1s"')
    example.edit("scheduler.py", '"*/10"', '"*"')
    return [example.python("scheduler.py") for _ in range(2)]


def test_each_tick_runs_once(example: Example, schedulers: list[Process]) -> None:
    ticks = []
    for scheduler in schedulers:
        scheduler.wait_for("Scheduler started")
    for _ in range(6):
        call = example.next_call()
        call.finish()
        ticks.append(call.args[0])
    assert ticks == sorted(set(ticks))
    for scheduler in schedulers:
        scheduler.wait_for(FIRED)


def test_a_scheduler_finishes_its_run_on_sigterm_and_the_other_takes_over(
    example: Example, schedulers: list[Process]
) -> None:
    call = example.next_call()
    other, runner = sorted(schedulers, key=lambda scheduler: scheduler.child.pid == call.pid)
    runner.child.terminate()
    other.wait_for("skipped the report", other.count("skipped the report") + 2)
    assert not example.has_call()
    assert runner.child.poll() is None

    call.finish()
    assert runner.child.wait(TIMEOUT) == 0
    assert runner.count(FIRED) > runner.count("skipped the report")
    assert example.next_call().pid == other.child.pid
