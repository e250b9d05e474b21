"""Follows the tutorial's steps that need several terminals."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import signal
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from languages import BUILDERS
from samples import ROOT, Sample, matches, read

CLI = os.environ.get("LEASEHOLD_CLI", ROOT / "target/debug/leasehold")
#: The port in the tutorial. The tests replace it with a free one.
PORT = "8042"
#: Seconds after which a program is considered hung.
TIMEOUT = 120

Terminal = subprocess.Popen[str]
Start = Callable[..., Terminal]


@pytest.fixture(params=["python", "js"])
def start(request: pytest.FixtureRequest, redis_url: str, tmp_path: Path) -> Iterator[Start]:
    """Starts one of the tutorial's programs by name."""
    samples = [sample for sample in read("tutorial.md") if sample.language == request.param]
    programs: dict[str, Sample] = dict(zip(["worker", "storage", "writer"], samples, strict=True))
    environment = {**os.environ, "LEASEHOLD_URL": redis_url, "PYTHONUNBUFFERED": "1"}

    with contextlib.ExitStack() as cleanup:

        def start(name: str, port: str = "0") -> Terminal:
            sample = dataclasses.replace(
                programs[name], code=programs[name].code.replace(PORT, port)
            )
            [command] = BUILDERS[sample.language]([sample], Path(tempfile.mkdtemp(dir=tmp_path)))
            pipe = subprocess.PIPE
            terminal = subprocess.Popen(
                command, env=environment, stdin=pipe, stdout=pipe, text=True
            )
            cleanup.enter_context(terminal)
            cleanup.callback(terminal.kill)
            # Killing a hung program ends the read that waits for its output.
            timer = threading.Timer(TIMEOUT, terminal.kill)
            timer.start()
            cleanup.callback(timer.cancel)
            return terminal

        yield start


def expect(terminal: Terminal, pattern: str) -> str:
    assert terminal.stdout
    line = terminal.stdout.readline()
    assert matches(pattern, line)
    return line


def expect_token(terminal: Terminal) -> int:
    return int(expect(terminal, "holding token …; press Enter to …").split()[2].rstrip(";"))


def press_enter(terminal: Terminal) -> None:
    assert terminal.stdin
    terminal.stdin.write("\n")
    terminal.stdin.flush()


def test_waiter_takes_over_after_a_release_and_after_a_kill(start: Start, redis_url: str) -> None:
    def start_worker() -> Terminal:
        worker = start("worker")
        expect(worker, f"process {worker.pid} is waiting")
        return worker

    first = start_worker()
    first_token = expect_token(first)
    second = start_worker()
    listing = subprocess.check_output([CLI, "ls", "--store", redis_url], text=True)
    assert matches(f"NAME … WAITERS …invoice:42 …:{first.pid} …{first_token} …", listing)

    press_enter(first)
    expect(first, "released")
    assert first.wait() == 0
    second_token = expect_token(second)

    third = start_worker()
    second.kill()
    assert first_token < second_token < expect_token(third)


def test_write_of_a_paused_holder_is_rejected(start: Start) -> None:
    port = expect(start("storage"), "listening on port …").split()[-1]
    paused = start("writer", port)
    expect_token(paused)
    paused.send_signal(signal.SIGSTOP)

    successor = start("writer", port)
    expect_token(successor)
    press_enter(successor)
    expect(successor, "write accepted")

    paused.send_signal(signal.SIGCONT)
    press_enter(paused)
    expect(paused, "write rejected")
    expect(paused, "lost the lock: …")
    assert paused.wait() == 0
