"""The audit log of force releases and release requests."""

from __future__ import annotations

import asyncio
import json
import queue
import weakref
from pathlib import Path

import leasehold
import pytest
from conftest import TIMEOUT, collect_garbage, eventually, run_script


class AuditLog:
    """Collects audit events."""

    def __init__(self) -> None:
        self.events: queue.Queue[leasehold.AuditEvent] = queue.Queue()

    def next(self) -> leasehold.AuditEvent:
        return self.events.get(timeout=TIMEOUT)


def test_callback_receives_start_and_outcome() -> None:
    log = AuditLog()
    client = leasehold.connect("memory://", audit=log.events.put)
    lease = client.lock("a", note="custom").acquire()
    assert client.force_release("a", reason="a test")
    lease.release()
    started, done = log.next(), log.next()
    assert (started.action, started.outcome, started.lock, started.reason) == (
        "force_release",
        "started",
        "a",
        "a test",
    )
    assert (started.fencing_token, started.holder, started.error) == (None, None, None)
    assert (done.outcome, done.fencing_token) == ("force_released", lease.fencing_token)
    assert done.holder is not None
    assert done.holder.note == "custom"
    assert done.actor.language == "python"
    assert done.store == client.url
    assert started.at <= done.at
    assert client.request_release("a", reason="now", grace_period=1).status == "not_held"
    assert [log.next().outcome for _ in range(2)] == ["started", "not_held"]
    with pytest.raises(leasehold.InvalidInput):
        client.request_release("a", reason="now", grace_period=0)
    assert log.events.empty()


def test_callback_receives_events_from_async_calls() -> None:
    log = AuditLog()

    async def main() -> None:
        client = leasehold.connect("memory://", audit=log.events.put)
        async with client.lock("a"):
            result = await client.request_release_async("a", reason="now", grace_period=0.05)
            assert result.status == "still_held"

    asyncio.run(main())
    assert [log.next().outcome for _ in range(2)] == ["started", "still_held"]


def test_call_on_closed_client_emits_no_event(caplog: pytest.LogCaptureFixture) -> None:
    log = AuditLog()
    client = leasehold.connect("memory://", audit=log.events.put)
    client.close()
    with pytest.raises(leasehold.ShutDown):
        client.force_release("a", reason="late")
    other = leasehold.connect("memory://", audit=log.events.put)
    assert other.force_release("a", reason="none") is False
    assert [log.next().outcome for _ in range(2)] == ["started", "not_held"]


def test_file_receives_one_json_line_per_event(tmp_path: Path) -> None:
    path = tmp_path / "audit.jsonl"
    client = leasehold.connect("memory://", audit=path)
    with client.lock("a") as lease:
        assert client.request_release("a", reason="now", grace_period=0.05).status == "still_held"
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    assert [line["outcome"] for line in lines] == ["started", "still_held"]
    assert lines[1]["fencing_token"] == lease.fencing_token
    with pytest.raises(leasehold.StoreFailed):
        leasehold.connect("memory://", audit=tmp_path / "none" / "audit.jsonl")
    with pytest.raises(TypeError):
        leasehold.connect("memory://", audit=1)  # type: ignore[arg-type]


def test_pending_events_are_delivered_at_exit() -> None:
    code, out, err = run_script(
        """
        import leasehold
        client = leasehold.connect(
            "memory://", audit=lambda event: print(event.outcome, flush=True)
        )
        with client.lock("a") as lease:
            for _ in range(50):
                client.force_release("a", reason="a test", fencing_token=lease.fencing_token + 1)
        """
    )
    assert (code, out.split(), err) == (0, ["started", "not_held"] * 50, "")


