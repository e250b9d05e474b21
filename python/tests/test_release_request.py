"""The Python API of release requests. The behaviour is tested in core/tests/behaviour/manager."""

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
from conftest import TIMEOUT, Child, run_script
from leasehold import RequestReleaseStatus

HOLDER_SCRIPT = """
    import sys, leasehold
    client = leasehold.connect(sys.argv[1])
    with client.lock("a", note="the holder") as lease:
        print("held", flush=True)
        for request in lease.release_requests():
            print(request.requester.pid, request.reason, flush=True)
            if request.reason == "please":
                break
"""


@pytest.fixture(name="client")
def _client(each_client: leasehold.Client) -> leasehold.Client:
    return each_client


def test_holder_receives_request_and_releases(client: leasehold.Client) -> None:
    lease = client.lock("a", note="custom").acquire()
    with ThreadPoolExecutor() as pool:
        requester = pool.submit(
            client.request_release, "a", reason="a newer one", grace_period=TIMEOUT
        )
        request = next(lease.release_requests())
        assert (request.reason, request.requester.language) == ("a newer one", "python")
        assert 0 < request.grace_period <= TIMEOUT
        assert lease.is_held()
        lease.release()
        result = requester.result(TIMEOUT)
    assert (result.status, result.fencing_token) == (
        RequestReleaseStatus.RELEASED,
        lease.fencing_token,
    )
    assert result.holder is not None
    assert result.holder.note == "custom"
    assert list(lease.release_requests()) == []


def test_holder_ignores_request(client: leasehold.Client) -> None:
    with client.lock("a") as lease:
        result = client.request_release(
            "a", reason="now", grace_period=0.05, fencing_token=lease.fencing_token
        )
        assert result.status is RequestReleaseStatus.STILL_HELD
        assert (result.fencing_token, result.others) == (lease.fencing_token, ())
        other = client.request_release(
            "a", reason="now", grace_period=0.05, fencing_token=lease.fencing_token + 1
        )
        assert other == leasehold.RequestReleaseResult(
            RequestReleaseStatus.NOT_HELD, None, None, ()
        )
    assert client.request_release("a", reason="now", grace_period=0.05).status == "not_held"


def test_request_targets_all_holders(client: leasehold.Client) -> None:
    slots = client.semaphore("s", 3)
    one, other = slots.acquire(), slots.permits(2).acquire()
    result = client.request_release("s", reason="now", grace_period=0.05)
    assert {result.fencing_token, *result.others} == {one.fencing_token, other.fencing_token}
    for lease in (one, other):
        lease.release()


def test_async_api(client: leasehold.Client) -> None:
    async def main() -> None:
        async with client.lock("a") as lease:
            received: asyncio.Queue[leasehold.ReleaseRequest] = asyncio.Queue()
            lease.on_release_requested(received.put_nowait)
            cancelled = asyncio.create_task(anext(lease.release_requests()))
            await asyncio.sleep(0.01)
            cancelled.cancel()
            with pytest.raises(asyncio.CancelledError):
                await cancelled
            requester = asyncio.create_task(
                client.request_release_async("a", reason="now", grace_period=TIMEOUT)
            )
            assert (await asyncio.wait_for(received.get(), TIMEOUT)).reason == "now"
            await lease.release_async()
            assert (await requester).status is RequestReleaseStatus.RELEASED
        async for _ in lease.release_requests():
            raise AssertionError("a released lease must yield no requests")

    run_with_timeout(main())


def test_cancelled_read_loses_no_request(client: leasehold.Client) -> None:
    """Varies the number of loop iterations before the cancellation."""

    async def main() -> None:
        async with client.lock("a") as lease:
            for iterations in range(12):
                requester = asyncio.create_task(
                    client.request_release_async("a", reason=str(iterations), grace_period=TIMEOUT)
                )
                requests = lease.release_requests()
                waiting = asyncio.create_task(anext(requests))
                for _ in range(iterations):
                    await asyncio.sleep(0.001)
                waiting.cancel()
                try:
                    request = await waiting
                except asyncio.CancelledError:
                    # A new iterator yields the request, because it is stored with the lease.
                    request = await anext(lease.release_requests())
                assert request.reason == str(iterations)
                requester.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await requester

    run_with_timeout(main())


