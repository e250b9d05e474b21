"""The package is typed, documented and quick to import. `make check` verifies the annotations."""

from __future__ import annotations

import subprocess
import sys
from importlib import resources

import leasehold


def test_py_typed_marker_is_present() -> None:
    assert resources.files(leasehold).joinpath("py.typed").is_file()


def test_every_public_name_is_documented() -> None:
    for name in leasehold.__all__:
        public = getattr(leasehold, name)
        assert public.__doc__, name
        if not isinstance(public, type):
            continue
        for attribute, value in vars(public).items():
            if not attribute.startswith("_") and (callable(value) or isinstance(value, property)):
                assert value.__doc__, f"{name}.{attribute}"


def test_asyncio_is_imported_lazily() -> None:
    """A synchronous script should not pay for importing asyncio."""
    program = """
import sys, leasehold
with leasehold.connect("memory://").lock("a"): pass
assert "asyncio" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
