"""Tests packaging/notices. It also fails if a new dependency has no licence text."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def test_notices_cover_exactly_the_linked_code() -> None:
    crates = "leasehold-cli,leasehold-node,leasehold-python,leasehold-uniffi"
    command = [sys.executable, str(ROOT / "packaging/notices"), crates, "x86_64-unknown-linux-gnu"]
    notices = subprocess.check_output(command, encoding="utf-8")

    names = set(re.findall(r"^([\w-]+) \d+\.\d+\.\S+ \(", notices, re.MULTILINE))
    assert names >= {"tokio", "etcd-client", "napi", "pyo3", "uniffi_core"}
    # The project's own code, a build tool, a macro, a test library, and a crate for Windows.
    assert not names & {"leasehold", "cc", "serde_derive", "proptest", "schannel"}
    assert re.search(r"^ring .*, third_party/fiat$", notices, re.MULTILINE), "bundled C code"
    assert "Mozilla Public License" in notices
