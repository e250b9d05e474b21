"""Runs Prometheus and Alertmanager on the files in ops/, with a Python and a Node process."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

import pytest

_T = TypeVar("_T")

OPS = Path(__file__).parents[1]
SERVERS = Path(os.environ.get("LEASEHOLD_SERVERS", OPS.parent / ".cache/servers"))
PROMETHEUS, ALERTMANAGER = SERVERS / "prometheus/bin", SERVERS / "alertmanager/bin"
#: Seconds after which a test is considered hung.
TIMEOUT = 180


def fetch(url: str, body: object = None) -> str:
    data = None if body is None else json.dumps(body).encode()
    request = Request(url, data, {"content-type": "application/json"})
    with build_opener(ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
        return str(response.read().decode())


def eventually(find: Callable[[], _T | None], description: str) -> _T:
    """Polls until ``find`` returns something. A server that is starting may reject requests."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        with contextlib.suppress(OSError):
            if found := find():
                return found
        assert time.monotonic() < deadline, f"timed out waiting for {description}"
        time.sleep(0.2)


@dataclass
class Stack:
    """The addresses of the processes, and the paths and bodies that the webhook has received."""

    python: str
    node: str
    prometheus: str
    alertmanager: str
    notifications: list[tuple[str, Any]]

    def api(self, path: str, **parameters: str) -> Any:
        url = f"http://{self.prometheus}/api/v1/{path}?{urlencode(parameters)}"
        return json.loads(fetch(url))["data"]

    def query(self, query: str) -> Any:
        return self.api("query", query=query)["result"]


@pytest.fixture(scope="session")
def stack(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    directory = tmp_path_factory.mktemp("stack")
    for name in ("prometheus", "alertmanager"):
        shutil.copytree(OPS / name, directory, dirs_exist_ok=True)
    # Alertmanager looks for its templates here: see scripts/servers.
    (directory / "usr").symlink_to(ALERTMANAGER.parent / "usr")

    def edit(name: str, old: str, new: str) -> None:
        text = (directory / name).read_text()
        assert old in text, f"{name} does not contain {old}"
        (directory / name).write_text(text.replace(old, new))

    with contextlib.ExitStack() as cleanup:

        def start(name: str, pattern: str, *command: str | Path) -> str:
            """Starts a process, and returns its address once its output has the port."""
            log = directory / f"{name}.log"
            with log.open("w") as output:
                child = subprocess.Popen(command, cwd=directory, stdout=output, stderr=output)
            cleanup.callback(child.wait)
            cleanup.callback(child.kill)

            def find_port() -> re.Match[str] | None:
                assert child.poll() is None, log.read_text()
                return re.search(pattern, log.read_text())

            return f"127.0.0.1:{eventually(find_port, name)[1]}"

        url, listening = f"sqlite://{directory}/locks.db", r'Listening on".* address=[\d.]+:(\d+)\s'
        python = start("python", r"(?m)^(\d+)\n", sys.executable, OPS / "tests/holder.py", url)
        node = start("node", r"(?m)^(\d+)\n", "node", OPS / "tests/waiter.cjs", url)

        webhook, notifications = start_webhook(cleanup)
        edit("alertmanager.yml", "localhost:5001", webhook)
        alertmanager = start(
            "alertmanager",
            listening,
            ALERTMANAGER / "prometheus-alertmanager",
            "--config.file=alertmanager.yml",
            "--storage.path=silences",
            "--web.listen-address=127.0.0.1:0",
            "--cluster.listen-address=",
        )

        edit("prometheus.yml", "localhost:9093", alertmanager)
        edit("prometheus.yml", '"localhost:8000"', f'"{python}", "{node}"')
        edit("prometheus.yml", "15s", "1s")
        # A lock counts as stuck after 5 s instead of 5 minutes.
        edit("alerts.yml", "hold_seconds:max > 300", "hold_seconds:max > 5")
        prometheus = start(
            "prometheus",
            listening,
            PROMETHEUS / "prometheus",
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=samples",
            "--web.listen-address=127.0.0.1:0",
        )
        yield Stack(python, node, prometheus, alertmanager, notifications)


def start_webhook(cleanup: contextlib.ExitStack) -> tuple[str, list[tuple[str, Any]]]:
    notifications: list[tuple[str, Any]] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"]))
            notifications.append((self.path, json.loads(body)))
            self.send_response(200)
            self.end_headers()

    server = cleanup.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cleanup.callback(server.shutdown)
    return f"127.0.0.1:{server.server_port}", notifications
