"""An empty Redis for each test."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from samples import ROOT

SERVERS = Path(os.environ.get("LEASEHOLD_SERVERS", ROOT / ".cache/servers"))


@pytest.fixture
def redis_url(tmp_path: Path) -> Iterator[str]:
    program = shutil.which("redis-server", path=f"{SERVERS}/redis/bin:{os.environ['PATH']}")
    assert program, "redis-server is missing: run `make servers`"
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
