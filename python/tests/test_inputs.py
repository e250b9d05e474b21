"""Invalid input raises a typed error that names the problem."""

from __future__ import annotations

import math
import os
import tomllib
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import leasehold
import pytest
from conftest import run_script
from leasehold import InvalidInput, StoreFailed, Unsupported, fencing

Action = Callable[[leasehold.Client], Any]

BAD_VALUES: list[tuple[str, Action, type[Exception], str]] = [
    ("ttl 0", lambda c: c.lock("a", ttl=0).acquire(), InvalidInput, "ttl is 0"),
    ("ttl -1", lambda c: c.lock("a", ttl=-1).acquire(), InvalidInput, "ttl is -1"),
    ("ttl nan", lambda c: c.lock("a", ttl=math.nan).acquire(), InvalidInput, "ttl is NaN"),
    ("ttl inf", lambda c: c.lock("a", ttl=math.inf).acquire(), InvalidInput, "ttl is inf"),
    ("ttl 2^63", lambda c: c.lock("a", ttl=2**63).acquire(), InvalidInput, "ttl is 92233720"),
    ("ttl 2^64", lambda c: c.lock("a", ttl=2**64).acquire(), InvalidInput, "ttl is 184467440"),
    ("ttl huge", lambda c: c.lock("a", ttl=10**400).acquire(), InvalidInput, "ttl is inf"),
    ("ttl tiny", lambda c: c.lock("a", ttl=1e-9).acquire(), InvalidInput, "ttl is 1ns"),
    (
        "ttl delta",
        lambda c: c.lock("a", ttl=timedelta(seconds=-1)).acquire(),
        InvalidInput,
        "ttl is -1",
    ),
    ("ttl bool", lambda c: c.lock("a", ttl=True), TypeError, "ttl is True"),
    ("ttl str", lambda c: c.lock("a", ttl="soon").acquire(), InvalidInput, 'ttl is "soon"'),
    ("ttl None", lambda c: c.lock("a", ttl=None), TypeError, "ttl is None"),  # type: ignore[arg-type]
    ("wait -1", lambda c: c.lock("a", wait=-1).acquire(), InvalidInput, "wait is -1"),
    ("wait nan", lambda c: c.lock("a", wait=math.nan).acquire(), InvalidInput, "wait is NaN"),
    ("wait inf", lambda c: c.lock("a", wait=math.inf).acquire(), InvalidInput, "wait is inf"),
    ("wait 2^63", lambda c: c.lock("a", wait=2**63).acquire(), InvalidInput, "wait is 9223372"),
    ("wait bool", lambda c: c.lock("a", wait=False), TypeError, "wait is False"),
    ("max_hold 0", lambda c: c.lock("a", max_hold=0).acquire(), InvalidInput, "max_hold is 0"),
    ("max_hold nan", lambda c: c.lock("a", max_hold=math.nan).acquire(), InvalidInput, "max_hold"),
    ("renew 1", lambda c: c.lock("a", renew=1), TypeError, "renew is 1"),  # type: ignore[arg-type]
    ("owner int", lambda c: c.lock("a", owner=7), TypeError, "owner is 7"),  # type: ignore[arg-type]
    ("owner big", lambda c: leasehold.Owner(1 << 128), InvalidInput, "128 bits"),
    ("owner neg", lambda c: leasehold.Owner(-1), InvalidInput, "128 bits"),
    ("owner bool", lambda c: leasehold.Owner(True), TypeError, "is a bool"),
    (
        "prio big",
        lambda c: c.lock("a", priority=1 << 31).acquire(),
        InvalidInput,
        "priority.*2147483648",
    ),
    ("prio bool", lambda c: c.lock("a", priority=True), TypeError, "priority is True"),
    ("prio float", lambda c: c.lock("a", priority=1.5), TypeError, "priority is 1.5"),  # type: ignore[arg-type]
    ("unknown", lambda c: c.lock("a", order="fast"), TypeError, "unknown option 'order'"),  # type: ignore[call-arg]
    ("fair int", lambda c: c.lock("a", fair=1), TypeError, "fair is 1"),  # type: ignore[arg-type]
    (
        "fair owner",
        lambda c: c.lock("a", fair=False, owner=c.new_owner()).acquire(),
        Unsupported,
        'fair=false on lock "a"',
    ),
    ("note long", lambda c: c.lock("a", note="x" * 257).acquire(), InvalidInput, "257"),
    ("note surrogate", lambda c: c.lock("a", note="\ud800"), InvalidInput, "note"),
    ("note bytes", lambda c: c.lock("a", note=b"x"), TypeError, "note is .* bytes"),  # type: ignore[arg-type]
    ("name empty", lambda c: c.lock("").acquire(), InvalidInput, "lock name is empty"),
    ("name 64K", lambda c: c.lock("n" * 65536).acquire(), InvalidInput, "65536 bytes"),
    ("name 1025", lambda c: c.lock("é" * 512 + "x").acquire(), InvalidInput, "1025 bytes"),
    ("name surrogate", lambda c: c.lock("a\ud800b"), InvalidInput, "lock name.*index 1"),
    ("name low", lambda c: c.lock("\udfff"), InvalidInput, "lone surrogate"),
    ("name None", lambda c: c.lock(None), TypeError, "lock name is None"),  # type: ignore[arg-type]
    ("name bytes", lambda c: c.lock(b"\xff"), InvalidInput, "lock name has the byte 0xff.*UTF-8"),
    ("name int", lambda c: c.lock(3), TypeError, "lock name is 3"),  # type: ignore[arg-type]
    ("inspect empty", lambda c: c.inspect(""), InvalidInput, "lock name is empty"),
    ("inspect surrogate", lambda c: c.is_locked("\udc80"), InvalidInput, "lone surrogate"),
    ("list after", lambda c: c.list(after="\udc80"), InvalidInput, "after"),
    ("list prefix", lambda c: c.list("\udc80"), InvalidInput, "prefix"),
    ("list limit", lambda c: c.list(limit=-1), InvalidInput, "limit.*-1"),
    ("close timeout", lambda c: c.close(-1), InvalidInput, "timeout is -1"),
    ("locked ttl", lambda c: c.locked("a", ttl=True), TypeError, "ttl is True"),
    ("locked name", lambda c: c.locked("\udc80"), InvalidInput, "lone surrogate"),
]


