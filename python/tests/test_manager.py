"""The Python API of the manager. The behaviour is tested in core/tests/behaviour/manager."""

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
from conftest import TIMEOUT, Redis, eventually, first_holder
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
        redis: Redis = request.getfixturevalue("shared_redis")
        return f"{redis.direct_url}?prefix={uuid.uuid4()}:"
    return f"sqlite://{tmp_path}/locks.db"


@pytest.fixture
def manager(local: str) -> Manager:
    return Manager.from_toml(TOML.format(main=uuid.uuid4(), local=local))


def test_configuration_sets_type_store_and_options(manager: Manager, local: str) -> None:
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
    with manager.lock("report:1", ttl=timedelta(seconds=5), note="overridden") as lease:
        assert lease.remaining <= 5
        # The prefix is configured not to wait, and the call does not override that.
        with pytest.raises(leasehold.LockTimeout):
            manager.lock("report:1").acquire()
        assert manager.lock("report:1").acquire(blocking=False) is None
        # The lock is in the second store, under the same name.
        held = first_holder(leasehold.connect(local).inspect("report:1"))
        assert held is not None
        assert (held.fencing_token, held.client.note) == (lease.fencing_token, "overridden")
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


def test_async_api(manager: Manager) -> None:
    async def main() -> None:
        async with manager.lock("a") as lease, manager.semaphore("workers"):
            assert await manager.is_locked_async("a")
            holder = await manager.holder_async("a")
            assert holder is not None
            assert holder.fencing_token == lease.fencing_token
            assert first_holder(await manager.inspect_async("workers")) is not None
            listed = await manager.list_async()
            assert [(it.store, it.lock.name) for it in listed] == [
                ("main", "a"),
                ("main", "workers"),
            ]
            received: asyncio.Queue[leasehold.ReleaseRequest] = asyncio.Queue()
            lease.on_release_requested(received.put_nowait)
            result = await manager.request_release_async("a", reason="now", grace_period=0.2)
            assert result.status is RequestReleaseStatus.STILL_HELD
            assert (await asyncio.wait_for(received.get(), TIMEOUT)).reason == "now"
        health = await manager.health_async()
        assert [it.store for it in health] == ["local", "main"]
        assert await manager.force_release_async("a", reason="none") is False
        assert (await manager.revoke_async("a", reason="none", grace_period=1)).status == "not_held"
        assert await manager.close_async(5)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_list_covers_all_stores(manager: Manager, local: str) -> None:
    # A lock is omitted if the configuration routes its name to a different store.
    foreign = leasehold.connect(local).lock("a").acquire()
    with manager.lock("a"), manager.lock("report:2"), manager.lock("report:1"):
        found = [(it.store, it.lock.name) for it in manager.list()]
        assert found == [("main", "a"), ("local", "report:1"), ("local", "report:2")]
        assert [it.lock.name for it in manager.list("report:", limit=1)] == ["report:1"]
        assert [it.lock.name for it in manager.list("report:", after="report:1")] == ["report:2"]
    foreign.release()


def test_revoke_and_force_release(manager: Manager) -> None:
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
    assert manager.force_release("a", reason="now", fencing_token=lease.fencing_token) is False
    assert manager.force_release("a", reason="now", fencing_token=other.fencing_token)
    other.release()


def test_forbidden_action_is_rejected_and_audited() -> None:
    received: queue.Queue[leasehold.AuditEvent] = queue.Queue()
    manager = Manager({"stores": {"main": {"url": "memory://"}}}, audit=received.put)
    with manager.lock("a") as lease:
        for call in (
            lambda: manager.force_release("a", reason="now"),
            lambda: manager.revoke("a", reason="now", grace_period=0.05),
        ):
            with pytest.raises(leasehold.Unsupported, match="does not permit"):
                call()
            event = received.get(timeout=TIMEOUT)
            assert (event.outcome, event.lock, event.action) == ("denied", "a", "force_release")
            assert event.error is not None
        # Release requests need no permission.
        assert manager.request_release("a", reason="now", grace_period=0.05).status == "still_held"
        assert lease.is_held()
    assert [received.get(timeout=TIMEOUT).outcome for _ in range(2)] == ["started", "still_held"]


def test_configuration_from_dict() -> None:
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
def test_invalid_configuration_is_rejected(config: dict[str, Any], message: str) -> None:
    with pytest.raises((leasehold.InvalidInput, leasehold.Unsupported), match=message):
        Manager(config)


def test_errors_do_not_contain_password() -> None:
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
    for invalid in (secret, [secret], {"stores": {"m": {"url": secret.encode()}}}):
        with pytest.raises(TypeError) as mistyped:
            Manager(invalid)  # type: ignore[arg-type]
        assert "canary" not in str(mistyped.value)
    for text in (secret.encode(), secret + "\udc80"):
        with pytest.raises((TypeError, leasehold.InvalidInput)) as undecodable:
            Manager.from_toml(text)  # type: ignore[arg-type]
        assert "canary" not in repr((undecodable.value, undecodable.value.__context__))


def test_configuration_from_any_mapping() -> None:
    main = MappingProxyType({"url": "memory://"})
    manager = Manager(ChainMap({"name": {"a": {"ttl": 5}}}, {"stores": ChainMap({"m": main})}))
    assert not manager.is_locked("a")


def test_name_has_one_lock_type(manager: Manager) -> None:
    for create in (manager.lock, manager.rwlock):
        with pytest.raises(leasehold.InvalidInput, match="semaphore"):
            create("workers")
    with pytest.raises(leasehold.InvalidInput):
        manager.semaphore("a")
    with pytest.raises(leasehold.InvalidInput):
        manager.lock("")
    with pytest.raises(leasehold.InvalidInput, match="another client"):
        leasehold.connect("memory://").multi_lock([manager.lock("a")])


def test_configuration_from_file(tmp_path: Path) -> None:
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
    lock = manager.lock("a")
    usage = manager.usage("a")
    assert usage is not None
    assert (usage.held, usage.waiting, usage.idle, usage.last_used) == (0, 0, 1, None)
    lease = lock.acquire()
    granted: list[leasehold.Lease] = []
    waiter = threading.Thread(target=lambda: granted.append(manager.lock("a").acquire()))
    waiter.start()

    def has_holder_and_waiter() -> bool:
        usage = manager.usage("a")
        return usage is not None and (usage.held, usage.waiting) == (1, 1)

    eventually(has_holder_and_waiter, "one holder and one waiter")
    assert [it.name for it in manager.list_usage()] == ["a"]
    assert repr(manager) == "<Manager of 1 names in use>"
    lease.release()
    waiter.join(TIMEOUT)
    granted[0].release()
    del lock, lease, granted[:]
    eventually(lambda: manager.list_usage() == [], "no names in use")


def test_health_reports_each_store(tmp_path: Path) -> None:
    not_a_directory = tmp_path / "file"
    not_a_directory.write_text("")
    stores = {"good": {"url": "memory://"}, "bad": {"url": f"sqlite://{not_a_directory}/locks.db"}}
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