UNPICKLING_SCRIPT = """
import multiprocessing, leasehold

def force_release_repeatedly():
    global client
    client = leasehold.connect("memory://", audit=lambda event: print(event.outcome, flush=True))
    for _ in range(50):
        client.force_release("a", reason="a test")

class RunsOnUnpickle:
    def __reduce__(self):
        return force_release_repeatedly, ()

if __name__ == "__main__":
    worker = multiprocessing.get_context("forkserver").Process(target=id, args=(RunsOnUnpickle(),))
    worker.start()
    worker.join()
"""


def test_pending_events_are_delivered_at_multiprocessing_worker_exit() -> None:
    """A multiprocessing worker exits without running atexit hooks."""
    code, out, err = run_script(
        """
        import multiprocessing, warnings, leasehold
        warnings.simplefilter("ignore", DeprecationWarning)

        def work():
            client = leasehold.connect(
                "memory://", audit=lambda event: print(event.outcome, flush=True)
            )
            for _ in range(50):
                client.force_release("a", reason="a test")

        worker = multiprocessing.get_context("fork").Process(target=work)
        worker.start()
        worker.join()
        """
    )
    assert (code, out.split(), err) == (0, ["started", "not_held"] * 50, "")


def test_events_from_worker_startup_are_delivered_at_exit(tmp_path: Path) -> None:
    script = tmp_path / "early.py"
    script.write_text(UNPICKLING_SCRIPT)
    code, out, err = run_script(
        """
        import subprocess, sys
        sys.exit(subprocess.run([sys.executable, sys.argv[1]]).returncode)
        """,
        str(script),
    )
    assert (code, out.split(), err) == (0, ["started", "not_held"] * 50, "")


def test_events_are_delivered_after_client_is_dropped() -> None:
    log = AuditLog()
    client = leasehold.connect("memory://", audit=log.events.put)
    client.force_release("a", reason="a test")
    del client
    assert [log.next().outcome for _ in range(2)] == ["started", "not_held"]


class Recorder:
    """Owns a client whose audit callback is its own method."""

    def __init__(self) -> None:
        self.client = leasehold.connect("memory://recorder", audit=self.record)
        self.client.force_release("none", reason="a test")

    def record(self, event: leasehold.AuditEvent) -> None: ...


def test_callback_does_not_keep_its_object_alive() -> None:
    recorder = weakref.ref(Recorder())

    def is_collected() -> bool:
        collect_garbage()
        return recorder() is None

    # Collect repeatedly, because the callback may still be running at first.
    eventually(is_collected, "the recorder to be collected")


def test_forked_child_receives_only_its_own_events(tmp_path: Path) -> None:
    code, out, err = run_script(
        """
        import os, sys, warnings, leasehold
        warnings.simplefilter("ignore", DeprecationWarning)
        events = []
        client = leasehold.connect("sqlite://" + sys.argv[1], audit=events.append)
        client.force_release("a", reason="parent")
        while len(events) < 2:
            pass
        pid = os.fork()
        if pid == 0:
            client.force_release("a", reason="child")
            while len(events) < 4:
                pass
            assert [event.reason for event in events] == ["parent"] * 2 + ["child"] * 2
            os._exit(0)
        assert os.waitpid(pid, 0)[1] == 0
        client.force_release("a", reason="again")
        while len(events) < 4:
            pass
        print([event.reason for event in events])
        """,
        str(tmp_path / "locks.db"),
    )
    assert (code, out, err) == (0, "['parent', 'parent', 'again', 'again']\n", "")


def test_callback_error_does_not_stop_delivery(monkeypatch: pytest.MonkeyPatch) -> None:
    outcomes: list[str] = []

    def fail(event: leasehold.AuditEvent) -> None:
        outcomes.append(event.outcome)
        raise ValueError(event.outcome)

    failures: list[object] = []
    monkeypatch.setattr("threading.excepthook", failures.append)
    client = leasehold.connect("memory://", audit=fail)
    client.force_release("a", reason="a test")
    client.force_release("a", reason="a test")
    eventually(lambda: outcomes == ["started", "not_held"] * 2, "all events")
    eventually(lambda: len(failures) == 4, "a report of each failure")