@pytest.mark.parametrize(
    ("action", "kind", "match"), [row[1:] for row in BAD_VALUES], ids=[row[0] for row in BAD_VALUES]
)
def test_invalid_value_is_rejected(
    client: leasehold.Client, action: Action, kind: type[Exception], match: str
) -> None:
    with pytest.raises(kind, match=match):
        action(client)
    assert client.list() == []


@pytest.mark.parametrize("value", [-1, math.nan, True, "soon"])
def test_invalid_lease_argument_is_rejected(client: leasehold.Client, value: Any) -> None:
    with client.lock("a") as lease:
        for call in (lease.check, lease.extend):
            with pytest.raises((InvalidInput, TypeError)):
                call(value)
        with pytest.raises(TypeError):
            lease.lost.wait(True)
        assert lease.is_held()


@pytest.mark.parametrize(
    "name",
    ["\0", "a\nb\r\n", "é" * 512, "x" * 1024, "🔒", "e\u0301", "{a}:*?[]'\"\\%", " ", "/../.."],
)
def test_unusual_names_are_preserved(client: leasehold.Client, name: str) -> None:
    with client.lock(name, note=name[:40]) as lease:
        assert lease.name == name
        assert client.inspect(name).name == name
        assert [info.name for info in client.list(name)] == [name]
        assert client.lock(name).acquire(blocking=False) is None
    assert client.list() == []


def test_similar_names_are_distinct_locks(client: leasehold.Client) -> None:
    with client.lock("é"), client.lock("e\u0301"), client.lock("a"), client.lock("a\0"):
        assert len(client.list()) == 4


@pytest.mark.parametrize(
    ("url", "kind", "match"),
    [
        ("", InvalidInput, "store URL is empty"),
        ("locks.db", InvalidInput, "locks.db"),
        ("ftp://host", InvalidInput, 'unknown scheme "ftp"'),
        ("sqlite://", InvalidInput, "path is missing"),
        ("sqlite://host/x.db", InvalidInput, "cannot have a host"),
        ("sqlite:///x.db?mode=ro", InvalidInput, "no parameters"),
        ("sqlite:///a%00b", InvalidInput, "NUL"),
        ("memory://a/b", InvalidInput, "memory"),
        ("redis://", InvalidInput, "no host"),
        ("sqlite:///\udc80", InvalidInput, "lone surrogate"),
        (b"memory://", TypeError, "store URL is a value of type bytes"),
        (None, TypeError, "store URL is None"),
        (7, TypeError, "store URL is 7"),
    ],
)
def test_invalid_url_is_rejected(url: Any, kind: type[Exception], match: str) -> None:
    with pytest.raises(kind, match=match):
        leasehold.connect(url)


class Dsn:
    """A URL wrapper type, as some libraries define."""

    def __repr__(self) -> str:
        return "Dsn('redis://user:canary@host')"


