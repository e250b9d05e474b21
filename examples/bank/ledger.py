"""Fenced access to the ledger. ledger.rs is the same in Rust."""

import hashlib
import json
import sqlite3
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from leasehold import fencing

TOKENS = fencing.FencingTable("fencing_tokens", "sqlite")
#: SQLite has one writer at a time, and that writer may be paused.
BUSY_TIMEOUT = 60


class Ledger:
    """A connection to the ledger. Its methods raise ``LockLost`` if a token is stale."""

    def __init__(self, path: str) -> None:
        self._connection = sqlite3.connect(path, timeout=BUSY_TIMEOUT, isolation_level=None)
        self._connection.execute("PRAGMA synchronous = NORMAL")

    def read(self, accounts: list[int], tokens: list[int]) -> list[int]:
        """Returns the balances. The read is fenced too, so that a former holder cannot change them
        between this read and the caller's write."""
        with self._fenced(accounts, tokens) as cursor:
            query = "SELECT balance FROM account WHERE id = ?"
            return [cursor.execute(query, [account]).fetchone()[0] for account in accounts]

    def write(
        self, accounts: list[int], tokens: list[int], record: dict[str, Any], balances: list[int]
    ) -> None:
        """Appends the record and sets the balances, unless the transfer is already recorded."""
        with self._fenced(accounts, tokens) as cursor:
            last = cursor.execute(
                "SELECT hash FROM audit ORDER BY sequence DESC LIMIT 1"
            ).fetchone()
            text = json.dumps(record | {"unix_ms": time.time_ns() // 1_000_000})
            digest = hashlib.sha256(((last[0] if last else "") + text).encode()).hexdigest()
            cursor.execute(
                "INSERT INTO audit (record, hash) VALUES (?, ?) ON CONFLICT DO NOTHING",
                [text, digest],
            )
            if cursor.rowcount == 1:
                rows = zip(balances, accounts, strict=True)
                cursor.executemany("UPDATE account SET balance = ? WHERE id = ?", rows)

    @contextmanager
    def _fenced(self, accounts: list[int], tokens: list[int]) -> Iterator[sqlite3.Cursor]:
        """Runs a transaction that first validates and stores the token of each account."""
        with self._connection:
            cursor = self._connection.execute("BEGIN IMMEDIATE")
            for account, token in zip(accounts, tokens, strict=True):
                TOKENS.validate(cursor, f"account:{account}", token)
            yield cursor
