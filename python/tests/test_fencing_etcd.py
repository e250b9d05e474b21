"""The etcd helper, with a transaction from etcdctl."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator

import leasehold
import pytest
from conftest import TIMEOUT, Database, run_database
from leasehold import fencing


@pytest.fixture
def etcd() -> Iterator[Database]:
    yield from run_database("etcd")


def commit(etcd: Database, comparison: str) -> bool:
    """Writes a key if the comparison is true, and returns whether it was."""
    path = f"{os.environ.get('LEASEHOLD_SERVERS')}/etcd/bin:{os.environ['PATH']}"
    output = subprocess.check_output(
        ["etcdctl", "--endpoints", etcd.url.removeprefix("etcd://"), "txn"],
        input=f"{comparison}\n\nput balance 70\n\n\n",
        env={"PATH": path},
        text=True,
        timeout=TIMEOUT,
    )
    return {"SUCCESS": True, "FAILURE": False}[output.split()[0]]


@pytest.mark.rest
def test_transaction_fails_after_the_loss(etcd: Database) -> None:
    with leasehold.connect(etcd.url) as client:
        lease = client.lock("account:42", ttl="1h").acquire()
        held = fencing.etcd_condition(lease)
        comparison = f'create("{held.key}") = "{held.create_revision}"'
        assert commit(etcd, comparison)

        client.force_release("account:42", reason="a test")
        with client.lock("account:42"):
            assert not commit(etcd, comparison)
        lease.release()
        with pytest.raises(leasehold.LockLost):
            fencing.etcd_condition(lease)


def test_lease_of_another_store_is_rejected() -> None:
    lock = leasehold.connect("memory://").lock("a")
    with lock as lease, pytest.raises(leasehold.Unsupported, match="not stored in etcd"):
        fencing.etcd_condition(lease)
    with pytest.raises(TypeError, match="expected the lease"):
        fencing.etcd_condition(lock)  # type: ignore[arg-type]
