"""The Python API of the manager. The behaviour is tested in core/tests/system/manager."""

from __future__ import annotations

import asyncio
import os
import queue
import socket
import threading
import uuid
from collections import ChainMap
from datetime import timedelta
from pathlib import Path
from types import MappingProxyType
from typing import Any

import leasehold
import pytest
from conftest import PATIENCE, Redis, eventually, first_holder
from leasehold import Manager, RequestReleaseStatus

TOML = """
    [stores.main]
    url = "memory://{main}"
    [stores.local]
    url = "{local}"

    [defaults]
    store = "main"
    ttl = "20s"
    note = "by default"

    [prefix."report:"]
    store = "local"
    wait = "none"

    [name."workers"]
    kind = "semaphore"
    capacity = 3
    [name."prices"]
    kind = "rwlock"

    [permissions]
    force_release = true
"""


@pytest.fixture(params=["sqlite", "redis"])
def local(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The URL of the second store."""
    if request.param == "redis":
        redis: Redis = request.getfixturevalue("one_redis")
        return f"{redis.direct}?prefix={uuid.uuid4()}:"
    return f"sqlite://{tmp_path}/locks.db"


@pytest.fixture
def manager(local: str) -> Manager:
    return Manager.from_toml(TOML.format(main=uuid.uuid4(), local=local))


def test_the_configuration_says_what_a_name_is(manager: Manager, local: str) -> None:
    with manager.lock("a") as lease:
        assert 0 < lease.remaining <= 20
        assert manager.is_locked("a")
        holder = manager.holder("a")
        assert holder is not None
        assert (holder.fencing_token, holder.client.note) == (lease.fencing_token, "by default")
        assert (holder.client.pid, holder.client.language) == (os.getpid(), "python")
        assert holder.client.host == socket.gethostname()
    assert not manager.is_locked("a")
    assert manager.holder("a") is None
    with manager.lock("report:1", ttl=timedelta(seconds=5), note="said here") as lease:
        assert lease.remaining <= 5
        # The configuration says that it does not wait, and this asks for as little as it says.
        with pytest.raises(leasehold.LockTimeout):
            manager.lock("report:1").acquire()
        assert manager.lock("report:1").acquire(blocking=False) is None
        # In the other store, by its plain name.
        held = first_holder(leasehold.connect(local).inspect("report:1"))
        assert held is not None
        assert (held.fencing_token, held.client.note) == (lease.fencing_token, "said here")
    with manager.rwlock("prices").read() as one, manager.rwlock("prices").read() as other:
        assert one.epoch == other.epoch
        assert manager.rwlock("prices").write().acquire(blocking=False) is None
    slots = manager.semaphore("workers")
    assert slots.capacity == 3
    with slots, slots.permits(2):
        assert slots.permits(1).acquire(blocking=False) is None
        slots.resize(4)
        with slots:
            pass
    with leasehold.AdaptiveTtl().wrap(manager.lock("a")) as lease:
        assert lease.is_held()
    assert manager.close(5)


def test_with_asyncio(manager: Manager) -> None:
    async def main() -> None:
        async with manager.lock("a") as lease, manager.semaphore("workers"):
            assert await manager.is_locked_async("a")
            holder = await manager.holder_async("a")
            assert holder is not None
            assert holder.fencing_token == lease.fencing_token
            assert first_holder(await manager.inspect_async("workers")) is not None
            placed = await manager.list_async()
            assert [(it.store, it.lock.name) for it in placed] == [
                ("main", "a"),
                ("main", "workers"),
            ]
            told: asyncio.Queue[leasehold.ReleaseRequest] = asyncio.Queue()
            lease.on_release_requested(told.put_nowait)
            returned = await manager.request_release_async("a", reason="now", grace_period=0.2)
            assert returned.status is RequestReleaseStatus.STILL_HELD
            assert (await asyncio.wait_for(told.get(), PATIENCE)).reason == "now"
        health = await manager.health_async()
        assert [it.store for it in health] == ["local", "main"]
        assert await manager.force_release_async("a", reason="none") is None
        assert (await manager.revoke_async("a", reason="none", grace_period=1)).status == "not_held"
        assert await manager.close_async(5)

    asyncio.run(asyncio.wait_for(main(), PATIENCE))


def test_all_stores_are_listed(manager: Manager, local: str) -> None:
    # What lies under a name that belongs elsewhere is left out.
    foreign = leasehold.connect(local).lock("a").acquire()
    with manager.lock("a"), manager.lock("report:2"), manager.lock("report:1"):
        found = [(it.store, it.lock.name) for it in manager.list()]
        assert found == [("main", "a"), ("local", "report:1"), ("local", "report:2")]
        assert [it.lock.name for it in manager.list("report:", limit=1)] == ["report:1"]
        assert [it.lock.name for it in manager.list("report:", after="report:1")] == ["report:2"]
    foreign.release()


def test_a_lock_is_taken_away(manager: Manager) -> None:
    lease = manager.lock("a").acquire()
    revoked = manager.revoke("a", reason="now", grace_period=0.05)
    assert (revoked.status, revoked.fencing_token) == (
        RequestReleaseStatus.FORCE_RELEASED,
        lease.fencing_token,
    )
    with pytest.raises(leasehold.LockLost):
        lease.extend(20)
    assert lease.lost_reason == "revoked"
    other = manager.lock("a").acquire()
    assert manager.force_release("a", reason="now", fencing_token=lease.fencing_token) is None
    assert (
        manager.force_release("a", reason="now", fencing_token=other.fencing_token)
        == other.fencing_token
    )
    other.release()


def test_what_is_not_permitted_is_refused_and_told() -> None:
    told: queue.Queue[leasehold.AuditEvent] = queue.Queue()
    manager = Manager({"stores": {"main": {"url": "memory://"}}}, audit=told.put)
    with manager.lock("a") as lease:
        for call in (
            lambda: manager.force_release("a", reason="now"),
            lambda: manager.revoke("a", reason="now", grace_period=0.05),
        ):
            with pytest.raises(leasehold.Unsupported, match="does not permit"):
                call()
            event = told.get(timeout=PATIENCE)
            assert (event.outcome, event.lock, event.action) == ("denied", "a", "force_release")
            assert event.error is not None
        # To ask is permitted.
        assert manager.request_release("a", reason="now", grace_period=0.05).status == "still_held"
        assert lease.is_held()
    assert [told.get(timeout=PATIENCE).outcome for _ in range(2)] == ["started", "still_held"]


def test_a_mapping_says_the_same() -> None:
    config: dict[str, Any] = {
        "stores": {"main": {"url": "memory://"}, "other": {"url": "memory://"}},
        "defaults": {"store": "main", "ttl": timedelta(milliseconds=2500), "wait": "forever"},
        "prefix": {"x:": {"store": "other", "ttl": 7, "renew": False, "wait": 0.5}},
        "name": {"s": {"kind": "semaphore", "capacity": 2}},
    }
    manager = Manager(config)
    with manager.lock("a") as lease:
        assert lease.remaining <= 2.5
    with manager.lock("x:1") as lease:
        assert 2.5 < lease.remaining <= 7
        assert manager.list()[0].store == "other"
    assert manager.semaphore("s").capacity == 2


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({}, "no store"),
        ({"stores": {"m": {"url": "memory://"}}, "nmae": {}}, "nmae"),
        ({"stores": {"m": {"url": "nowhere://host"}}}, 'store "m"'),
        (
            {"stores": {"m": {"url": "memory://"}}, "prefix": {"r:": {"store": "n"}}},
            'prefix "r:".*no store "n"',
        ),
        ({"stores": {"m": {"url": "memory://"}}, "name": {"s": {"kind": "semaphore"}}}, 'name "s"'),
        ({"stores": {"m": {"url": "memory://"}}, "defaults": {"ttl": True}}, "number of seconds"),
        ({"stores": {"m": {"url": 7}}}, "expected a string"),
    ],
)
def test_what_is_wrong_is_named(config: dict[str, Any], message: str) -> None:
    with pytest.raises((leasehold.InvalidInput, leasehold.Unsupported), match=message):
        Manager(config)


def test_no_error_shows_a_password() -> None:
    secret = "redis://u:canary@host"
    for config in (
        {"stores": {"m": secret}},
        {"stores": {"m": {"url": secret, "x": 1}}},
        {"stores": {"m": {"url": "redis://u:canary@host:port"}}},
        {"stores": {"m": {"url": "memory://"}}, "defaults": {"store": secret}},
        {"stores": {"m": {"url": "memory://"}}, "defaults": {"ttl": secret}},
    ):
        with pytest.raises(leasehold.InvalidInput) as error:
            Manager(config)
        assert "canary" not in str(error.value)
    for wrong in (secret, [secret], {"stores": {"m": {"url": secret.encode()}}}):
        with pytest.raises(TypeError) as mistyped:
            Manager(wrong)  # type: ignore[arg-type]
        assert "canary" not in str(mistyped.value)
    for text in (secret.encode(), secret + "\udc80"):
        with pytest.raises((TypeError, leasehold.InvalidInput)) as unread:
            Manager.from_toml(text)  # type: ignore[arg-type]
        assert "canary" not in repr((unread.value, unread.value.__context__))


def test_any_mapping_is_a_configuration() -> None:
    main = MappingProxyType({"url": "memory://"})
    manager = Manager(ChainMap({"name": {"a": {"ttl": 5}}}, {"stores": ChainMap({"m": main})}))
    assert not manager.is_locked("a")


def test_a_name_has_one_kind(manager: Manager) -> None:
    for describe in (manager.lock, manager.rwlock):
        with pytest.raises(leasehold.InvalidInput, match="semaphore"):
            describe("workers")
    with pytest.raises(leasehold.InvalidInput):
        manager.semaphore("a")
    with pytest.raises(leasehold.InvalidInput):
        manager.lock("")
    with pytest.raises(leasehold.InvalidInput, match="another client"):
        leasehold.connect("memory://").multi_lock([manager.lock("a")])


def test_a_file(tmp_path: Path) -> None:
    path = tmp_path / "locks.toml"
    with pytest.raises(leasehold.StoreFailed, match=r"locks\.toml"):
        Manager.from_file(path)
    path.write_text(TOML.format(main="", local="memory://"))
    assert not Manager.from_file(path).is_locked("a")
    path.write_text("stores = 1\n")
    with pytest.raises(leasehold.InvalidInput, match="line 1"):
        Manager.from_file(path)


def test_usage_is_counted_by_name(manager: Manager) -> None:
    assert manager.usage("a") is None
    described = manager.lock("a")
    usage = manager.usage("a")
    assert usage is not None
    assert (usage.held, usage.waiting, usage.idle, usage.last_used) == (0, 0, 1, None)
    lease = described.acquire()
    released: list[leasehold.Lease] = []
    waiter = threading.Thread(target=lambda: released.append(manager.lock("a").acquire()))
    waiter.start()

    def waits() -> bool:
        usage = manager.usage("a")
        return usage is not None and (usage.held, usage.waiting) == (1, 1)

    eventually(waits, "one holds and one waits")
    assert [it.name for it in manager.list_usage()] == ["a"]
    assert repr(manager) == "<Manager of 1 names in use>"
    lease.release()
    waiter.join(PATIENCE)
    released[0].release()
    del described, lease, released[:]
    eventually(lambda: manager.list_usage() == [], "nothing is in use")


def test_health_says_what_each_store_does(tmp_path: Path) -> None:
    nowhere = tmp_path / "file"
    nowhere.write_text("")
    stores = {"good": {"url": "memory://"}, "bad": {"url": f"sqlite://{nowhere}/locks.db"}}
    manager = Manager({"stores": stores, "defaults": {"store": "good"}})
    with manager.lock("a"):
        bad, good = manager.health()
    assert (bad.store, good.store) == ("bad", "good")
    assert bad.round_trip is None
    assert isinstance(bad.error, leasehold.LockError)
    assert good.round_trip is not None
    assert good.error is None
    assert (good.held, good.waiting) == (1, 0)
    assert good.url == "memory://"
