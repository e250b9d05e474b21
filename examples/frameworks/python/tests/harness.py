"""Runs copies of the examples as processes, and controls when their work returns."""

from __future__ import annotations

import contextlib
import json
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path
from typing import Any

TESTS = Path(__file__).parent
#: Seconds after which a test is considered hung.
TIMEOUT = 60


def eventually(condition: Callable[[], object], description: str) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.05)


class Redis:
    """A Redis server behind the testkit's fault proxy: see testkit/src/bin/deployment.rs."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        target = Path(os.environ.get("CARGO_TARGET_DIR", TESTS.parents[3] / "target"))
        child = subprocess.Popen(
            [target / "debug/deployment", "redis"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        cleanup.enter_context(child)
        assert child.stdin and child.stdout
        self._input, self._output = child.stdin, child.stdout
        status, *urls = self._output.readline().split()
        assert status == "ready", " ".join(urls)
        #: `url` goes through the proxy, and `direct_url` bypasses it.
        self.url, self.direct_url = urls

    def command(self, command: str) -> None:
        print(command, file=self._input, flush=True)
        assert self._output.readline() == "ok\n"


@dataclass
class Call:
    """A call of a function in gated_work.py, which blocks until ``finish``."""

    connection: socket.socket
    pid: int
    args: list[Any]

    def finish(self, result: object = None) -> None:
        self.connection.sendall(json.dumps(result).encode() + b"\n")

    def wait_until_cancelled(self) -> None:
        assert self.connection.recv(1) == b""


@dataclass
class Response:
    status: int
    body: Any
    headers: HTTPMessage


@dataclass
class Process:
    child: subprocess.Popen[bytes]
    log: Path

    def count(self, pattern: str) -> int:
        return len(re.findall(pattern, self.log.read_text()))

    def wait_for(self, pattern: str, count: int = 1) -> None:
        """Waits until the output has ``count`` matches."""

        def has_matches() -> bool:
            has_exited = self.child.poll() is not None
            found = self.count(pattern) >= count
            assert found or not has_exited, f"the process exited before it printed {pattern!r}"
            return found

        eventually(has_matches, repr(pattern))

    def port(self) -> int:
        """Waits until a server has printed its address, and returns the port."""
        address = r"http://127\.0\.0\.1:(\d+)\D"
        self.wait_for(address)
        return int(re.findall(address, self.log.read_text())[0])

    def stop(self) -> None:
        """Kills the process and its children, and prints their output for pytest's report."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)
        self.child.wait()
        print(f"--- {self.child.args!r}\n{self.log.read_text()}")


class Example:
    """A copy of an example, with gated_work.py in place of its work.py."""

    def __init__(
        self, name: str, directory: Path, redis: Redis, cleanup: contextlib.ExitStack
    ) -> None:
        self.directory, self._cleanup = directory, cleanup
        ignored = shutil.ignore_patterns("__pycache__", "db.sqlite3")
        shutil.copytree(TESTS.parent / name, directory, ignore=ignored, dirs_exist_ok=True)
        shutil.copy(TESTS / "gated_work.py", next(directory.rglob("work.py")))
        self._gate = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
        self._requests = cleanup.enter_context(ThreadPoolExecutor(4))
        self._processes: list[Process] = []
        self._env = os.environ | {
            "LEASEHOLD_URL": redis.url,
            "CELERY_BROKER_URL": redis.direct_url,
            "GATE_PORT": str(self._gate.getsockname()[1]),
            "PYTHONUNBUFFERED": "1",
        }

    def edit(self, file: str, old: str, new: str) -> None:
        path = self.directory / file
        assert old in path.read_text(), f"{file} does not contain {old}"
        path.write_text(path.read_text().replace(old, new))

    def python(self, arguments: str, **env: str) -> Process:
        """Starts Python in the example's directory."""
        log = self.directory / f"{len(self._processes)}.log"
        with log.open("w") as output:
            child = subprocess.Popen(
                [sys.executable, *arguments.split()],
                cwd=self.directory,
                env=self._env | env,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        process = Process(child, log)
        self._processes.append(process)
        self._cleanup.callback(process.stop)
        return process

    def has_call(self) -> bool:
        """Returns whether work has started that ``next_call`` has not returned yet."""
        return bool(select.select([self._gate], [], [], 0)[0])

    def next_call(self) -> Call:
        """Waits until a process starts its work."""
        eventually(self.has_call, "the work to start")
        connection = self._cleanup.enter_context(self._gate.accept()[0])
        connection.settimeout(TIMEOUT)
        with connection.makefile() as reader:
            return Call(connection, *json.loads(reader.readline()))

    def request(self, server: Process, method: str, path: str) -> Future[Response]:
        """Sends an HTTP request in the background."""
        connection = HTTPConnection("127.0.0.1", server.port(), timeout=TIMEOUT)

        def send() -> Response:
            with contextlib.closing(connection):
                connection.request(method, path)
                response = connection.getresponse()
                body = response.read()
                assert response.headers["content-type"] == "application/json", body[:500]
                return Response(response.status, json.loads(body), response.headers)

        return self._requests.submit(send)


def outcome(request: Future[Response]) -> tuple[int, Any]:
    """Waits for a response, and returns its status and body."""
    response = request.result()
    return response.status, response.body
