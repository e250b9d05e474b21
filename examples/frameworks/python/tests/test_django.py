"""The Django example, as two servers and as commands."""

import contextlib
import signal
import sqlite3

import leasehold

from harness import TIMEOUT, Example, Process, Redis, eventually, outcome

REFRESH = "/products/apple/refresh"


def serve_twice(example: Example) -> list[Process]:
    assert example.python("manage.py migrate").child.wait(TIMEOUT) == 0
    return [example.python("manage.py runserver --noreload 127.0.0.1:0") for _ in range(2)]


def prices(example: Example) -> dict[str, int]:
    with contextlib.closing(sqlite3.connect(example.directory / "db.sqlite3")) as database:
        return dict(database.execute("SELECT sku, price FROM shop_product"))


def test_two_servers_share_the_lock_of_a_product(example: Example, redis: Redis) -> None:
    one, two = serve_twice(example)
    holder = example.request(one, "POST", REFRESH)
    call = example.next_call()
    assert outcome(example.request(two, "POST", REFRESH)) == (409, {"detail": "LOCK_TIMEOUT"})

    other_product = example.request(two, "POST", "/products/pear/refresh")
    example.next_call().finish(20)
    assert outcome(other_product) == (200, {"price": 20})
    call.finish(10)
    assert outcome(holder) == (200, {"price": 10})
    assert prices(example) == {"apple": 10, "pear": 20}

    redis.command("unplug")
    assert outcome(example.request(two, "POST", REFRESH)) == (503, {"detail": "STORE_UNAVAILABLE"})


def test_the_write_of_a_paused_holder_is_rejected(
    example: Example, locks: leasehold.Client
) -> None:
    example.edit("shop/views.py", "ttl=30", "ttl=5")
    one, two = serve_twice(example)
    paused = example.request(one, "POST", REFRESH)
    stale_call = example.next_call()
    one.child.send_signal(signal.SIGSTOP)
    eventually(lambda: not locks.is_locked("product:apple"), "the lease to expire")

    successor = example.request(two, "POST", REFRESH)
    example.next_call().finish(20)
    assert outcome(successor) == (200, {"price": 20})

    stale_call.finish(10)
    one.child.send_signal(signal.SIGCONT)
    assert outcome(paused) == (503, {"detail": "LOCK_LOST"})
    assert prices(example) == {"apple": 20}


def test_locked_transactions_lose_no_update(example: Example) -> None:
    servers = serve_twice(example)
    requests = [example.request(server, "POST", "/products/apple/raise") for server in servers * 5]
    assert {outcome(request)[0] for request in requests} == {200}
    assert prices(example) == {"apple": 10}


def test_a_locked_transaction_rolls_back_after_a_loss_and_refuses_to_nest(example: Example) -> None:
    program = """
import leasehold, pytest
from django.db import transaction
from shop.locks import locks
from shop.models import Product
from shop.transactions import locked_transaction

with pytest.raises(leasehold.LockLost), locked_transaction("lost", ttl=3) as lease:
    Product.objects.create(sku="lost")
    locks.force_release("lost", reason="test")
    lease.lost.wait()
with pytest.raises(RuntimeError, match="nested"), transaction.atomic(), locked_transaction("inner"):
    Product.objects.create(sku="inner")
"""
    (example.directory / "misuse.py").write_text(program)
    assert example.python("manage.py migrate").child.wait(TIMEOUT) == 0
    assert example.python("manage.py shell -c __import__('misuse')").child.wait(TIMEOUT) == 0
    assert prices(example) == {}


def test_the_command_runs_once(example: Example) -> None:
    # A test that ran across midnight would see two runs.
    example.edit("shop/management/commands/daily_report.py", '"24h"', '"8000h"')

    def assert_skipped() -> None:
        command = example.python("manage.py daily_report")
        assert command.child.wait(TIMEOUT) == 0
        assert command.count("skipped") == 1

    first = example.python("manage.py daily_report")
    call = example.next_call()
    assert_skipped()
    call.finish()
    assert first.child.wait(TIMEOUT) == 0
    assert first.count("skipped") == 0
    assert_skipped()
