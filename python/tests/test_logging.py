"""Forwarding of the core's log events to `logging`."""

from __future__ import annotations

import logging
import subprocess
import sys

import leasehold
import pytest
from conftest import eventually
from test_fork import run_fork_script


def test_loss_is_logged_as_warning(caplog: pytest.LogCaptureFixture) -> None:
    lease = leasehold.connect("memory://").lock("100%s logged", max_hold=0.05).acquire()

    def records() -> list[logging.LogRecord]:
        return [it for it in caplog.records if "100%s logged" in it.getMessage()]

    eventually(lambda: bool(records()), "the log record")
    assert (records()[0].name, records()[0].levelname) == ("leasehold", "WARNING")
    assert not lease.is_held()


def test_a_loss_just_before_the_exit_is_printed_without_configuration() -> None:
    program = """
import leasehold
lease = leasehold.connect("memory://").lock("a", ttl=0.2, renew=False).acquire()
while lease.is_held():
    pass
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stderr.startswith('lease lost name="a"') and done.stderr.count("\n") == 1


def test_forwarding_resumes_after_a_fork(url: str) -> None:
    program = """
    import logging, logging.handlers, queue
    def expect_warning(name):
        records = queue.SimpleQueue()
        logging.getLogger("leasehold").handlers = [logging.handlers.QueueHandler(records)]
        lease = client.lock(name, max_hold=0.05).acquire()
        assert name in records.get(timeout=30).getMessage()
    in_child(lambda: expect_warning("child"))
    expect_warning("parent")
    print("done")
    """
    run_fork_script(program, url)


def test_an_event_during_finalization_prints_no_traceback() -> None:
    program = """
import leasehold, sys
class Late:
    def __del__(self):
        self.client.force_release("a", reason="late")
late = Late()
late.client = leasehold.connect("memory://")
late.lease = late.client.lock("a").acquire()
# Keeps the module alive, so that finalization clears its globals one by one.
sys.kept = sys.modules["leasehold._logging"]
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
