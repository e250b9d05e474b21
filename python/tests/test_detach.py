"""Handing a lease to another process."""

from __future__ import annotations

import asyncio

import leasehold
import pytest
from conftest import collect_garbage, run_script


def test_ticket_outlives_its_process_and_is_single_use(url: str) -> None:
    program = """
        import sys, leasehold
        with leasehold.connect(sys.argv[1]).lock("a", ttl=300) as lease:
            print(lease.fencing_token, lease.detach())
    """
    code, out, err = run_script(program, url)
    assert (code, err) == (0, "")
    token, ticket = out.split()
    client = leasehold.connect(url)
    assert client.is_locked("a")
    with client.resuming(ticket) as lease:
        assert (lease.name, lease.fencing_token) == ("a", int(token))
        with pytest.raises(leasehold.LockLost):
            client.resume(ticket)
    assert not client.is_locked("a")
    with pytest.raises(leasehold.InvalidInput):
        client.resume("nonsense")


def test_detach_and_resume_async(client: leasehold.Client) -> None:
    async def main() -> None:
        async with client.lock("a") as lease:
            ticket = await lease.detach_async()
            await asyncio.sleep(0.05)
        ticket = await (await client.resume_async(ticket)).detach_async()
        async with client.resuming(ticket) as resumed:
            assert (lease.is_held(), resumed.is_held()) == (False, True)
        assert not client.is_locked("a")

    asyncio.run(main())


def test_detached_lease_is_neither_released_nor_reported(client: leasehold.Client) -> None:
    lock = client.lock("a")
    lock.acquire().detach()
    assert lock.release() is leasehold.ReleaseStatus.ALREADY_RELEASED
    client.lock("b").acquire().detach()
    collect_garbage()
    assert client.is_locked("a") and client.is_locked("b")
