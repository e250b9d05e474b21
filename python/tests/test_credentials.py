"""Credentials providers, against a Redis user whose password rotates."""

from __future__ import annotations

import asyncio
import threading
import traceback
import weakref
from collections.abc import Iterator

import leasehold
import pytest
from conftest import TIMEOUT, Redis, collect_garbage, eventually, run_script


@pytest.fixture
def url(redis: Redis) -> Iterator[str]:
    """The URL of the user `locks`, whose password is `first`."""
    redis.command("admin ACL SETUSER locks on >first ~* &* +@all")
    yield redis.direct_url.replace("://", "://locks@")
    redis.command("admin ACL DELUSER locks")


@pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])
def test_rotated_password_is_used(redis: Redis, url: str, is_async: bool) -> None:
    password = "first"
    loops = set()

    async def fetch() -> tuple[str, str]:
        loops.add(asyncio.get_running_loop())
        await asyncio.sleep(0)
        return "locks", password

    if is_async:
        client = leasehold.connect(redis.direct_url, credentials=fetch)
    else:
        client = leasehold.connect(url, credentials=lambda: password)
    with client, client.lock("kept", wait=TIMEOUT):
        password = "second"
        redis.command("admin ACL SETUSER locks resetpass >second")
        assert redis.command("admin CLIENT KILL USER locks") != "0"
        with client.lock("new", wait=TIMEOUT):
            assert "user=locks" in redis.command("admin CLIENT LIST")
    assert len(loops) == int(is_async)


def test_async_provider_runs_while_the_loop_is_blocked(url: str) -> None:
    async def fetch() -> str:
        return "first"

    async def main() -> None:
        with leasehold.connect(url, credentials=fetch) as client:
            client.ping()

    asyncio.run(main())


def test_failure_is_reported_without_secrets(url: str) -> None:
    secret = "canary"

    def fail() -> str:
        raise PermissionError(secret)

    for provider, expected in [(fail, "PermissionError"), (secret.encode, "TypeError")]:
        with leasehold.connect(url, credentials=provider) as client:  # type: ignore[arg-type]
            with pytest.raises(leasehold.StoreUnavailable) as caught:
                client.ping()
            text = "".join(traceback.format_exception(caught.value))
            assert expected in text and secret not in text
    with pytest.raises(TypeError, match=r"^credentials is of type str: expected a function$"):
        leasehold.connect(url, credentials=secret)  # type: ignore[arg-type]
    with pytest.raises(leasehold.Unsupported):
        leasehold.connect("memory://", credentials=fail)


@pytest.mark.parametrize("close", [True, False], ids=["closed", "collected"])
def test_provider_is_dropped_with_its_client(url: str, close: bool) -> None:
    threads = []

    def fetch() -> str:
        threads.append(threading.current_thread())
        return "first"

    client, provider = leasehold.connect(url, credentials=fetch), weakref.ref(fetch)
    del fetch
    client.ping()
    if close:
        assert client.close(TIMEOUT)
        eventually(lambda: not threads[0].is_alive(), "the provider's thread to end")
    # Even a closed client refers to its arguments, for pickling.
    del client

    def is_dropped() -> bool:
        collect_garbage()
        return provider() is None

    eventually(is_dropped, "the provider to be dropped")


def test_forked_child_calls_the_provider_and_both_exit(url: str) -> None:
    program = """
        import asyncio, os, sys, warnings, leasehold
        warnings.simplefilter("ignore", DeprecationWarning)
        callers = set()

        def fetch():
            callers.add(os.getpid())
            return "first"

        client = leasehold.connect(sys.argv[1], credentials=fetch)
        client.ping()
        for ping in (client.ping, lambda: asyncio.run(client.ping_async())):
            if os.fork() == 0:
                ping()
                sys.exit(os.getpid() not in callers)
            print(os.wait()[1])
    """
    assert run_script(program, url) == (0, "0\n0\n", "")
