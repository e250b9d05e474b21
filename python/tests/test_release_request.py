"""The Python API of release requests. The behaviour is tested in core/tests/system/manager."""

from __future__ import annotations

import asyncio
import os
import queue
import threading
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import leasehold
import pytest
from conftest import PATIENCE, Child, run
from leasehold import RequestReleaseStatus

HOLDER = """
    import sys, leasehold
    client = leasehold.connect(sys.argv[1])
    with client.lock("a", note="the holder") as lease:
        print("held", flush=True)
        for asked in lease.release_requests():
            print(asked.requester.pid, asked.reason, flush=True)
            if asked.reason == "please":
                break
"""


@pytest.fixture(name="client")
def _client(each_client: leasehold.Client) -> leasehold.Client:
    return each_client


def test_a_holder_hears_and_gives_back(client: leasehold.Client) -> None:
    lease = client.lock("a", note="mine").acquire()
    with ThreadPoolExecutor() as pool:
        asking = pool.submit(
            client.request_release, "a", reason="a newer one", grace_period=PATIENCE
        )
        asked = next(lease.release_requests())
        assert (asked.reason, asked.requester.language) == ("a newer one", "python")
        assert 0 < asked.grace_period <= PATIENCE
        assert lease.is_held()
        lease.release()
        returned = asking.result(PATIENCE)
    assert (returned.status, returned.fencing_token) == (
        RequestReleaseStatus.RELEASED,
        lease.fencing_token,
    )
    assert returned.holder is not None
    assert returned.holder.note == "mine"
    assert list(lease.release_requests()) == []


def test_a_holder_that_holds_on(client: leasehold.Client) -> None:
    with client.lock("a") as lease:
        returned = client.request_release(
            "a", reason="now", grace_period=0.05, fencing_token=lease.fencing_token
        )
        assert returned.status is RequestReleaseStatus.STILL_HELD
        assert (returned.fencing_token, returned.others) == (lease.fencing_token, ())
        other = client.request_release(
            "a", reason="now", grace_period=0.05, fencing_token=lease.fencing_token + 1
        )
        assert other == leasehold.RequestReleaseResult(
            RequestReleaseStatus.NOT_HELD, None, None, ()
        )
    assert client.request_release("a", reason="now", grace_period=0.05).status == "not_held"


def test_all_readers_are_asked(client: leasehold.Client) -> None:
    slots = client.semaphore("s", 3)
    one, other = slots.acquire(), slots.permits(2).acquire()
    returned = client.request_release("s", reason="now", grace_period=0.05)
    assert {returned.fencing_token, *returned.others} == {one.fencing_token, other.fencing_token}
    for lease in (one, other):
        lease.release()


def test_with_asyncio(client: leasehold.Client) -> None:
    async def main() -> None:
        async with client.lock("a") as lease:
            told: asyncio.Queue[leasehold.ReleaseRequest] = asyncio.Queue()
            lease.on_release_requested(told.put_nowait)
            given_up = asyncio.create_task(anext(lease.release_requests()))
            await asyncio.sleep(0.01)
            given_up.cancel()
            with pytest.raises(asyncio.CancelledError):
                await given_up
            asking = asyncio.create_task(
                client.request_release_async("a", reason="now", grace_period=PATIENCE)
            )
            assert (await asyncio.wait_for(told.get(), PATIENCE)).reason == "now"
            await lease.release_async()
            assert (await asking).status is RequestReleaseStatus.RELEASED
        async for _ in lease.release_requests():
            raise AssertionError("it is over")

    run_in_a_loop(main())


def test_what_a_cancelled_wait_was_told_is_told_again(client: leasehold.Client) -> None:
    """However many turns of the loop the waiting task had before it was cancelled."""

    async def main() -> None:
        async with client.lock("a") as lease:
            for turns in range(12):
                asking = asyncio.create_task(
                    client.request_release_async("a", reason=str(turns), grace_period=PATIENCE)
                )
                requests = lease.release_requests()
                waiting = asyncio.create_task(anext(requests))
                for _ in range(turns):
                    await asyncio.sleep(0.001)
                waiting.cancel()
                try:
                    asked = await waiting
                except asyncio.CancelledError:
                    # From an iterator of its own: the request is the lease's.
                    asked = await anext(lease.release_requests())
                assert asked.reason == str(turns)
                asking.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await asking

    run_in_a_loop(main())


