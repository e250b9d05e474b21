"""The Python worker: ``worker.py URL LEDGER``. protocol.rs describes its messages."""

import json
import sqlite3
import sys
import time
from typing import Any

import leasehold
from ledger import Ledger

TTL = 1
TRANSFER_LIMIT = 450
REPORTING_THRESHOLD = 400


def main(url: str, path: str) -> None:
    client = leasehold.connect(url)
    ledger = Ledger(path)
    respond({"type": "ready"})
    while line := sys.stdin.readline():
        try:
            respond(handle(client, ledger, json.loads(line)))
        except leasehold.LockLost:
            respond({"type": "stale"})
        except (leasehold.LockError, sqlite3.Error) as error:
            respond({"type": "failed", "error": str(error)})


def handle(client: leasehold.Client, ledger: Ledger, request: dict[str, Any]) -> dict[str, Any]:
    accounts = [request["transfer"]["source"], request["transfer"]["target"]]
    # A multi-lock waits in name order, so transfers in opposite directions cannot deadlock.
    locks = client.multi_lock(client.lock(f"bank:account:{n}", ttl=TTL) for n in accounts)
    started = time.perf_counter()
    leases = locks.acquire()
    acquire_seconds = time.perf_counter() - started
    try:
        execute(ledger, request, accounts, [lease.fencing_token for lease in leases])
    finally:
        started = time.perf_counter()
        leases.release()
    return {
        "type": "recorded",
        "acquire_seconds": acquire_seconds,
        "release_seconds": time.perf_counter() - started,
    }


def execute(
    ledger: Ledger, request: dict[str, Any], accounts: list[int], tokens: list[int]
) -> None:
    """Reads the balances, decides, and writes. It does not check the leases, because the process
    could be paused right after the check. The ledger checks the fencing tokens instead."""
    amount = request["transfer"]["amount"]
    source, target = ledger.read(accounts, tokens)
    decision = assess(amount, source)
    if request["breakpoint"]:
        respond({"type": "holding"})
        sys.stdin.readline()
    moved = amount if decision == "approved" else 0
    record = request["transfer"] | {
        "worker": "python",
        "tokens": tokens,
        "decision": decision,
        "reportable": amount >= REPORTING_THRESHOLD,
    }
    ledger.write(accounts, tokens, record, [source - moved, target + moved])


def assess(amount: int, balance: int) -> str:
    """Decides on a transfer from an account that has ``balance``."""
    if amount > TRANSFER_LIMIT:
        return "over_limit"
    return "insufficient_funds" if amount > balance else "approved"


def respond(response: dict[str, Any]) -> None:
    print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2])
