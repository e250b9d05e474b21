"""The Python API of the fencing helpers, against real databases and a real Redis. The validation
rules are tested in core/tests/api/fencing.rs."""

from __future__ import annotations

import asyncio
import socket
import sqlite3
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any, Literal
from urllib.parse import urlsplit

import leasehold
import pytest
from conftest import TIMEOUT, Database, Redis
from leasehold import fencing


def test_stale_holder_is_rejected(tmp_path: Path) -> None:
    """A lease expires just before its holder writes. The next holder acquires and writes first."""
    client = leasehold.connect(f"sqlite://{tmp_path}/locks.db")
    table, validator = (
        fencing.FencingTable("fences", "sqlite", sqlite3.paramstyle),
        fencing.FencingValidator(),
    )
    with closing(sqlite3.connect(tmp_path / "data.db")) as database:
        database.execute("CREATE TABLE log (fence INTEGER)")
        for _ in range(2):
            table.create(database.cursor())

        def append(token: int) -> None:
            with database:
                cursor = database.cursor()
                table.validate(cursor, "the log", token)
                cursor.execute("INSERT INTO log VALUES (?)", (token,))

        stale = client.lock("log", ttl=0.05, renew=False).acquire()
        append(stale.fencing_token)
        validator.validate("log", stale.fencing_token)
        with client.lock("log") as lease:
            append(lease.fencing_token)
            append(lease.fencing_token)
            validator.validate("log", lease.fencing_token)
            with pytest.raises(leasehold.LockLost, match=str(stale.fencing_token)) as raised:
                append(stale.fencing_token)
            assert raised.value.reason is leasehold.LostReason.SUPERSEDED
            with pytest.raises(leasehold.LockLost) as raised:
                validator.validate("log", stale.fencing_token)
            assert raised.value.reason is leasehold.LostReason.SUPERSEDED
            written = [token for (token,) in database.execute("SELECT fence FROM log")]
            assert written == [stale.fencing_token, lease.fencing_token, lease.fencing_token]
            assert fencing.parse_header(fencing.format_header(lease)) == fencing.FencingHeader(
                "log", lease.fencing_token
            )
        stale.release()
        with database:
            table.remove(database.cursor(), "the log")
        append(1)
        validator.remove("log")
        validator.validate("log", 1)


