"""The examples in python/README.md run unmodified."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from conftest import run_script

README = (Path(__file__).parent.parent / "README.md").read_text()
BLOCKS = re.findall(r"^```python\n(.*?)^```", README, re.M | re.S)


def test_readme_has_examples() -> None:
    assert len(BLOCKS) >= 3


@pytest.mark.parametrize("program", BLOCKS, ids=range(len(BLOCKS)))
def test_example_runs(program: str, tmp_path: Path) -> None:
    code, _, err = run_script(program, env={"LEASEHOLD_URL": f"sqlite://{tmp_path}/locks.db"})
    # An example that shows a failure may log it.
    assert code == 0 and "Traceback" not in err and "Warning" not in err, err
