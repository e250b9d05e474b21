"""Tests scripts/version, on a copy of the repository."""

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
CURRENT = WORKSPACE["version"]


def version(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(ROOT / "scripts/version"), *arguments]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True)


def replace(path: Path, old: str, new: str) -> None:
    path.write_text(path.read_text().replace(old, new))


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    ignore = shutil.ignore_patterns(".*", "dist", "node_modules", "target", "binaries", "*.so")
    return shutil.copytree(ROOT, tmp_path / "copy", symlinks=True, ignore=ignore)


def test_all_files_agree() -> None:
    result = version(ROOT)
    assert (result.returncode, result.stderr) == (0, "")


def test_a_new_version_replaces_the_old_one_everywhere(copy: Path) -> None:
    assert version(copy, "98.7.6").returncode == 0
    for path in copy.rglob("*"):
        # Lock files and the changelog also have the versions of dependencies and earlier releases.
        is_history = path.name in ("package-lock.json", "CHANGELOG.md")
        if path.suffix in (".json", ".md", ".toml", ".xml") and not is_history:
            assert not re.search(rf"\b{re.escape(CURRENT)}\b", path.read_text()), path
    for crate in tomllib.loads((copy / "Cargo.lock").read_text())["package"]:
        assert (crate["version"] == "98.7.6") == ("source" not in crate), crate["name"]
    for package in ["node", "bindings/wasm"]:
        assert (copy / package / "package-lock.json").read_text().count("98.7.6") == 2


def test_a_file_that_disagrees_is_named(copy: Path) -> None:
    replace(copy / "node/package.json", f'"version": "{CURRENT}"', '"version": "98.7.6"')
    result = version(copy)
    assert result.returncode == 1
    assert result.stderr.startswith("node/package.json has a version other than")


def test_a_release_needs_the_matching_tag_and_the_repository(copy: Path) -> None:
    manifest = copy / "Cargo.toml"
    replace(manifest, f'repository = "{WORKSPACE["repository"]}"', 'repository = ""')
    assert "set `repository`" in version(copy, "--tag", f"v{CURRENT}").stderr
    replace(manifest, 'repository = ""', 'repository = "https://example.com/leasehold"')
    assert version(copy, "--tag", f"v{CURRENT}").returncode == 0
    assert "the tag is v98.7.6" in version(copy, "--tag", "v98.7.6").stderr
