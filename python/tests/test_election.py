"""The Python API of elections. The behaviour is tested in core/tests/behaviour/recipes."""

from __future__ import annotations

import asyncio
import os
import signal
import threading

import leasehold
import pytest
from conftest import TIMEOUT, Child, wait_for_waiters, wait_until_free


@pytest.fixture(name="client")
def _client(each_client: leasehold.Client) -> leasehold.Client:
    return each_client


def test_campaign_is_a_context_manager(client: leasehold.Client) -> None:
    election = client.election("e")
    observer = election.observe()
    assert next(observer) is None
    assert election.leader() is None
    campaign = election.campaign("10.0.0.7:5432", ttl=3600, note="first")
    with campaign as leadership:
        leader = next(observer)
        assert leader is not None
        assert (leader.fencing_token, leader.value) == (leadership.fencing_token, b"10.0.0.7:5432")
        assert (leader.client.note, leader.client.pid) == ("first", os.getpid())
        assert election.leader() == leader
        assert (leadership.is_held(), leadership.name, leadership.lost_reason) == (True, "e", None)
        assert election.campaign().acquire(blocking=False) is None
        leadership.proclaim(b"\xff")
        updated = next(observer)
        assert updated is not None
        assert updated.value == b"\xff"
        assert (
            repr(leadership)
            == f"<Leadership of 'e', fencing token {leadership.fencing_token}, held>"
        )
    # The observer sees the resignation long before the ttl expires.
    assert next(observer) is None
    assert leadership.resign() is leasehold.ReleaseStatus.ALREADY_RELEASED
    with pytest.raises(leasehold.LockLost):
        leadership.proclaim("late")
    # A campaign object can be reused.
    with campaign as again:
        assert again.fencing_token > leadership.fencing_token
    wait_until_free(client, "e")


def test_async_api(client: leasehold.Client) -> None:
    async def main() -> None:
        election = client.election("e")
        observer = election.observe()
        assert await anext(observer) is None
        async with election.campaign("one", ttl=3600) as leadership:
            leader = await anext(observer)
            assert leader is not None
            assert leader.fencing_token == leadership.fencing_token
            await leadership.proclaim_async("two")
            async for leader in observer:
                assert leader is not None
                if leader.value == b"two":
                    break
            waiting = asyncio.create_task(election.campaign().acquire_async())
            await asyncio.to_thread(wait_for_waiters, client, "e")
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
        assert await anext(observer) is None
        assert await election.leader_async() is None
        last = await election.campaign().acquire_async()
        assert await last.resign_async() is leasehold.ReleaseStatus.RELEASED

    asyncio.run(main())
    wait_until_free(client, "e")


def test_leadership_loss_cancels_body(client: leasehold.Client) -> None:
    async def main() -> None:
        with pytest.raises(leasehold.LockLost) as raised:
            async with client.election("e").campaign(ttl=0.3, renew=False):
                await asyncio.sleep(TIMEOUT)
        assert raised.value.reason is leasehold.LostReason.EXPIRED

    asyncio.run(main())
    # A synchronous `with` block raises the loss when it exits.
    with pytest.raises(leasehold.LockLost), client.election("e").campaign(ttl=0.3) as leadership:
        client.force_release("e", reason="a test")
        assert leadership.lost.wait(TIMEOUT)
        assert not leadership.is_held()


def test_cancelled_observer_read_loses_no_change(client: leasehold.Client) -> None:
    async def main() -> None:
        observer = client.election("e").observe()
        assert await anext(observer) is None
        for number in range(5):
            read = asyncio.ensure_future(anext(observer))
            await asyncio.sleep(0)
            leadership = await client.election("e").campaign(str(number)).acquire_async()
            # Vary the delay to cancel before, during and after the notification.
            await asyncio.sleep(0.002 * number)
            read.cancel()
            try:
                seen = await read
            except asyncio.CancelledError:
                seen = await anext(observer)
            assert seen is not None
            assert seen.value == str(number).encode()
            await leadership.resign_async()
            assert await anext(observer) is None

    asyncio.run(main())


def test_sigint_interrupts_observer(url: str) -> None:
    program = """
        import sys, leasehold
        observer = leasehold.connect(sys.argv[1]).election("e").observe()
        print(next(observer))
        for _ in range(3):
            try:
                sys.stdin.readline()
                print("waiting")
                next(observer)
            except KeyboardInterrupt:
                print("interrupted")
        sys.stdin.readline()
        print(next(observer).value)
    """
    with Child(program, url) as child:
        assert child.read_line() == "None"
        for _ in range(3):
            child.send_line("wait")
            assert child.read_line() == "waiting"
            child.process.send_signal(signal.SIGINT)
            assert child.read_line() == "interrupted"
        with leasehold.connect(url).election("e").campaign("one"):
            child.send_line("continue")
            assert child.read_line() == "b'one'"
        assert child.finish() == (0, "", "")


def test_invalid_arguments_are_rejected(client: leasehold.Client) -> None:
    election = client.election("e")
    assert repr(election) == "<Election 'e'>"
    with pytest.raises(TypeError, match="value"):
        election.campaign(7)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="name"):
        client.election(7)  # type: ignore[arg-type]
    for call in (
        election.campaign("x" * (60 * 1024 + 1)).acquire,
        client.election("").campaign().acquire,
        client.election("").leader,
        client.election("").observe().__next__,
        election.campaign(ttl=-1).acquire,
    ):
        with pytest.raises(leasehold.InvalidInput):
            call()
    with election.campaign():
        with pytest.raises(leasehold.InvalidInput, match="latch"):
            client.count_down_latch("e", 1).count_down()

    async def main() -> None:
        with pytest.raises(RuntimeError, match="async for"):
            next(election.observe())

    asyncio.run(main())
    wait_until_free(client, "e")


def test_closing_client_ends_observer() -> None:
    client = leasehold.connect("memory://")
    observer = client.election("e").observe()
    assert next(observer) is None
    ended = threading.Event()

    def watch() -> None:
        with pytest.raises(leasehold.ShutDown):
            next(observer)
        ended.set()

    thread = threading.Thread(target=watch)
    thread.start()
    client.close()
    assert ended.wait(TIMEOUT)
    thread.join()
