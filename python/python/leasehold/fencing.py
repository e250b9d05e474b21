"""Resource-side checks of fencing tokens.

A holder can be paused between checking its lease and writing. The resource must therefore record
the highest token that it has seen, and reject a write with a lower one.

The check and the write must be atomic. ``FencingTable`` and ``FencingColumn`` use an SQL
transaction for that, and ``redis_command`` uses a script. With a ``FencingValidator``, the caller
must serialize the writes.
"""

from __future__ import annotations

import inspect
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypeAlias

from leasehold import _protocol
from leasehold._operation import ROOT, call_local, open_handle
from leasehold._options import require_int, require_str, type_error
from leasehold.errors import InvalidInput, LockLost
from leasehold.lease import _NamedLease
from leasehold.records import FencingHeader, LostReason

if TYPE_CHECKING:
    _Dialect: TypeAlias = Literal["sqlite", "postgresql", "mysql", "mariadb"]

__all__ = [
    "HTTP_HEADER",
    "HTTP_STALE",
    "REDIS_SCRIPT",
    "Cursor",
    "FencingColumn",
    "FencingHeader",
    "FencingTable",
    "FencingValidator",
    "format_header",
    "is_stale_token_error",
    "parse_header",
    "redis_command",
]

_CONSTANTS = call_local(ROOT, _protocol.get_fencing_constants())
_MAX_TOKEN = (1 << 53) - 1

#: The name of the HTTP header that carries a fencing token.
HTTP_HEADER = _CONSTANTS.http_header
#: The HTTP status for a request with a stale token: 412 Precondition Failed.
HTTP_STALE = _CONSTANTS.http_stale_status
#: The Lua script that ``redis_command`` runs.
REDIS_SCRIPT = _CONSTANTS.redis_script


class Cursor(Protocol):
    """The part of a DB-API cursor that a ``FencingTable`` uses."""

    @property
    def rowcount(self) -> int:
        """The number of rows that the last statement changed."""

    def execute(self, statement: str, parameters: Any = ..., /) -> Any:
        """Runs a statement."""


class FencingTable:
    """An SQL table with the highest token of each resource. It needs a blocking DB-API driver.

        tokens = fencing.FencingTable("fencing_tokens", "postgresql")
        with connection, connection.cursor() as cursor:    # one transaction
            tokens.validate(cursor, "account:42", lease.fencing_token)
            cursor.execute("UPDATE account SET ...")

    ``validate`` must be the first statement of the transaction that contains the writes. It locks
    the resource's row until the commit, at any isolation level.

    ``paramstyle`` is the driver's PEP 249 style, or ``dollar`` for ``$1``. The default is ``qmark``
    for SQLite and ``format`` otherwise.
    """

    __slots__ = ("_is_named", "_reset_sql", "create_sql", "remove_sql", "validate_sql")

    #: Creates the table if it does not exist.
    create_sql: str
    #: The statements to run in order, each with the resource and the token. The last one changes
    #: one row, or none if the token is stale.
    validate_sql: tuple[str, ...]
    #: Deletes a resource's row.
    remove_sql: str

    def __init__(self, name: str, dialect: _Dialect, paramstyle: str | None = None) -> None:
        if paramstyle is None:
            paramstyle = "qmark" if dialect == "sqlite" else "format"
        request = _protocol.fencing_table_sql(
            dialect=require_str("dialect", dialect),
            name=require_str("the table's name", name),
            param_style=require_str("paramstyle", paramstyle),
        )
        sql = call_local(ROOT, request)
        self.create_sql, self.validate_sql, self.remove_sql = sql.create, sql.validate, sql.remove
        self._is_named = paramstyle in ("named", "pyformat")
        # A statement without rows to fetch, after which `rowcount` is not 1.
        self._reset_sql = "DO 0" if dialect in ("mysql", "mariadb") else "SELECT 1 LIMIT 0"

    def create(self, cursor: Cursor) -> None:
        """Creates the table if it does not exist. On MySQL this commits the open transaction."""
        _execute(cursor, self.create_sql)

    def validate(self, cursor: Cursor, resource: str, fencing_token: int) -> None:
        """Records the token, or raises ``LockLost`` if ``resource`` has seen a higher one.

        Roll back after any error. Raises ``InvalidInput`` if the driver reports that no transaction
        is open, as ``sqlite3`` and ``psycopg`` do. Raises ``TypeError`` if the cursor does not
        wait for each result, as an async cursor or a pipeline does not.
        """
        require_str("resource", resource)
        _require_token(fencing_token)
        if getattr(cursor, "rowcount", None) == 1:
            # The count of an earlier statement would look like an acceptance.
            _execute(cursor, self._reset_sql)
            if cursor.rowcount == 1:
                raise _no_result("still reports the row count of an earlier statement")
        for statement in self.validate_sql:
            self._execute(cursor, statement, {"resource": resource, "fence": fencing_token})
        if getattr(cursor, "rowcount", None) not in (0, 1):
            raise _no_result("does not report how many rows were changed")
        if _is_committed(cursor):
            raise InvalidInput(
                "the connection commits each statement: begin a transaction before `validate`"
            )
        if cursor.rowcount == 0:
            error = LockLost(f"fencing token {fencing_token} is stale for resource {resource!r}")
            error.reason = LostReason.SUPERSEDED
            raise error

    def remove(self, cursor: Cursor, resource: str) -> None:
        """Deletes a resource's token. Afterwards, any former holder could write to it again."""
        self._execute(cursor, self.remove_sql, {"resource": require_str("resource", resource)})

    def _execute(self, cursor: Cursor, statement: str, values: dict[str, str | int]) -> None:
        _execute(cursor, statement, values if self._is_named else tuple(values.values()))

    def __repr__(self) -> str:
        return f"<FencingTable: {self.create_sql}>"


