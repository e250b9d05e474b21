"""The core's log events in `logging`."""

from __future__ import annotations

import logging

import leasehold
import pytest
from conftest import eventually
from test_fork import ok


def test_a_loss_is_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    lease = leasehold.connect("memory://").lock("100%s logged", max_hold=0.05).acquire()
    assert lease.lost.wait(60)

    def records() -> list[logging.LogRecord]:
        return [it for it in caplog.records if "100%s logged" in it.getMessage()]

    eventually(lambda: bool(records()), "the log record")
    assert (records()[0].name, records()[0].levelname) == ("leasehold", "WARNING")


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
    ok(program, url)