def test_concurrent_writes_are_ordered_by_token(tmp_path: Path) -> None:
    threads, writes = 4, 40
    table = fencing.FencingTable("fences", "sqlite", "named")
    path = tmp_path / "data.db"
    with closing(sqlite3.connect(path)) as setup:
        setup.execute("PRAGMA journal_mode = WAL")
        setup.execute("CREATE TABLE log (at INTEGER PRIMARY KEY, fence INTEGER)")
        table.create(setup.cursor())
    rejected: list[int] = []

    def work(step: int) -> None:
        with closing(sqlite3.connect(path, timeout=60)) as database:
            for token in range(step, (writes + 1) * step, step):
                try:
                    with database:
                        cursor = database.cursor()
                        table.validate(cursor, "the log", token)
                        cursor.execute("INSERT INTO log (fence) VALUES (?)", (token,))
                except leasehold.LockLost:
                    rejected.append(token)

    workers = [threading.Thread(target=work, args=(step + 1,)) for step in range(threads)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    with closing(sqlite3.connect(path)) as database:
        written = [token for (token,) in database.execute("SELECT fence FROM log ORDER BY at")]
    assert written == sorted(written)
    assert len(written) + len(rejected) == threads * writes


def test_fencing_column_rejects_stale_update(tmp_path: Path) -> None:
    column = fencing.FencingColumn("fence", "sqlite", ":fence")
    update = f"UPDATE account SET balance = balance - 30, {column.set_sql} WHERE {column.where_sql}"
    with closing(sqlite3.connect(tmp_path / "data.db")) as database:
        database.execute(f"CREATE TABLE account (balance INTEGER, {column.definition_sql})")
        database.execute("INSERT INTO account (balance) VALUES (100)")
        changed = [database.execute(update, {"fence": token}).rowcount for token in (7, 7, 6, 8)]
        assert changed == [1, 1, 0, 1]
        assert database.execute("SELECT balance FROM account").fetchone() == (10,)
    assert column == fencing.FencingColumn("fence", "sqlite", ":fence")
    assert fencing.FencingColumn("fence", "mysql").definition_sql.count("fence_writes") == 1


def connection_factory(database: Database) -> Callable[[], Any]:
    """Returns a function that connects through the database's (untyped) driver."""
    parts = urlsplit(database.url)
    options: dict[str, Any] = {
        "host": parts.hostname,
        "port": parts.port,
        "user": parts.username,
        "database": parts.path[1:],
    }
    if database.name == "postgresql":
        return partial(import_module("pg8000.dbapi").connect, **options)
    return partial(import_module("pymysql").connect, **options)


@pytest.mark.rest
def test_fencing_on_database_server(database: Database) -> None:
    """Covers a stale holder, two concurrent writers, and a fencing column."""
    connect = connection_factory(database)
    vendor: Literal["postgresql", "mariadb"]
    vendor = "postgresql" if database.name == "postgresql" else "mariadb"
    table = fencing.FencingTable(f"fences_{database.next_id()}", vendor)
    log = f"log_{database.next_id()}"
    with closing(connect()) as setup:
        setup.cursor().execute(f"CREATE TABLE {log} (fence BIGINT)")
        table.create(setup.cursor())
        setup.commit()

    def append(connection: Any, token: int) -> None:
        try:
            cursor = connection.cursor()
            table.validate(cursor, "the log", token)
            cursor.execute(f"INSERT INTO {log} VALUES (%s)", (token,))
        except BaseException:
            connection.rollback()
            raise
        connection.commit()

    with closing(connect()) as first, closing(connect()) as second:
        for connection, token in ((first, 7), (first, 7), (second, 9), (second, 9)):
            append(connection, token)
        with pytest.raises(leasehold.LockLost, match="token 8") as raised:
            append(first, 8)
        assert raised.value.reason is leasehold.LostReason.SUPERSEDED
        # The newer holder locks the row, and the stale holder validates while it is locked.
        table.validate(second.cursor(), "the log", 11)
        with ThreadPoolExecutor() as pool:
            stale = pool.submit(append, first, 10)
            second.cursor().execute(f"INSERT INTO {log} VALUES (11)")
            second.commit()
            with pytest.raises(leasehold.LockLost, match="token 10"):
                stale.result(TIMEOUT)
        cursor = second.cursor()
        cursor.execute(f"SELECT fence FROM {log} ORDER BY fence")
        assert [token for (token,) in cursor.fetchall()] == [7, 7, 9, 9, 11]
        table.remove(cursor, "the log")
        second.commit()
        append(first, 1)
        column = fencing.FencingColumn("fence", vendor, "%s")
        account = f"account_{database.next_id()}"
        cursor.execute(f"CREATE TABLE {account} (balance INT, {column.definition_sql})")
        cursor.execute(f"INSERT INTO {account} (balance) VALUES (0)")
        update = f"UPDATE {account} SET balance = 5, {column.set_sql} WHERE {column.where_sql}"
        changed = []
        for token in (7, 7, 6, 8):
            cursor.execute(update, (token, token))
            changed.append(cursor.rowcount)
        assert changed == [1, 1, 0, 1]
        second.commit()


@pytest.mark.parametrize(
    ("style", "resource", "token"),
    [
        ("qmark", "?", "?"),
        ("format", "%s", "%s"),
        ("numeric", ":1", ":2"),
        ("dollar", "$1", "$2"),
        ("named", ":resource", ":fence"),
        ("pyformat", "%(resource)s", "%(fence)s"),
    ],
)
def test_sql_uses_each_paramstyle(style: str, resource: str, token: str) -> None:
    table = fencing.FencingTable("fences", "sqlite", style)
    assert f"VALUES ({resource}, {token})" in table.validate_sql[0]
    assert table.remove_sql.endswith(f"resource = {resource}")
    for statement in fencing.FencingTable("fences", "mysql", style).validate_sql:
        assert statement.index(resource) < statement.rindex(token)


def test_driver_without_rowcount_is_rejected() -> None:
    class NoRowCount:
        rowcount = -1

        def execute(self, statement: str, parameters: object = ()) -> None: ...

    with pytest.raises(TypeError, match="how many rows"):
        fencing.FencingTable("fences", "sqlite", "qmark").validate(NoRowCount(), "the log", 7)


class DeferringCursor:
    """Wraps a cursor that has just changed a row, and returns before it runs a statement."""

    def __init__(self, database: sqlite3.Connection, defer: Callable[[], object]) -> None:
        database.execute("CREATE TABLE log (fence INTEGER)")
        self.rowcount = database.execute("INSERT INTO log VALUES (1)").rowcount
        self._defer = defer

    def execute(self, statement: str, parameters: object = ()) -> object:
        return self._defer()


@pytest.mark.parametrize("defer", [partial(asyncio.sleep, 0), Future, lambda: None])
def test_row_count_of_earlier_statement_is_not_trusted(defer: Callable[[], object]) -> None:
    with closing(sqlite3.connect(":memory:")) as database:
        cursor = DeferringCursor(database, defer)
        with pytest.raises(TypeError, match="result is unknown"):
            fencing.FencingTable("fences", "sqlite").validate(cursor, "the log", 7)


@pytest.mark.rest
def test_cursor_can_be_reused_after_changing_a_row(database: Database) -> None:
    vendor: Literal["postgresql", "mariadb"]
    vendor = "postgresql" if database.name == "postgresql" else "mariadb"
    table = fencing.FencingTable(f"fences_{database.next_id()}", vendor)
    with closing(connection_factory(database)()) as connection:
        cursor = connection.cursor()
        table.create(cursor)
        table.validate(cursor, "the log", 7)
        table.validate(cursor, "the log", 8)
        with pytest.raises(leasehold.LockLost):
            table.validate(cursor, "the log", 7)


def test_autocommit_connection_is_rejected(tmp_path: Path) -> None:
    table = fencing.FencingTable("fences", "sqlite")
    with closing(sqlite3.connect(tmp_path / "data.db", isolation_level=None)) as database:
        cursor = database.cursor()
        table.create(cursor)
        for token in (7, 6):
            with pytest.raises(leasehold.InvalidInput, match="commits each statement"):
                table.validate(cursor, "the log", token)
        cursor.execute("BEGIN")
        table.validate(cursor, "the log", 7)
        cursor.execute("COMMIT")


@pytest.mark.rest
def test_autocommit_is_rejected_if_the_driver_does_not_report_it(database: Database) -> None:
    vendor: Literal["postgresql", "mariadb"]
    vendor = "postgresql" if database.name == "postgresql" else "mariadb"
    table = fencing.FencingTable(f"fences_{database.next_id()}", vendor)
    with closing(connection_factory(database)()) as connection:
        if vendor == "postgresql":
            connection.autocommit = True
        else:
            connection.autocommit(True)
        cursor = connection.cursor()
        table.create(cursor)
        with pytest.raises(leasehold.InvalidInput, match="commits each statement"):
            table.validate(cursor, "the log", 7)
        cursor.execute("BEGIN")
        table.validate(cursor, "the log", 7)
        cursor.execute("COMMIT")


def test_invalid_arguments_are_rejected() -> None:
    unused: Any = None
    for call in (
        lambda: fencing.FencingTable("a; DROP TABLE b", "sqlite"),
        lambda: fencing.FencingTable("fences", "sqlite", "QMARK"),
        lambda: fencing.FencingTable("fences", "oracle"),  # type: ignore[arg-type]
        lambda: fencing.FencingColumn("a b", "mysql"),
        lambda: fencing.FencingColumn("a", "db2"),  # type: ignore[arg-type]
        lambda: fencing.parse_header("7"),
        lambda: fencing.parse_header("7; lock="),
        lambda: fencing.parse_header("0; lock=a"),
        lambda: fencing.FencingValidator().validate("a", -1),
        lambda: fencing.FencingValidator().validate("a", 0),
        lambda: fencing.FencingValidator().validate("a", 1 << 53),
        lambda: fencing.redis_command("f", [], -1, "PING"),
        lambda: fencing.redis_command("f", [], 0, "PING"),
        lambda: fencing.FencingTable("fences", "sqlite").validate(unused, "a", 0),
    ):
        with pytest.raises(leasehold.InvalidInput):
            call()
    with pytest.raises(TypeError):
        fencing.FencingValidator().validate("a", "7")  # type: ignore[arg-type]


def test_http_header_round_trip() -> None:
    assert (fencing.HTTP_HEADER, fencing.HTTP_STALE) == ("Leasehold-Fence", 412)
    with leasehold.connect("memory://").lock("größe 1;2") as lease:
        value = fencing.format_header(lease)
        assert value.isascii()
        assert ";" not in value.removeprefix(f"{lease.fencing_token};")
        assert fencing.parse_header(value) == fencing.FencingHeader(
            "größe 1;2", lease.fencing_token
        )


class RespClient:
    """A minimal Redis client that sends a command and reads the reply."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        self._socket = socket.create_connection((parts.hostname, parts.port), 60)
        self._file = self._socket.makefile("rb")

    def execute_command(self, *args: str | bytes | int | float) -> bytes:
        parts = [arg if isinstance(arg, bytes) else str(arg).encode() for arg in args]
        sent = b"*%d\r\n" % len(parts)
        sent += b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)
        self._socket.sendall(sent)
        line = self._file.readline().rstrip()
        if line[:1] == b"-":
            raise RuntimeError(line[1:].decode())
        if line[:1] == b"$":
            return self._file.read(int(line[1:]) + 2)[:-2]
        return line[1:]

    def close(self) -> None:
        self._file.close()
        self._socket.close()


@pytest.fixture
def resp(redis: Redis) -> Iterator[RespClient]:
    resp = RespClient(redis.direct_url)
    yield resp
    resp.close()


def test_redis_command_rejects_stale_token(resp: RespClient) -> None:
    def decrement(token: int, count: int) -> bytes:
        command = ("DECRBY", "{stock}:left", count)
        return resp.execute_command(
            *fencing.redis_command("{stock}:fence", ["{stock}:left"], token, *command)
        )

    resp.execute_command("SET", "{stock}:left", 10)
    newest = (1 << 53) - 1
    assert [decrement(7, 1), decrement(7, 1), decrement(newest, 1)] == [b"9", b"8", b"7"]
    with pytest.raises(RuntimeError, match="is lower than") as raised:
        decrement(newest - 1, 1)
    assert fencing.is_stale_token_error(raised.value)
    assert resp.execute_command("GET", "{stock}:left") == b"7"
    assert resp.execute_command("GET", "{stock}:fence") == str(newest).encode()
    # Other errors are not mistaken for a stale token.
    with pytest.raises(RuntimeError) as raised:
        resp.execute_command(*fencing.redis_command("{stock}:fence", [], newest, "NOSUCH"))
    assert not fencing.is_stale_token_error(raised.value)


def test_stale_token_error_is_recognized_in_pipeline() -> None:
    # redis-py puts the command before the reply. Other clients include the whole script, which also
    # contains the error marker.
    prefix = "Command # 2 (EVAL ... {stock}:fence) of pipeline caused error: "
    assert fencing.is_stale_token_error(RuntimeError(f"{prefix}LEASEHOLD_STALE 7 comes after 6"))
    assert not fencing.is_stale_token_error(RuntimeError(f"{prefix}OOM, not LEASEHOLD_STALE"))