def test_callbacks_run_in_a_thread_of_ours(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures: queue.Queue[threading.ExceptHookArgs] = queue.Queue()
    monkeypatch.setattr(threading, "excepthook", failures.put)
    told: queue.Queue[tuple[str, bool]] = queue.Queue()

    def callback(asked: leasehold.ReleaseRequest) -> None:
        told.put((asked.reason, threading.current_thread() is threading.main_thread()))
        raise ValueError(asked.reason)

    with client.lock("a") as lease:
        lease.on_release_requested(callback)
        for why in ("one", "other"):
            assert (
                client.request_release("a", reason=why, grace_period=0.2).status
                is RequestReleaseStatus.STILL_HELD
            )
            assert told.get(timeout=PATIENCE) == (why, False)
            # That it failed is reported, and the next is told all the same.
            assert str(failures.get(timeout=PATIENCE).exc_value) == why
    assert told.empty()


def test_requests_are_heard_when_the_loop_is_closed(client: leasehold.Client) -> None:
    told: queue.Queue[str] = queue.Queue()

    async def take() -> leasehold.Lease:
        lease = await client.lock("a").acquire_async()
        lease.on_release_requested(lambda asked: told.put(asked.reason))
        return lease

    lease = asyncio.run(take())
    for why in ("one", "other"):
        assert (
            client.request_release("a", reason=why, grace_period=0.2).status
            is RequestReleaseStatus.STILL_HELD
        )
        assert told.get(timeout=PATIENCE) == why
    lease.release()


def test_between_processes(url: str) -> None:
    client = leasehold.connect(url)
    with Child(HOLDER, url) as holder:
        assert holder.line() == "held"
        assert (
            client.request_release("a", reason="soon", grace_period=0.5).status
            is RequestReleaseStatus.STILL_HELD
        )
        assert holder.line() == f"{os.getpid()} soon"
        returned = client.request_release("a", reason="please", grace_period=PATIENCE)
        assert returned.status is RequestReleaseStatus.RELEASED
        assert returned.holder is not None
        assert returned.holder.note == "the holder"
        assert holder.finish()[0] == 0


def test_wrong_requests_are_refused(client: leasehold.Client) -> None:
    for wrong in (0, -1, float("nan"), 1e12):
        with pytest.raises(leasehold.InvalidInput):
            client.request_release("a", reason="now", grace_period=wrong)
    with pytest.raises(leasehold.InvalidInput):
        client.request_release("a", reason="x" * 257, grace_period=1)
    with pytest.raises(TypeError):
        client.request_release("a", reason=None, grace_period=1)  # type: ignore[arg-type]
    with client.lock("a") as lease:
        requests = lease.release_requests()

        async def main() -> None:
            with pytest.raises(RuntimeError):
                next(requests)

        run_in_a_loop(main())


def test_nobody_hears_in_a_forked_child(url: str) -> None:
    code, out, err = run(
        """
        import os, sys, warnings, leasehold
        warnings.simplefilter("ignore", DeprecationWarning)
        client = leasehold.connect(sys.argv[1])
        lease = client.lock("a", ttl=60).acquire()
        lease.on_release_requested(lambda asked: print("told", flush=True))
        pid = os.fork()
        if pid == 0:
            assert list(lease.release_requests()) == []
            lease.on_release_requested(lambda asked: None)
            other = leasehold.connect(sys.argv[1])
            assert other.request_release("a", reason="now", grace_period=0.5).status == "still_held"
            os._exit(0)
        _, status = os.waitpid(pid, 0)
        assert status == 0, status
        lease.release()
        """,
        url,
    )
    assert (code, out, err) == (0, "told\n", "")


def run_in_a_loop(main: Coroutine[Any, Any, None]) -> None:
    asyncio.run(asyncio.wait_for(main, PATIENCE))
