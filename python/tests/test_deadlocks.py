"""The Python API of deadlock detection: statistics, victim selection and search depth."""

from __future__ import annotations

import threading
import uuid

import leasehold
import pytest
from conftest import TIMEOUT, eventually, wait_for_waiters


def test_stats_count_a_deadlock(each_client: leasehold.Client) -> None:
    client = each_client
    assert client.deadlock_stats() == leasehold.DeadlockStats(0, 0, 0, 0, 0, 0, 0)
    one, other = client.new_owner(), client.new_owner()
    first = client.lock("a", owner=one).acquire()
    second = client.lock("b", owner=other).acquire()
    outcomes: list[leasehold.Lease | leasehold.LockError] = []

    def wait(name: str, owner: leasehold.Owner, held_lease: leasehold.Lease) -> None:
        try:
            outcomes.append(client.lock(name, owner=owner, wait=TIMEOUT).acquire())
        except leasehold.Deadlock as error:
            outcomes.append(error)
            held_lease.release()

    threads = [
        threading.Thread(target=wait, args=arguments)
        for arguments in (("b", one, first), ("a", other, second))
    ]
    threads[0].start()
    wait_for_waiters(client, "b")
    threads[1].start()
    for thread in threads:
        thread.join(TIMEOUT)
    (error,) = [it for it in outcomes if isinstance(it, leasehold.Deadlock)]
    assert len(error.cycle) == 2
    stats = client.deadlock_stats()
    assert (stats.victims, stats.max_cycle_len, stats.truncated_checks) == (1, 2, 0)
    assert stats.checks >= stats.cycles_found >= 1
    assert stats.max_blocked_waiters == 2
    assert stats.max_chain_len >= 2
    for lease in (first, second, *(it for it in outcomes if isinstance(it, leasehold.Lease))):
        lease.release()
    eventually(lambda: client.list() == [], "all locks to be free")
    client.close()
    with pytest.raises(leasehold.ShutDown):
        client.deadlock_stats()


def test_search_depth_limits_detection() -> None:
    for invalid in (0, 10_001):
        with pytest.raises(leasehold.InvalidInput, match="deadlock_search_depth"):
            leasehold.connect("memory://", deadlock_search_depth=invalid)
    url = f"memory://{uuid.uuid4()}"
    shallow = leasehold.connect(url, deadlock_search_depth=1)
    deep = leasehold.connect(url)
    owners = [deep.new_owner() for _ in range(3)]
    held = [
        deep.lock(name, owner=owner).acquire() for name, owner in zip("abc", owners, strict=True)
    ]
    outcomes: list[str] = []

    def wait(client: leasehold.Client, name: str, owner: leasehold.Owner) -> None:
        try:
            client.lock(name, owner=owner, wait=1).acquire().release()
        except leasehold.LockError as error:
            outcomes.append(error.code)

    # A search of depth 1 cannot find the cycle of three, so every wait times out.
    threads = [
        threading.Thread(target=wait, args=(shallow, name, owner))
        for name, owner in zip("bca", owners, strict=True)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT)
    assert outcomes == ["LOCK_TIMEOUT"] * 3
    assert shallow.deadlock_stats().truncated_checks > 0
    for lease in held:
        lease.release()