@dataclass(frozen=True, slots=True, init=False)
class FencingColumn:
    """SQL fragments for a table that stores the highest token in a column of each row.

        token = fencing.FencingColumn("fencing_token", "postgresql", "%s")
        update = f"UPDATE account SET balance = %s, {token.set_sql} WHERE {token.where_sql} AND ..."

    ``placeholder`` stands for the token, which appears once in each of the two fragments. If an
    update changes no row, the token is stale or the row does not exist.
    """

    #: The column definition for ``CREATE TABLE``. On MySQL a second column counts writes, because
    #: an update that changes no value would look like a rejection.
    definition_sql: str
    #: The assignment for the ``SET`` clause.
    set_sql: str
    #: The condition for the ``WHERE`` clause.
    where_sql: str

    def __init__(self, name: str, dialect: _Dialect, placeholder: str = "?") -> None:
        request = _protocol.fencing_column_sql(
            dialect=require_str("dialect", dialect),
            name=require_str("the column's name", name),
            placeholder=require_str("placeholder", placeholder),
        )
        sql = call_local(ROOT, request)
        for field in ("definition_sql", "set_sql", "where_sql"):
            object.__setattr__(self, field, getattr(sql, field))


class FencingValidator:
    """The highest token of each resource, in this process's memory.

    Use it in a task that performs all writes in sequence: validate, write, then take the next one.
    """

    __slots__ = ("_handle",)

    def __init__(self) -> None:
        self._handle = open_handle(ROOT, _protocol.open_validator())

    def validate(self, resource: str, fencing_token: int) -> None:
        """Records the token, or raises ``LockLost`` if ``resource`` has seen a higher one."""
        request = _protocol.validate_token(
            resource=require_str("resource", resource), fencing_token=_require_token(fencing_token)
        )
        call_local(self._handle, request)

    def remove(self, resource: str) -> None:
        """Deletes a resource's token."""
        require_str("resource", resource)
        call_local(self._handle, _protocol.remove_resource(resource=resource))


def redis_command(
    token_key: str, keys: Sequence[str], fencing_token: int, *command: str | bytes | int | float
) -> tuple[str | bytes | int | float, ...]:
    """Wraps a Redis command so that it runs only if no higher token has been seen.

        redis.execute_command(*fencing.redis_command(
            "{stock}:token", ["{stock}:left"], lease.fencing_token, "DECRBY", "{stock}:left", 3))

    ``token_key`` stores the highest token and never expires. ``keys`` are those that the command
    uses; on a cluster, all must be in one slot. ``is_stale_token_error`` recognizes a rejection.
    """
    _require_token(fencing_token)
    if isinstance(keys, str | bytes):
        raise type_error("keys", keys, "a list of keys")
    return ("EVAL", REDIS_SCRIPT, 1 + len(keys), token_key, *keys, fencing_token, *command)


def is_stale_token_error(error: BaseException) -> bool:
    """Returns whether a Redis client's error is the rejection of a ``redis_command``."""
    # In a pipeline, redis-py puts the command before the server's reply.
    return str(error).rpartition("caused error: ")[2].startswith(_CONSTANTS.redis_stale_error)


def format_header(lease: _NamedLease) -> str:
    """Returns the value of ``HTTP_HEADER``, such as ``1795487746175228; lock=invoice:42``."""
    request = _protocol.format_header(lock=lease.name, fencing_token=lease.fencing_token)
    return call_local(ROOT, request)


def parse_header(value: str) -> FencingHeader:
    """Parses the value of ``HTTP_HEADER``, or raises ``InvalidInput``.

    The server must check that the header names the lock that protects the resource.
    """
    return call_local(ROOT, _protocol.parse_header(value=require_str(HTTP_HEADER, value)))


def _require_token(token: int) -> int:
    if not 1 <= require_int("fencing_token", token) <= _MAX_TOKEN:
        raise InvalidInput(f"fencing_token is {token}: expected 1 to {_MAX_TOKEN}")
    return token


def _execute(cursor: Cursor, statement: str, *parameters: object) -> None:
    """Runs a statement, or raises ``TypeError`` if the cursor would not wait for its result."""
    connection = _connection(cursor)
    # In psycopg 3, `rowcount` can then be that of any earlier statement. 0 is PQ_PIPELINE_OFF.
    if getattr(getattr(connection, "pgconn", None), "pipeline_status", 0) in (1, 2):
        raise _no_result("is in pipeline mode")
    result = cursor.execute(statement, *parameters)
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result) or isinstance(result, Future):
        raise _no_result("is asynchronous")


def _no_result(problem: str) -> TypeError:
    return TypeError(
        f"the cursor {problem}, so the statement's result is unknown: roll back, and use a "
        "blocking DB-API cursor, or run the table's SQL yourself and check its row count"
    )


def _connection(cursor: Cursor) -> object:
    # pg8000 warns if a cursor's connection is accessed.
    if type(cursor).__module__.startswith("pg8000"):
        return None
    return getattr(cursor, "connection", None)


def _is_committed(cursor: Cursor) -> bool:
    """Returns whether the driver reports that no transaction is open.

    ``autocommit`` does not show that, because it stays set during an explicit transaction.
    """
    connection = _connection(cursor)
    if getattr(connection, "in_transaction", None) is False:
        return True
    # In psycopg 2 and 3, 0 is libpq's PQTRANS_IDLE.
    return bool(getattr(getattr(connection, "info", None), "transaction_status", None) == 0)
