"""Who interfered with whose tenure, as Python is told."""

from __future__ import annotations

import asyncio
import json
import queue
import weakref
from pathlib import Path

import leasehold
import pytest
from conftest import PATIENCE, collected, eventually, run


class Log:
    """A function that keeps what it is told."""

    def __init__(self) -> None:
        self.events: queue.Queue[leasehold.AuditEvent] = queue.Queue()

    def next(self) -> leasehold.AuditEvent:
        return self.events.get(timeout=PATIENCE)


def test_a_function_is_told_before_and_after() -> None:
    log = Log()
    client = leasehold.connect("memory://", audit=log.events.put)
    lease = client.lock("a", note="mine").acquire()
    assert client.force_release("a", reason="a test") == lease.fencing_token
    lease.release()
    begun, done = log.next(), log.next()
    assert (begun.action, begun.outcome, begun.lock, begun.reason) == (
        "force_release",
        "started",
        "a",
        "a test",
    )
    assert (begun.fencing_token, begun.holder, begun.error) == (None, None, None)
    assert (done.outcome, done.fencing_token) == ("force_released", lease.fencing_token)
    assert done.holder is not None
    assert done.holder.note == "mine"
    assert done.actor.language == "python"
    assert done.store == client.url
    assert begun.at <= done.at
    assert client.request_release("a", reason="now", grace_period=1).status == "not_held"
    assert [log.next().outcome for _ in range(2)] == ["started", "not_held"]
    with pytest.raises(leasehold.InvalidInput):
        client.request_release("a", reason="now", grace_period=0)
    assert log.events.empty()


def test_from_a_loop_it_is_told_in_a_thread_of_ours() -> None:
    log = Log()

    async def main() -> None:
        client = leasehold.connect("memory://", audit=log.events.put)
        async with client.lock("a"):
            returned = await client.request_release_async("a", reason="now", grace_period=0.05)
            assert returned.status == "still_held"

    asyncio.run(main())
    assert [log.next().outcome for _ in range(2)] == ["started", "still_held"]


def test_what_fails_stops_nothing(caplog: pytest.LogCaptureFixture) -> None:
    log = Log()
    client = leasehold.connect("memory://", audit=log.events.put)
    client.close()
    with pytest.raises(leasehold.ShutDown):
        client.force_release("a", reason="late")
    other = leasehold.connect("memory://", audit=log.events.put)
    assert other.force_release("a", reason="none") is None
    assert [log.next().outcome for _ in range(2)] == ["started", "not_held"]


def test_a_file_gets_a_line_each(tmp_path: Path) -> None:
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


def test_at_the_end_of_the_process_all_is_told() -> None:
    code, out, err = run(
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


EARLY = """
import multiprocessing, leasehold

def interfere():
    global client
    client = leasehold.connect("memory://", audit=lambda event: print(event.outcome, flush=True))
    for _ in range(50):
        client.force_release("a", reason="a test")

class Early:
    def __reduce__(self):
        return interfere, ()

if __name__ == "__main__":
    worker = multiprocessing.get_context("forkserver").Process(target=id, args=(Early(),))
    worker.start()
    worker.join()
"""


def test_at_the_end_of_a_child_of_multiprocessing_all_is_told() -> None:
    """It ends without the hooks of atexit."""
    code, out, err = run(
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


def test_at_the_end_of_a_child_all_is_told_that_it_did_while_it_was_set_up(tmp_path: Path) -> None:
    script = tmp_path / "early.py"
    script.write_text(EARLY)
    code, out, err = run(
        """
        import subprocess, sys
        sys.exit(subprocess.run([sys.executable, sys.argv[1]]).returncode)
        """,
        str(script),
    )
    assert (code, out.split(), err) == (0, ["started", "not_held"] * 50, "")


def test_what_a_forgotten_client_did_is_told() -> None:
    log = Log()
    client = leasehold.connect("memory://", audit=log.events.put)
    client.force_release("a", reason="a test")
    del client
    assert [log.next().outcome for _ in range(2)] == ["started", "not_held"]


class Recorder:
    """Owns a client whose audit callback is its own method."""

    def __init__(self) -> None:
        self.client = leasehold.connect("memory://recorder", audit=self.record)
        self.client.force_release("none", reason="to be told")

    def record(self, event: leasehold.AuditEvent) -> None: ...


def test_an_audit_callback_does_not_keep_its_object_alive() -> None:
    recorder = weakref.ref(Recorder())

    def is_collected() -> bool:
        collected()
        return recorder() is None

    # Repeatedly, because the callback may be running at first.
    eventually(is_collected, "it is collected")


def test_a_forked_child_tells_its_own(tmp_path: Path) -> None:
    code, out, err = run(
        """
        import os, sys, warnings, leasehold
        warnings.simplefilter("ignore", DeprecationWarning)
        told = []
        client = leasehold.connect("sqlite://" + sys.argv[1], audit=told.append)
        client.force_release("a", reason="parent")
        while len(told) < 2:
            pass
        pid = os.fork()
        if pid == 0:
            client.force_release("a", reason="child")
            while len(told) < 4:
                pass
            assert [event.reason for event in told] == ["parent"] * 2 + ["child"] * 2
            os._exit(0)
        assert os.waitpid(pid, 0)[1] == 0
        client.force_release("a", reason="again")
        while len(told) < 4:
            pass
        print([event.reason for event in told])
        """,
        str(tmp_path / "locks.db"),
    )
    assert (code, out, err) == (0, "['parent', 'parent', 'again', 'again']\n", "")


def test_a_failing_function_stops_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    told: list[str] = []

    def fail(event: leasehold.AuditEvent) -> None:
        told.append(event.outcome)
        raise ValueError(event.outcome)

    failures: list[object] = []
    monkeypatch.setattr("threading.excepthook", failures.append)
    client = leasehold.connect("memory://", audit=fail)
    client.force_release("a", reason="a test")
    client.force_release("a", reason="a test")
    eventually(lambda: told == ["started", "not_held"] * 2, "all are told")
    eventually(lambda: len(failures) == 4, "and each failure is reported")
