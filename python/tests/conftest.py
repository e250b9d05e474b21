"""Shared fixtures and helpers: a client for each store, a Redis server behind a fault-injecting
proxy, child processes, and polling with a timeout."""

from __future__ import annotations

import asyncio
import gc
import os
import re
import signal
import subprocess
import sys
import textwrap
import time
import uuid
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any

import leasehold
import pytest

#: Seconds after which a test is considered hung. Generous, because the machine may be slow.
TIMEOUT = 60.0

#: Cargo's output directory.
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parents[2] / "target"))

# A shell starts background jobs with SIGINT ignored, and child processes would inherit that.
# A no-op handler has the same effect in this process but is not inherited.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, lambda *_: None)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Keeps only the tests of `LEASEHOLD_TIER`, if it is set."""
    tier = os.environ.get("LEASEHOLD_TIER")
    if not tier:
        return
    if tier not in ("basic", "rest"):
        raise pytest.UsageError(f"LEASEHOLD_TIER must be basic or rest, not {tier!r}")
    items[:] = [item for item in items if bool(item.get_closest_marker("rest")) == (tier == "rest")]


class Redis:
    """A dedicated Redis server behind the testkit's fault proxy."""

    def __init__(self, program: Path) -> None:
        self._child = subprocess.Popen(
            [program, "redis"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        ready, _, rest = self._read_line().partition(" ")
        self.absent = rest if ready == "absent" else None
        #: `url` goes through the proxy; `direct_url` bypasses it.
        self.url, self.direct_url = ("", "") if self.absent is not None else rest.split()

    def command(self, command: str) -> str:
        """Sends a command (see testkit/src/bin/deployment.rs) and waits for it to complete."""
        assert self._child.stdin is not None
        self._child.stdin.write(command + "\n")
        self._child.stdin.flush()
        response = self._read_line()
        assert not response.startswith("error "), response
        return response

    def stop(self) -> None:
        self._child.communicate()

    def _read_line(self) -> str:
        assert self._child.stdout is not None
        return self._child.stdout.readline().rstrip("\n")


class Database:
    """A dedicated PostgreSQL, MariaDB or etcd server."""

    def __init__(self, program: Path, name: str) -> None:
        self.name = name
        self._child = subprocess.Popen(
            [program, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self._child.stdout is not None
        ready, _, rest = self._child.stdout.readline().rstrip("\n").partition(" ")
        self.absent = rest if ready == "absent" else None
        self.url = rest.rpartition(" ")[2]
        self._count = 0

    def next_id(self) -> int:
        """Returns a unique suffix for a table name."""
        self._count += 1
        return self._count

    def stop(self) -> None:
        self._child.communicate()


def _skip_or_fail(reason: str, name: str = "redis") -> None:
    if name in os.environ.get("REQUIRE", "").replace(",", " ").split():
        pytest.fail(f"REQUIRE lists {name}, which is unavailable: {reason}")
    pytest.skip(reason)


def run_database(name: str) -> Iterator[Database]:
    """The body of a fixture. Skips the test if the server is missing, unless `REQUIRE` lists it."""
    program = TARGET / "debug" / "deployment"
    if not program.exists():
        _skip_or_fail(f"{program} is missing: cargo build -p leasehold-testkit --bins", name)
    database = Database(program, name)
    if database.absent is not None:
        _skip_or_fail(database.absent, name)
    yield database
    database.stop()


@pytest.fixture(scope="session")
def postgresql() -> Iterator[Database]:
    yield from run_database("postgresql")


@pytest.fixture(scope="session")
def mariadb() -> Iterator[Database]:
    yield from run_database("mariadb")


@pytest.fixture(params=["postgresql", "mariadb"])
def database(request: pytest.FixtureRequest) -> Database:
    """Each SQL server."""
    server: Database = request.getfixturevalue(request.param)
    return server


#: Whether this is `make soak`, which repeats the whole suite on Redis. test_redis.py always runs.
SOAK = bool(os.environ.get("LEASEHOLD_SOAK"))
#: The server of `make test-packages` and `make test-platforms`, which have no testkit.
REDIS_URL = os.environ.get("LEASEHOLD_TEST_REDIS")
ON_REDIS = ["redis"] if SOAK or REDIS_URL else []


@pytest.fixture(scope="session")
def shared_redis() -> Iterator[Redis]:
    """One server for all tests. Skips the test if Redis is missing, unless `REQUIRE` lists it."""
    program = TARGET / "debug" / "deployment"
    if not program.exists():
        _skip_or_fail(f"{program} is missing: cargo build -p leasehold-testkit --bins")
    redis = Redis(program)
    if redis.absent is not None:
        _skip_or_fail(redis.absent)
    yield redis
    redis.stop()


@pytest.fixture
def redis(shared_redis: Redis) -> Iterator[Redis]:
    """The shared server. Faults and data are cleared after the test."""
    yield shared_redis
    shared_redis.command("heal")
    shared_redis.command("wake")
    shared_redis.command("admin FLUSHALL")


def _redis_namespace(request: pytest.FixtureRequest) -> str:
    """Returns the URL of a new, empty namespace on Redis."""
    server = REDIS_URL or request.getfixturevalue("shared_redis").direct_url
    return f"{server}?prefix={uuid.uuid4()}:"


@pytest.fixture(params=["memory", "sqlite", *ON_REDIS])
def client(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[leasehold.Client]:
    """A client for each store type, with an empty store."""
    if request.param == "memory":
        url = "memory://"
    elif request.param == "sqlite":
        url = f"sqlite://{tmp_path}/locks.db"
    else:
        url = _redis_namespace(request)
    client = leasehold.connect(url)
    yield client
    client.close(0.2)


@pytest.fixture(params=["sqlite", *ON_REDIS])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The URL of a store that other processes can reach."""
    if request.param == "sqlite":
        return f"sqlite://{tmp_path}/locks.db"
    return _redis_namespace(request)


Runner = Callable[[Coroutine[Any, Any, None]], None]


@pytest.fixture(params=["asyncio", "uvloop"])
def run(request: pytest.FixtureRequest) -> Runner:
    """Runs a coroutine on each event loop implementation."""
    if request.param == "asyncio":
        return asyncio.run
    # It does not exist for Windows.
    import uvloop

    return uvloop.run


def first_holder(info: leasehold.LockInfo) -> leasehold.HolderInfo | None:
    return info.holders[0] if info.holders else None


def eventually(condition: Callable[[], bool], description: str) -> None:
    """Polls until ``condition`` holds. Cleanup after a cancelled attempt runs in the background and
    sends no notification."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.005)


def wait_until_free(client: leasehold.Client, name: str) -> None:
    """Waits until the lock has no holder and no waiters."""

    def free() -> bool:
        info = client.inspect(name)
        return first_holder(info) is None and info.waiter_count == 0

    eventually(free, f"lock {name} to have no holder and no waiters")


def wait_for_waiters(client: leasehold.Client, name: str, count: int = 1) -> None:
    """Waits until the lock has exactly ``count`` waiters."""
    eventually(lambda: client.inspect(name).waiter_count == count, f"{count} waiters on {name}")


def collect_garbage() -> None:
    for _ in range(2):
        gc.collect()


class Child:
    """A Python script in a child process, which is killed when the ``with`` block ends."""

    def __init__(self, program: str, *arguments: str, env: dict[str, str] | None = None) -> None:
        self.process = subprocess.Popen(
            [sys.executable, "-u", "-W", "default", "-c", textwrap.dedent(program), *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env={**os.environ, **(env or {})},
        )

    def __enter__(self) -> Child:
        return self

    def __exit__(self, *_: Any) -> None:
        if self.process.poll() is None:
            self.process.kill()  # SIGKILL also terminates a stopped process.
        self.process.communicate()

    def read_line(self) -> str:
        """Reads the next line of its stdout."""
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        if not line:
            raise AssertionError(f"the child exited: {self.finish()}")
        return line.strip()

    def send_line(self, line: str) -> None:
        """Writes a line to its stdin."""
        assert self.process.stdin is not None
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def finish(self) -> tuple[int, str, str]:
        """Waits for exit and returns the exit code, remaining stdout, and stderr.

        That omits the warnings about lost leases, which many tests cause on purpose.
        """
        try:
            out, err = self.process.communicate(timeout=TIMEOUT)
        except subprocess.TimeoutExpired:
            self.process.kill()
            out, err = self.process.communicate()
            raise AssertionError(f"the child hung\nstdout: {out}\nstderr: {err}") from None
        return self.process.returncode, out, re.sub(r"(?m)^lease lost name=.*\n", "", err)


def run_script(
    program: str, *arguments: str, env: dict[str, str] | None = None
) -> tuple[int, str, str]:
    """Runs a Python script and returns its exit code, stdout and stderr."""
    with Child(program, *arguments, env=env) as child:
        return child.finish()


@pytest.fixture(params=["memory", "sqlite", "redis"])
def each_client(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[leasehold.Client]:
    """A client for each store type. Unlike `client`, this always includes Redis."""
    if request.param == "redis":
        url = _redis_namespace(request)
    else:
        url = "memory://" if request.param == "memory" else f"sqlite://{tmp_path}/locks.db"
    client = leasehold.connect(url)
    yield client
    client.close()
