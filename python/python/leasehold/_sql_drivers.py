"""Runs the statements of a fencing table on a user's cursor, connection or session.

No driver is imported, so each is recognized by its attributes or its module. The functions take a
``Statement``, because each driver needs its own placeholders.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any

from leasehold._options import type_error

# The values of libpq's PQTRANS_IDLE and PQ_PIPELINE_OFF, which psycopg reports.
_IDLE = 0
_PIPELINE_OFF = 0


@dataclass(frozen=True)
class Statement:
    #: Returns the SQL for a placeholder style.
    sql: Callable[[str], str]
    #: The style of a DB-API driver. SQLAlchemy and asyncpg have their own.
    style: str
    values: dict[str, str | int] = field(default_factory=dict)

    def arguments(self) -> tuple[object, ...]:
        """Returns the arguments of a DB-API ``execute``."""
        if not self.values:
            return (self.sql(self.style),)
        is_named = self.style in ("named", "pyformat")
        return self.sql(self.style), self.values if is_named else tuple(self.values.values())


def resolve(database: Any) -> Any:
    """Returns the connection of an SQLAlchemy session, and any other ``database`` unchanged."""
    if _is_instance(database, "sqlalchemy.orm", "Session", "scoped_session"):
        return database.connection()
    if not hasattr(database, "execute"):
        raise type_error("database", database, "a cursor, a connection or a session")
    return database


async def resolve_async(database: Any) -> Any:
    if _is_instance(database, "sqlalchemy.ext.asyncio", "AsyncSession", "async_scoped_session"):
        return await database.connection()
    return resolve(database)


def execute(database: Any, statement: Statement) -> object:
    """Runs a statement, and returns the row count that the driver reports."""
    if inspect.iscoroutinefunction(database.execute):
        raise unknown_result("is asynchronous")
    if _is_instance(database, "sqlalchemy.engine", "Connection"):
        text = sys.modules["sqlalchemy"].text(statement.sql("named"))
        return database.execute(text, statement.values).rowcount
    _reject_pipeline(database)
    result = database.execute(*statement.arguments())
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result) or isinstance(result, Future):
        raise unknown_result("is asynchronous")
    return _row_count(database, result)


async def execute_async(database: Any, statement: Statement) -> object:
    if _is_instance(database, "sqlalchemy.ext.asyncio", "AsyncConnection"):
        return await database.run_sync(execute, statement)
    # A pool's connection is a proxy, which also passes for a `Connection`.
    if _is_instance(database, "asyncpg", "Connection", "Pool"):
        tag = await database.execute(statement.sql("dollar"), *statement.values.values())
        # PostgreSQL's command tag, such as `INSERT 0 1`, ends with the row count.
        count = tag.rpartition(" ")[2]
        return int(count) if count.isdigit() else None
    _reject_pipeline(database)
    is_sqlalchemy = _is_instance(database, "sqlalchemy.engine", "Connection")
    result = None if is_sqlalchemy else database.execute(*statement.arguments())
    if not inspect.isawaitable(result):
        raise TypeError("the database is not asynchronous: roll back, and omit the suffix `_async`")
    return _row_count(database, await result)


def reports_transaction(database: Any) -> bool | None:
    """Returns whether a transaction is open, or ``None`` if the driver does not report that.

    ``autocommit`` does not show it, because that stays set during an explicit transaction.
    """
    connection = _driver_connection(database)
    if isinstance(is_open := getattr(connection, "in_transaction", None), bool):
        return is_open  # sqlite3, aiosqlite and MySQL Connector
    if hasattr(connection, "is_in_transaction"):
        return bool(connection.is_in_transaction())  # asyncpg
    status = getattr(getattr(connection, "info", None), "transaction_status", None)
    return None if status is None else bool(status != _IDLE)


def unknown_result(problem: str) -> TypeError:
    return TypeError(
        f"the cursor {problem}, so the statement's result is unknown: roll back, and use a cursor "
        "that waits for each result, with the `_async` method if it is asynchronous"
    )


def _row_count(database: Any, result: object) -> object:
    # The `execute` of a connection returns a cursor.
    return getattr(database if hasattr(database, "rowcount") else result, "rowcount", None)


def _reject_pipeline(database: Any) -> None:
    # In psycopg 3, `rowcount` can then be that of any earlier statement.
    pgconn = getattr(_driver_connection(database), "pgconn", None)
    if getattr(pgconn, "pipeline_status", _PIPELINE_OFF) != _PIPELINE_OFF:
        raise unknown_result("is in pipeline mode")


def _driver_connection(database: Any) -> Any:
    if _is_instance(database, "sqlalchemy.ext.asyncio", "AsyncConnection"):
        database = database.sync_connection
    if _is_instance(database, "sqlalchemy.engine", "Connection"):
        # SQLAlchemy's own `in_transaction()` is also true at the isolation level AUTOCOMMIT.
        return database.connection.driver_connection
    # pg8000 warns if a cursor's connection is accessed.
    if type(database).__module__.startswith("pg8000"):
        return None
    return getattr(database, "connection", None) if hasattr(database, "rowcount") else database


def _is_instance(value: object, module: str, *classes: str) -> bool:
    # If the module has not been imported, its classes have no instances.
    return any(isinstance(value, getattr(sys.modules.get(module), name, ())) for name in classes)
