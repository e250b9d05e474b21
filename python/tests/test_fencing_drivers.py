"""A fencing table with SQLAlchemy, psycopg and asyncpg, on PostgreSQL."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from importlib import import_module
from typing import Any

import leasehold
import pytest
from conftest import TIMEOUT, Database
from leasehold import fencing

pytestmark = pytest.mark.rest

#: Opens a connection to a URL, in a transaction unless the second argument is false. The drivers
#: are imported late, because the tests of the packages run without them.
Opener = Callable[[str, bool], AbstractAsyncContextManager[Any]]


@asynccontextmanager
async def with_asyncpg(url: str, in_transaction: bool) -> AsyncIterator[Any]:
    async with import_module("asyncpg").create_pool(url, min_size=1) as pool:
        if not in_transaction:
            async with pool.acquire() as connection:
                yield connection
            return
        async with pool.acquire() as connection, connection.transaction():
            yield connection


def with_psycopg(*, is_async: bool, use_cursor: bool) -> Opener:
    @asynccontextmanager
    async def open_connection(url: str, in_transaction: bool) -> AsyncIterator[Any]:
        psycopg = import_module("psycopg")
        autocommit = not in_transaction
        if is_async:
            async with await psycopg.AsyncConnection.connect(url, autocommit=autocommit) as opened:
                yield opened.cursor() if use_cursor else opened
        else:
            with psycopg.connect(url, autocommit=autocommit) as opened:
                yield opened.cursor() if use_cursor else opened

    return open_connection


def with_sqlalchemy(driver: str, *, is_async: bool, use_session: bool) -> Opener:
    @asynccontextmanager
    async def open_connection(url: str, in_transaction: bool) -> AsyncIterator[Any]:
        url = f"postgresql+{driver}://{url.partition('://')[2]}"
        options = {
            "isolation_level": "READ COMMITTED" if in_transaction else "AUTOCOMMIT",
            "poolclass": import_module("sqlalchemy").NullPool,
        }
        if is_async:
            module = import_module("sqlalchemy.ext.asyncio")
            engine = module.create_async_engine(url, **options)
            source = module.async_sessionmaker(engine) if use_session else engine
            async with source.begin() as opened:
                yield opened
        else:
            engine = import_module("sqlalchemy").create_engine(url, **options)
            source = import_module("sqlalchemy.orm").sessionmaker(engine) if use_session else engine
            with source.begin() as opened:
                yield opened

    return open_connection


BLOCKING: dict[str, Opener] = {
    "psycopg connection": with_psycopg(is_async=False, use_cursor=False),
    "psycopg cursor": with_psycopg(is_async=False, use_cursor=True),
    "SQLAlchemy connection": with_sqlalchemy("psycopg", is_async=False, use_session=False),
    "SQLAlchemy session": with_sqlalchemy("psycopg", is_async=False, use_session=True),
    "SQLAlchemy on pg8000": with_sqlalchemy("pg8000", is_async=False, use_session=True),
}
ASYNC: dict[str, Opener] = {
    "asyncpg": with_asyncpg,
    "async psycopg connection": with_psycopg(is_async=True, use_cursor=False),
    "async psycopg cursor": with_psycopg(is_async=True, use_cursor=True),
    "async SQLAlchemy connection": with_sqlalchemy("asyncpg", is_async=True, use_session=False),
    "async SQLAlchemy session": with_sqlalchemy("asyncpg", is_async=True, use_session=True),
    "async SQLAlchemy on psycopg": with_sqlalchemy("psycopg", is_async=True, use_session=True),
}
DRIVERS = BLOCKING | ASYNC


class Resource:
    """A new table, which is used through one driver."""

    def __init__(self, server: Database, driver: str) -> None:
        self.table = fencing.FencingTable(f"fences_{server.next_id()}", "postgresql")
        self.url = server.url.partition("?")[0]
        self.driver = driver

    async def call(self, method: str, database: Any, *args: object) -> None:
        if self.driver in ASYNC:
            await getattr(self.table, f"{method}_async")(database, *args)
        else:
            await asyncio.to_thread(getattr(self.table, method), database, *args)

    async def commit(self, method: str, *args: object) -> None:
        async with DRIVERS[self.driver](self.url, True) as database:
            await self.call(method, database, *args)

    async def wait_until_blocked(self) -> None:
        """Polls, because PostgreSQL sends no notification of a wait for a row lock."""
        async with asyncio.timeout(TIMEOUT), with_asyncpg(self.url, False) as observer:
            while not await observer.fetchval("SELECT count(*) FROM pg_locks WHERE NOT granted"):
                await asyncio.sleep(0.01)


@pytest.mark.parametrize("driver", DRIVERS)
def test_stale_holder_waits_for_the_commit_and_is_rejected(
    postgresql: Database, driver: str
) -> None:
    resource = Resource(postgresql, driver)
    newest = (1 << 53) - 1

    async def main() -> None:
        await resource.commit("create")
        for token in (7, 7, 9):
            await resource.commit("validate", "the log", token)
        with pytest.raises(leasehold.LockLost, match="token 8"):
            await resource.commit("validate", "the log", 8)

        async with DRIVERS[driver](resource.url, True) as newer:
            await resource.call("validate", newer, "the log", newest)
            stale = asyncio.create_task(resource.commit("validate", "the log", 10))
            await resource.wait_until_blocked()
        with pytest.raises(leasehold.LockLost, match="token 10"):
            await stale

        await resource.commit("remove", "the log")
        await resource.commit("validate", "the log", 1)

    asyncio.run(main())


@pytest.mark.parametrize("driver", DRIVERS)
def test_misuse_is_rejected(postgresql: Database, driver: str) -> None:
    resource = Resource(postgresql, driver)

    async def main() -> None:
        await resource.commit("create")
        async with DRIVERS[driver](resource.url, False) as database:
            with pytest.raises(leasehold.InvalidInput, match="no transaction"):
                await resource.call("validate", database, "the log", 7)
            with pytest.raises(TypeError, match="_async"):
                if driver in ASYNC:
                    resource.table.validate(database, "the log", 7)
                else:
                    await resource.table.validate_async(database, "the log", 7)

    asyncio.run(main())


def test_pool_is_rejected(postgresql: Database) -> None:
    resource = Resource(postgresql, "asyncpg")

    async def main() -> None:
        async with import_module("asyncpg").create_pool(resource.url, min_size=1) as pool:
            await resource.table.create_async(pool)
            with pytest.raises(leasehold.InvalidInput, match="no transaction"):
                await resource.table.validate_async(pool, "the log", 7)

    asyncio.run(main())


def test_psycopg_transaction_block_is_accepted_but_a_pipeline_is_not(postgresql: Database) -> None:
    resource = Resource(postgresql, "psycopg connection")
    with import_module("psycopg").connect(resource.url, autocommit=True) as connection:
        resource.table.create(connection)
        with connection.transaction():
            resource.table.validate(connection, "the log", 7)
            with pytest.raises(TypeError, match="pipeline mode"), connection.pipeline():
                resource.table.validate(connection, "the log", 7)


def test_examples_of_the_guide(postgresql: Database) -> None:
    url = postgresql.url.partition("?")[0]
    address = url.partition("://")[2]
    sqlalchemy = import_module("sqlalchemy")
    engine = sqlalchemy.create_engine(f"postgresql+psycopg://{address}")
    Session = import_module("sqlalchemy.orm").sessionmaker(engine)
    text = sqlalchemy.text
    client = leasehold.connect("memory://")
    tokens = fencing.FencingTable("fencing_tokens", "postgresql")
    with engine.begin() as connection:
        tokens.create(connection)
        connection.execute(text("CREATE TABLE account AS SELECT 42 AS id, 100 AS balance"))

    with client.lock("account:42") as lease, Session.begin() as session:
        tokens.validate(session, "account:42", lease.fencing_token)
        session.execute(text("UPDATE account SET balance = balance - 30 WHERE id = 42"))
    engine.dispose()

    async def withdraw() -> object:
        async with import_module("asyncpg").create_pool(url, min_size=1) as pool:
            async with client.lock("account:42") as lease, pool.acquire() as db, db.transaction():
                await tokens.validate_async(db, "account:42", lease.fencing_token)
                await db.execute("UPDATE account SET balance = balance - 30 WHERE id = 42")
            return await pool.fetchval("SELECT balance FROM account")

    assert asyncio.run(withdraw()) == 40
