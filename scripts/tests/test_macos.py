"""Checks that `make demo` and `make test` suit macOS, which has make 3.81, bash 3.2 and no apt."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MAKEFILES = [ROOT / "Makefile", *sorted(ROOT.glob("scripts/make/*.mk"))]
SCRIPTS = [
    *(
        ROOT / "scripts" / name
        for name in ["preflight", "servers", "suite", "together", "toolchain"]
    ),
    ROOT / "node/scripts/fetch",
    ROOT / "python/scripts/place",
]

NEWER_MAKE = r"^\.(SHELLFLAGS|ONESHELL)|^(undefine|define .*=)|^\w+ *(!|::)=|&:|\$\((file|let) "
NEWER_BASH = (
    r"\b(mapfile|readarray|coproc|globstar)\b|(declare|local) -[Ang]|\|&|&>>|;&$|\w(,,|\^\^)\}"
)


@pytest.mark.parametrize("path", MAKEFILES + SCRIPTS, ids=lambda path: path.name)
def test_no_newer_syntax_is_used(path: Path) -> None:
    lines = path.read_text().splitlines()
    pattern = NEWER_BASH if path in SCRIPTS else f"{NEWER_MAKE}|{NEWER_BASH}"
    assert [line for line in lines if re.search(pattern, line)] == []


def test_a_recipe_stops_at_a_failure_without_shell_flags() -> None:
    makefile = "include scripts/make/environment.mk\nall:\n\t@echo before; false | true; echo after"
    command = ["make", "--silent", "--file=-", ".SHELLFLAGS=-c", "all"]
    # The options of a make that runs this test must not apply.
    environment = {"PATH": os.environ["PATH"]}
    result = subprocess.run(
        command, cwd=ROOT, env=environment, input=makefile, capture_output=True, text=True
    )
    assert (result.returncode, result.stdout) == (2, "before\n")


def test_a_server_that_needs_apt_is_left_out_with_a_hint(tmp_path: Path) -> None:
    for tool in ["bash", "dirname", "grep", "mkdir", "mktemp", "rm", "tail", "tee"]:
        (tmp_path / tool).symlink_to(shutil.which(tool) or tool)
    command = ["scripts/suite", "run", "redis", "--absent", "2", "--"]
    command += ["scripts/servers", str(tmp_path / "servers"), "redis"]
    environment = {"PATH": str(tmp_path), "CARGO_TARGET_DIR": str(tmp_path)}
    output = subprocess.check_output(command, cwd=ROOT, env=environment, text=True)
    assert re.search("redis: left out: .*; install Redis", output)
