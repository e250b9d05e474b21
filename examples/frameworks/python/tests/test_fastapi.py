"""The FastAPI example under uvicorn. Each process has its own port, so a test can choose one."""

import leasehold

from harness import TIMEOUT, Example, Process, Redis, outcome

SEND = "/invoices/42/send"


def serve(example: Example, **env: str) -> Process:
    return example.python("-m uvicorn app:app --port 0", **env)


def test_two_processes_share_the_lock_of_an_invoice(example: Example) -> None:
    one, two = serve(example), serve(example)
    holder = example.request(one, "POST", SEND)
    first = example.next_call()
    assert outcome(example.request(two, "POST", SEND)) == (409, {"detail": "LOCK_TIMEOUT"})

    other_invoice = example.request(two, "POST", "/invoices/43/send")
    example.next_call().finish()
    assert outcome(other_invoice) == (200, {"sent": 43})

    first.finish()
    assert outcome(holder) == (200, {"sent": 42})
    successor = example.request(two, "POST", SEND)
    second = example.next_call()
    second.finish()
    assert outcome(successor) == (200, {"sent": 42})
    assert second.args[1] > first.args[1]


def test_two_processes_share_the_rate_limit(example: Example) -> None:
    servers = serve(example), serve(example)
    for server in servers:
        server.port()
    responses = [example.request(servers[i % 2], "GET", "/search").result() for i in range(7)]
    assert [response.status for response in responses] == [200] * 5 + [429] * 2
    assert 1 <= int(responses[-1].headers["Retry-After"]) <= 61


def test_a_loss_cancels_the_endpoint(example: Example, locks: leasehold.Client) -> None:
    example.edit("app.py", "ttl=30", "ttl=5")
    request = example.request(serve(example), "POST", SEND)
    call = example.next_call()
    assert locks.force_release("invoice:42", reason="test")
    call.wait_until_cancelled()
    assert outcome(request) == (503, {"detail": "LOCK_LOST"})


def test_a_loss_that_only_the_release_finds_is_a_503(
    example: Example, locks: leasehold.Client
) -> None:
    """Without scope="function", the response would be a 200."""
    request = example.request(serve(example), "POST", SEND)
    call = example.next_call()
    assert locks.force_release("invoice:42", reason="test")
    call.finish()
    assert outcome(request) == (503, {"detail": "LOCK_LOST"})


def test_an_outage_is_a_503(example: Example, redis: Redis) -> None:
    server = serve(example)
    server.port()
    redis.command("unplug")
    for request in example.request(server, "POST", SEND), example.request(server, "GET", "/search"):
        assert outcome(request) == (503, {"detail": "STORE_UNAVAILABLE"})
    assert not example.has_call()


def test_a_wrong_url_fails_the_startup(example: Example, redis: Redis) -> None:
    server = serve(example, LEASEHOLD_URL=redis.url.replace("://", "://unknown:password@"))
    server.wait_for("Application startup failed")
    assert server.child.wait(TIMEOUT) != 0
