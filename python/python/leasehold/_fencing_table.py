"""Fencing with an SQL table of tokens."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from leasehold import _protocol, _sql_drivers
from leasehold._operation import ROOT, call_local
from leasehold._options import require_int, require_str
from leasehold._sql_drivers import Statement
from leasehold.errors import InvalidInput, LockLost
from leasehold.records import LostReason, TableSql

if TYPE_CHECKING:
    _Vendor: TypeAlias = Literal["sqlite", "postgresql", "mysql", "mariadb"]

_MAX_TOKEN = (1 << 53) - 1
#: Outside a transaction, PostgreSQL rejects the first statement, and MySQL the second.
_TRANSACTION_PROBE = ("SAVEPOINT leasehold_fencing", "RELEASE SAVEPOINT leasehold_fencing")


class FencingTable:
    """An SQL table with the highest fencing token of each resource.

    Its methods take a DB-API cursor, a connection of psycopg or ``sqlite3``, or an SQLAlchemy
    ``Connection`` or ``Session``. The ``_async`` methods take their asynchronous counterparts, or a
    connection of asyncpg.

    Args:
        name: The table's name, optionally as ``schema.table``.
        vendor: The kind of database.
        paramstyle: A DB-API driver's PEP 249 style, or ``dollar`` for ``$1``. The default is
            ``qmark`` for SQLite and ``format`` otherwise. SQLAlchemy and asyncpg need none.

    Raises:
        InvalidInput: The name is not an SQL identifier, or the vendor or the style is unknown.

    Examples:
        >>> tokens = fencing.FencingTable("fencing_tokens", "sqlite")
        >>> tokens.create(database)  # once
        >>> with client.lock("account:42") as lease, database:  # one transaction
        ...     tokens.validate(database, "account:42", lease.fencing_token)
        ...     cursor = database.execute("UPDATE account SET balance = balance - 30 WHERE id = 42")
    """

    __slots__ = ("_name", "_style", "_vendor", "create_sql", "remove_sql", "validate_sql")

    #: Creates the table if it does not exist.
    create_sql: str
    #: The statements to run in order, each with the resource and the token. The last one changes
    #: one row, or none if the token is stale.
    validate_sql: tuple[str, ...]
    #: Deletes a resource's row.
    remove_sql: str

    def __init__(self, name: str, vendor: _Vendor, paramstyle: str | None = None) -> None:
        if paramstyle is None:
            paramstyle = "qmark" if vendor == "sqlite" else "format"
        self._vendor = require_str("vendor", vendor)
        self._name = require_str("the table's name", name)
        self._style = require_str("paramstyle", paramstyle)
        sql = _table_sql(vendor, name, paramstyle)
        self.create_sql = sql.create
        self.validate_sql = sql.validate
        self.remove_sql = sql.remove

    def create(self, database: Any) -> None:
        """Creates the table if it does not exist. On MySQL this commits the open transaction.

        Args:
            database: A cursor, a connection or a session.
        """
        _sql_drivers.execute(_sql_drivers.resolve(database), self._literal(self.create_sql))

    async def create_async(self, database: Any) -> None:
        """Like ``create``, for asyncio."""
        database = await _sql_drivers.resolve_async(database)
        await _sql_drivers.execute_async(database, self._literal(self.create_sql))

    def validate(self, database: Any, resource: str, fencing_token: int) -> None:
        """Records a token, unless the resource has seen a higher one. Roll back after any error.

        Call it first in the transaction that contains the writes. It locks the resource's row until
        the commit, at any isolation level.

        Args:
            database: The cursor, connection or session that has the transaction.
            resource: The name of what is written, usually the lock's name.
            fencing_token: The lease's token.

        Raises:
            LockLost: The token is stale.
            InvalidInput: No transaction is open.
            TypeError: ``database`` does not wait for each result, because it is asynchronous or in
                pipeline mode.
        """
        statements = self._validation(resource, fencing_token)
        database = _sql_drivers.resolve(database)
        self._clear_row_count(database)
        counts = [_sql_drivers.execute(database, statement) for statement in statements]
        _require_row_count(counts[-1])
        probe = self._transaction_probe(database)
        try:
            for statement in probe:
                _sql_drivers.execute(database, statement)
        except Exception as error:
            raise _no_transaction() from error
        _raise_if_stale(counts[-1], resource, fencing_token)

    async def validate_async(self, database: Any, resource: str, fencing_token: int) -> None:
        """Like ``validate``, for asyncio: with asyncpg, psycopg or SQLAlchemy.

        Examples:
            >>> async def withdraw(session, lease):
            ...     async with session.begin():
            ...         await tokens.validate_async(session, "account:42", lease.fencing_token)
            ...         await session.execute(update)
        """
        statements = self._validation(resource, fencing_token)
        database = await _sql_drivers.resolve_async(database)
        counts = [await _sql_drivers.execute_async(database, statement) for statement in statements]
        _require_row_count(counts[-1])
        probe = self._transaction_probe(database)
        try:
            for statement in probe:
                await _sql_drivers.execute_async(database, statement)
        except Exception as error:
            raise _no_transaction() from error
        _raise_if_stale(counts[-1], resource, fencing_token)

    def remove(self, database: Any, resource: str) -> None:
        """Deletes a resource's token. Afterwards, any former holder could write to it again.

        Args:
            database: A cursor, a connection or a session.
            resource: The name that ``validate`` received.
        """
        _sql_drivers.execute(_sql_drivers.resolve(database), self._removal(resource))

    async def remove_async(self, database: Any, resource: str) -> None:
        """Like ``remove``, for asyncio."""
        database = await _sql_drivers.resolve_async(database)
        await _sql_drivers.execute_async(database, self._removal(resource))

    def _validation(self, resource: str, fencing_token: int) -> list[Statement]:
        values: dict[str, str | int] = {
            "resource": require_str("resource", resource),
            "fence": require_token(fencing_token),
        }

        def sql(index: int, style: str) -> str:
            return _table_sql(self._vendor, self._name, style).validate[index]

        indexes = range(len(self.validate_sql))
        return [Statement(functools.partial(sql, index), self._style, values) for index in indexes]

    def _removal(self, resource: str) -> Statement:
        def sql(style: str) -> str:
            return _table_sql(self._vendor, self._name, style).remove

        return Statement(sql, self._style, {"resource": require_str("resource", resource)})

    def _literal(self, sql: str) -> Statement:
        return Statement(lambda _: sql, self._style)

    def _transaction_probe(self, database: Any) -> list[Statement]:
        """Returns statements that fail outside a transaction, if the driver cannot tell."""
        is_open = _sql_drivers.reports_transaction(database)
        if is_open is False:
            raise _no_transaction()
        return [] if is_open else [self._literal(sql) for sql in _TRANSACTION_PROBE]

    def _clear_row_count(self, database: Any) -> None:
        """If a cursor deferred its statements, an earlier count would look like an acceptance."""
        if getattr(database, "rowcount", None) != 1:
            return
        # A statement without rows to fetch, after which `rowcount` is not 1.
        sql = "DO 0" if self._vendor in ("mysql", "mariadb") else "SELECT 1 LIMIT 0"
        if _sql_drivers.execute(database, self._literal(sql)) == 1:
            raise _sql_drivers.unknown_result("still reports the row count of an earlier statement")

    def __repr__(self) -> str:
        return f"<FencingTable: {self.create_sql}>"


def require_token(token: int) -> int:
    if not 1 <= require_int("fencing_token", token) <= _MAX_TOKEN:
        raise InvalidInput(f"fencing_token is {token}: expected 1 to {_MAX_TOKEN}")
    return token


def _generate_sql(vendor: str, name: str, style: str) -> TableSql:
    return call_local(
        ROOT, _protocol.fencing_table_sql(vendor=vendor, name=name, param_style=style)
    )


_table_sql: Callable[[str, str, str], TableSql] = functools.lru_cache(256)(_generate_sql)


def _require_row_count(count: object) -> None:
    if count not in (0, 1):
        raise _sql_drivers.unknown_result("does not report how many rows were changed")


def _no_transaction() -> InvalidInput:
    return InvalidInput(
        "no transaction is open, as when the connection commits each statement: begin one before "
        "`validate`"
    )


def _raise_if_stale(count: object, resource: str, fencing_token: int) -> None:
    if count == 0:
        error = LockLost(f"fencing token {fencing_token} is stale for resource {resource!r}")
        error.reason = LostReason.SUPERSEDED
        raise error