def test_callback_runs_on_callback_thread(
    client: leasehold.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures: queue.Queue[threading.ExceptHookArgs] = queue.Queue()
    monkeypatch.setattr(threading, "excepthook", failures.put)
    received: queue.Queue[tuple[str, bool]] = queue.Queue()

    def callback(request: leasehold.ReleaseRequest) -> None:
        received.put((request.reason, threading.current_thread() is threading.main_thread()))
        raise ValueError(request.reason)

    with client.lock("a") as lease:
        lease.on_release_requested(callback)
        for reason in ("one", "other"):
            assert (
                client.request_release("a", reason=reason, grace_period=0.2).status
                is RequestReleaseStatus.STILL_HELD
            )
            assert received.get(timeout=TIMEOUT) == (reason, False)
            # The callback's error is reported, and the next request is still delivered.
            assert str(failures.get(timeout=TIMEOUT).exc_value) == reason
    assert received.empty()


def test_callback_runs_after_loop_is_closed(client: leasehold.Client) -> None:
    received: queue.Queue[str] = queue.Queue()

    async def acquire() -> leasehold.Lease:
        lease = await client.lock("a").acquire_async()
        lease.on_release_requested(lambda request: received.put(request.reason))
        return lease

    lease = asyncio.run(acquire())
    for reason in ("one", "other"):
        assert (
            client.request_release("a", reason=reason, grace_period=0.2).status
            is RequestReleaseStatus.STILL_HELD
        )
        assert received.get(timeout=TIMEOUT) == reason
    lease.release()


def test_request_between_processes(url: str) -> None:
    client = leasehold.connect(url)
    with Child(HOLDER_SCRIPT, url) as holder:
        assert holder.read_line() == "held"
        assert (
            client.request_release("a", reason="soon", grace_period=0.5).status
            is RequestReleaseStatus.STILL_HELD
        )
        assert holder.read_line() == f"{os.getpid()} soon"
        result = client.request_release("a", reason="please", grace_period=TIMEOUT)
        assert result.status is RequestReleaseStatus.RELEASED
        assert result.holder is not None
        assert result.holder.note == "the holder"
        assert holder.finish()[0] == 0


def test_invalid_arguments_are_rejected(client: leasehold.Client) -> None:
    for invalid in (0, -1, float("nan"), 1e12):
        with pytest.raises(leasehold.InvalidInput):
            client.request_release("a", reason="now", grace_period=invalid)
    with pytest.raises(leasehold.InvalidInput):
        client.request_release("a", reason="x" * 257, grace_period=1)
    with pytest.raises(TypeError):
        client.request_release("a", reason=None, grace_period=1)  # type: ignore[arg-type]
    with client.lock("a") as lease:
        requests = lease.release_requests()

        async def main() -> None:
            with pytest.raises(RuntimeError):
                next(requests)

        run_with_timeout(main())


def test_forked_child_receives_no_requests(url: str) -> None:
    code, out, err = run_script(
        """
        import os, sys, warnings, leasehold
        warnings.simplefilter("ignore", DeprecationWarning)
        client = leasehold.connect(sys.argv[1])
        lease = client.lock("a", ttl=60).acquire()
        lease.on_release_requested(lambda request: print("requested", flush=True))
        pid = os.fork()
        if pid == 0:
            assert list(lease.release_requests()) == []
            lease.on_release_requested(lambda request: None)
            other = leasehold.connect(sys.argv[1])
            assert other.request_release("a", reason="now", grace_period=0.5).status == "still_held"
            os._exit(0)
        _, status = os.waitpid(pid, 0)
        assert status == 0, status
        lease.release()
        """,
        url,
    )
    assert (code, out, err) == (0, "requested\n", "")


def run_with_timeout(main: Coroutine[Any, Any, None]) -> None:
    asyncio.run(asyncio.wait_for(main, TIMEOUT))
