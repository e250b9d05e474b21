"""Pickling clients and locks to send them to other processes."""

from __future__ import annotations

import pickle
from pathlib import Path

import leasehold
import pytest
from conftest import run_script
from leasehold.testing import TestStore


def test_copies_in_another_process_exclude_the_original(url: str) -> None:
    client = leasehold.connect(url)
    locks = [client.lock("a"), client.semaphore("s", 1), client.multi_lock(["a", "b"])]
    data = pickle.dumps([client, client.rwlock("a"), client.election("a"), *locks])
    program = """
        import pickle, sys
        client, rwlock, election, *locks = pickle.loads(bytes.fromhex(sys.argv[1]))
        locks += [client.lock("a"), rwlock.read(), election.campaign()]
        print([lock.acquire(blocking=False) for lock in locks])
    """
    with client.lock("a"), client.semaphore("s", 1):
        assert run_script(program, data.hex()) == (0, f"{[None] * 6}\n", "")


def test_lock_keeps_options_and_cannot_be_pickled_while_held(url: str) -> None:
    lock = leasehold.connect(url).lock("a", ttl=300)
    with lock, pytest.raises(TypeError, match="while it is held"):
        pickle.dumps(lock)
    lease = lock.acquire()
    with pytest.raises(TypeError, match="while it is held"):
        pickle.dumps(lock)
    lease.release()
    with pickle.loads(pickle.dumps(lock)) as lease:
        assert lease.remaining > 200


def test_relative_path_survives_change_of_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    client = leasehold.connect("sqlite:my%20locks%3f.db")
    with client.lock("a"):
        (tmp_path / "other").mkdir()
        monkeypatch.chdir("other")
        assert pickle.loads(pickle.dumps(client)).is_locked("a")


def test_pickle_keeps_credentials() -> None:
    assert b"secret" in pickle.dumps(leasehold.connect("redis://user:secret@host"))


def test_memory_store_cannot_be_pickled() -> None:
    clients = leasehold.connect("memory://"), leasehold.connect("memory://a"), TestStore().client()
    for client in clients:
        for value in (client, client.lock("a")):
            with pytest.raises(TypeError, match="memory://"):
                pickle.dumps(value)
