"""Provides an empty Redis for each test, and divides the tests among workers."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from samples import ROOT
from xdist.scheduler import LoadScopeScheduling  # type: ignore[import-untyped]

SERVERS = Path(os.environ.get("LEASEHOLD_SERVERS", ROOT / ".cache/servers"))


class ByLanguage(LoadScopeScheduling):  # type: ignore[misc]
    """Gives all samples of a language to one worker, so that they are compiled once.

    ``--dist loadgroup`` cannot do that, because xdist 3.8 ignores groups under pytest 9.2.
    """

    def _split_scope(self, nodeid: str) -> str:
        return nodeid.rpartition(":")[2] if "::test_program[" in nodeid else nodeid


def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> ByLanguage:
    return ByLanguage(config, log)


@pytest.fixture
def redis_url(tmp_path: Path) -> Iterator[str]:
    program = shutil.which("redis-server", path=f"{SERVERS}/redis/bin:{os.environ['PATH']}")
    assert program, "redis-server is missing: run `make test-samples`"
    log = []
    # Another process can take the port before Redis binds it.
    for _ in range(5):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        command = [program, "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as server:
            try:
                for line in server.stdout or ():
                    log.append(line)
                    if "Ready to accept connections" in line:
                        yield f"redis://127.0.0.1:{port}"
                        return
            finally:
                server.kill()
    pytest.fail(f"Redis did not start:\n{''.join(log)}")