@pytest.mark.parametrize(
    "url",
    [
        "redis://user:canary@/",
        b"redis://user:canary@host",
        Dsn(),
        "redis://user:canary@host/\udc80",
    ],
)
def test_errors_do_not_contain_password(url: Any) -> None:
    client = leasehold.connect("memory://")
    calls: list[Callable[[], object]] = [
        lambda: leasehold.connect(url),
        lambda: leasehold.connect([url]),  # type: ignore[arg-type]
        lambda: leasehold.connect("memory://", retry=url),
        lambda: leasehold.connect("memory://", audit=url),
        lambda: leasehold.connect("memory://", credentials=url),
        lambda: leasehold.connect("memory://", metrics={"labels": url}),
        lambda: leasehold.Manager(url),
        lambda: leasehold.Manager.from_toml(url),
        lambda: leasehold.Manager.from_file(url),
        lambda: client.lock(url).acquire(),
        lambda: client.lock("a", ttl=url).acquire(),
        lambda: client.lock("a", on_unavailable=url).acquire(),
        lambda: client.lock("a", owner=url),
        lambda: client.list(url),
        lambda: client.resume(url),
        lambda: client.locked("a")(url),
        lambda: client.scheduled("a", cron=url)(print).run(),
        lambda: fencing.FencingTable(url, "sqlite"),
        lambda: fencing.FencingTable("a", url),
    ]
    for call in calls:
        with pytest.raises((leasehold.LockError, TypeError)) as caught:
            call()
        error: BaseException | None = caught.value
        while error is not None:
            assert "canary" not in f"{error!r} {error} {vars(error)}"
            error = error.__cause__ or error.__context__


def test_path_that_is_not_a_database_is_rejected(tmp_path: Path) -> None:
    directory = tmp_path / "directory"
    directory.mkdir()
    text = tmp_path / "text"
    text.write_text("this is not a database, and long enough to be read as one: " * 20)
    for path in (directory, text):
        with pytest.raises(StoreFailed) as caught:
            leasehold.connect(f"sqlite://{path}").lock("a").acquire()
        assert str(path) in str(caught.value)


@pytest.mark.skipif(os.geteuid() == 0, reason="root ignores file permissions")
def test_read_only_database_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "locks.db"
    client = leasehold.connect(f"sqlite://{path}")
    client.lock("a").acquire().release()
    client.close()
    path.chmod(0o400)
    with pytest.raises(StoreFailed, match=r"locks\.db"):
        leasehold.connect(f"sqlite://{path}").lock("a").acquire()


def test_default_store_comes_from_environment(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("LEASEHOLD_URL", f"sqlite://{tmp_path}/default.db")
    client = leasehold.connect()
    with client.lock("a"):
        assert (tmp_path / "default.db").exists()
    assert client.url == f"sqlite://{tmp_path}/default.db"
    assert "default.db" in repr(client)
    monkeypatch.setenv("LEASEHOLD_URL", "nonsense")
    with pytest.raises(InvalidInput, match="nonsense"):
        leasehold.connect()
    monkeypatch.setenv("LEASEHOLD_URL", "")
    with pytest.raises(InvalidInput, match="LEASEHOLD_URL is empty"):
        leasehold.connect()


def test_default_store_scope_is_logged_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("LEASEHOLD_URL", raising=False)
    program = """
        import logging, leasehold
        logging.basicConfig(level="INFO")
        leasehold.connect()
        leasehold.connect()
        leasehold.connect("memory://")
    """
    (line,) = run_script(program)[2].splitlines()
    assert "this user on this host" in line
    assert "locks.db" in line


def test_bytes_names_and_text_durations(client: leasehold.Client) -> None:
    with client.lock("größe".encode(), ttl="2m", wait="500ms") as lease:
        assert lease.name == "größe"
        assert client.is_locked("größe") and client.is_locked("größe".encode())
        assert 60 < lease.remaining <= 120
        lease.extend("1h")
        lease.check("30m")


def test_version_matches_workspace() -> None:
    manifest = tomllib.loads((Path(__file__).parents[2] / "Cargo.toml").read_text())
    assert leasehold.__version__ == manifest["workspace"]["package"]["version"]


def test_a_mutable_duration_is_read_for_each_lock() -> None:
    class Setting:
        seconds = 100.0

        def __float__(self) -> float:
            return self.seconds

    ttl: Any = Setting()
    with leasehold.connect("memory://") as client:
        client.lock("a", ttl=ttl)
        ttl.seconds = 500.0
        with client.lock("a", ttl=ttl):
            assert client.inspect("a").holders[0].remaining_ttl > 200
