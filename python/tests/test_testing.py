"""The `leasehold.testing` module."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import leasehold
import pytest
from conftest import TIMEOUT, run_script
from leasehold.testing import TestStore


def test_advancing_the_clock_renews_and_expires_leases() -> None:
    with TestStore() as store:
        renewed = store.client().lock("a").acquire()
        fixed = store.client().lock("b", renew=False).acquire()
        store.advance("10m")
        assert (renewed.is_held(), fixed.lost_reason) == (True, "expired")
        assert [info.name for info in store.client().list()] == ["a"]
    assert renewed.lost_reason == "shutdown"


def test_lose_takes_effect_immediately() -> None:
    async def main(store: TestStore) -> None:
        async with store.client().lock("a") as lease:
            assert store.lose("a")
            assert not lease.is_held()
            await asyncio.sleep(TIMEOUT)

    with TestStore() as store:
        assert not store.lose("a")
        with pytest.raises(leasehold.LockLost):
            asyncio.run(main(store))


def test_outage_fails_acquires_and_loses_leases() -> None:
    with TestStore() as store:
        client = store.client()
        lease = client.lock("a").acquire()
        with store.outage():
            with pytest.raises(leasehold.StoreUnavailable):
                client.lock("b", wait=0).acquire()
            store.advance(60)
        assert lease.lost_reason == "store_unreachable"
        client.ping()


def test_retry_policy_reaches_the_core() -> None:
    policies: list[leasehold.RetryPolicy] = [
        {"initial_delay": 0},
        {"max_delay": "2h"},
        {"breaker_threshold": 0},
        {"probe_interval": "1ms"},
    ]
    for policy in policies:
        with pytest.raises(leasehold.InvalidInput, match=f"retry.{next(iter(policy))} is"):
            leasehold.connect("memory://", retry=policy)


def test_degraded_lease_is_lost_after_the_outage() -> None:
    with TestStore() as store:
        client = store.client(retry={"probe_interval": "10ms"})
        client.ping()
        with store.outage():
            lease = client.lock("a", on_unavailable="local").acquire()
            assert repr(lease) == "<Lease of 'a', held>"
        store.advance(1)
        assert lease.lost_reason == "store_recovered"


def test_pytest_fixture(tmp_path: Path) -> None:
    (tmp_path / "test_user.py").write_text(
        "def test(leasehold_store):\n"
        "    with leasehold_store.client().lock('a'):\n"
        "        assert leasehold_store.client().is_locked('a')\n"
    )
    command = [sys.executable, "-m", "pytest", "-p", "leasehold.testing"]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=TIMEOUT)


def test_pytest_is_optional() -> None:
    program = """
        import sys
        sys.modules["pytest"] = None
        from leasehold.testing import TestStore
        TestStore().client().ping()
    """
    assert run_script(program) == (0, "", "")


@pytest.mark.parametrize("fail_open", [False, True])
def test_cache_and_rate_limiter_fail_open_only_on_request(fail_open: bool) -> None:
    async def main(store: TestStore) -> list[object]:
        client = store.client()
        cache = client.cache("pages", ttl=600, fail_open=fail_open)
        limiter = client.rate_limiter("api", 1, "1h", fail_open=fail_open)
        assert limiter.try_acquire() and not limiter.try_acquire()
        with store.outage():
            load = cache.get_or_compute_async("a", lambda: asyncio.sleep(0, "loaded"))
            calls = asyncio.gather(load, limiter.try_acquire_async(), return_exceptions=True)
            while not calls.done():
                store.advance(0.1)
                await asyncio.sleep(0.001)
        return list(calls.result())

    with TestStore() as store:
        value, decision = asyncio.run(asyncio.wait_for(main(store), TIMEOUT))
    if fail_open:
        assert value == "loaded"
        assert isinstance(decision, leasehold.RateDecision) and decision.allowed
    else:
        assert [type(value), type(decision)] == [leasehold.StoreUnavailable] * 2
