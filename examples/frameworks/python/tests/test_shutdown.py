"""SIGTERM lets the work under a lock finish, and leaves the lock free."""

import leasehold
import pytest

from harness import TIMEOUT, Example, eventually, outcome

CLOSING = "waiting for background work"
GUNICORN = "-m gunicorn wsgi:app --bind 127.0.0.1:0 --no-control-socket"


@pytest.fixture(autouse=True)
def long_ttl(example: Example) -> None:
    """Only a release can free a lock before the test times out."""
    for file in "wsgi.py", "asgi.py", "worker.py":
        example.edit(file, 'ttl="30s"', 'ttl="1h"')


@pytest.mark.parametrize("threads", [1, 2], ids=["sync", "gthread"])
def test_gunicorn_finishes_its_request_and_background_work(
    example: Example, locks: leasehold.Client, threads: int
) -> None:
    server = example.python(f"{GUNICORN} --threads {threads}")
    first = example.request(server, "POST", "/")
    example.next_call().finish()
    assert outcome(first) == (200, {"written": True})
    background = example.next_call()

    request = example.request(server, "POST", "/")
    call = example.next_call()
    server.child.terminate()
    server.wait_for("Handling signal: term")
    call.finish()
    assert outcome(request) == (200, {"written": True})

    server.wait_for(CLOSING)
    # The second request's thread waits for the index, until the closing client rejects it.
    server.wait_for("skipped the index")
    assert locks.is_locked("index")
    background.finish()
    assert server.child.wait(TIMEOUT) == 0
    assert locks.list() == []
    assert server.count("did not finish") == 0


def test_uvicorn_finishes_its_request_and_background_work(
    example: Example, locks: leasehold.Client
) -> None:
    server = example.python("-m uvicorn asgi:app --port 0")
    assert example.request(server, "POST", "/invoices/1/send-later").result().status == 202
    background = example.next_call()
    request = example.request(server, "POST", "/invoices/2/send")
    call = example.next_call()
    server.child.terminate()
    server.wait_for("Waiting for connections to close")
    call.finish()
    assert outcome(request) == (200, {"sent": 2})

    server.wait_for(CLOSING)
    assert locks.is_locked("invoice:1")
    background.finish()
    server.wait_for("Application shutdown complete")
    server.child.wait(TIMEOUT)
    assert locks.list() == []
    assert server.count("did not finish") == 0


def test_work_that_outlasts_the_timeout_keeps_its_lock(
    example: Example, locks: leasehold.Client
) -> None:
    example.edit("gunicorn.conf.py", '"20s"', '"10ms"')
    server = example.python(GUNICORN)
    request = example.request(server, "POST", "/")
    example.next_call().finish()
    request.result()
    example.next_call()
    server.child.terminate()
    assert server.child.wait(TIMEOUT) == 0
    assert server.count("did not finish") == 1
    assert locks.is_locked("index")


def test_a_plain_program_finishes_its_work_or_stops_waiting(
    example: Example, locks: leasehold.Client
) -> None:
    holder = example.python("worker.py")
    call = example.next_call()
    waiter = example.python("worker.py")
    eventually(lambda: locks.inspect("index").waiter_count == 1, "the second worker to wait")
    waiter.child.terminate()
    assert waiter.child.wait(TIMEOUT) == 0

    holder.child.terminate()
    call.finish()

    def has_exited() -> bool:
        # The worker may begin another round before its thread has closed the client.
        if example.has_call():
            example.next_call().finish()
        return holder.child.poll() is not None

    eventually(has_exited, "the first worker to exit")
    assert holder.child.returncode == 0
    assert locks.list() == []
