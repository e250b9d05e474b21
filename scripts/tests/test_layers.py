"""Checks that the crates under core/ depend on each other as ARCHITECTURE.md says."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DRIVERS = {"etcd-client", "mysql_async", "redis", "rusqlite", "tokio-postgres", "zookeeper-client"}


def dependencies(package: str, *options: str) -> set[str]:
    command = ["cargo", "tree", "--edges=normal", "--prefix=none", "--package", package, *options]
    lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return {line.split()[0] for line in lines}


def test_engine_depends_on_no_database_driver() -> None:
    assert dependencies("leasehold-engine", "--all-features") & DRIVERS == set()


def test_one_store_brings_no_other_driver_and_no_optional_library() -> None:
    found = dependencies("leasehold", "--no-default-features", "--features=redis")
    assert found & DRIVERS == {"redis"}
    assert found & {"croner", "jiff", "lru", "prometheus-client", "toml"} == set()


def test_record_protocol_does_no_io_and_its_stores_are_separate() -> None:
    assert dependencies("leasehold-record") & {"hyper", "leasehold-net", "mio"} == set()
    found = dependencies("leasehold", "--no-default-features", "--features=kubernetes")
    assert found & (DRIVERS | {"reqsign-core"}) == set()


def test_stores_do_not_use_the_internal_module() -> None:
    sources = list((ROOT / "core/stores").rglob("*.rs"))
    assert sources
    assert [path for path in sources if "internal::" in path.read_text()] == []
