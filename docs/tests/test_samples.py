"""Runs each sample in the documentation, or compares it with the file that it quotes."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import pytest
from languages import BUILDERS, PEERS, Command, require
from samples import ROOT, Sample, find_all, is_excerpt, matches

SAMPLES = find_all()
#: Seconds after which a sample is considered hung.
TIMEOUT = 120


@pytest.fixture(scope="session")
def commands(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, Command]:
    """Builds the selected samples of one language. pytest caches the result, or the failure."""
    language = request.param
    selected = {item.name for item in request.session.items}
    samples = [s for s in SAMPLES if s.language == language and f"test_program[{s}]" in selected]
    built = BUILDERS[language](samples, tmp_path_factory.mktemp(language))
    return dict(zip(map(str, samples), built, strict=True))


@pytest.mark.parametrize(
    ("commands", "sample"),
    [
        pytest.param(s.language, s, id=str(s))
        for s in sorted(SAMPLES, key=lambda s: s.language)
        if s.is_program
    ],
    indirect=["commands"],
    scope="session",
)
def test_program(
    commands: dict[str, Command], sample: Sample, redis_url: str, tmp_path: Path
) -> None:
    if sample.page.startswith("migration/"):
        peers = {"python": "python", "js": "node"}.get(sample.language, "jvm")
        require("peers", PEERS / peers)
    for name, text in sample.files.items():
        (tmp_path / name).write_text(text.replace("redis://localhost", redis_url))
    with subprocess.Popen(
        commands[str(sample)],
        cwd=tmp_path,
        env={**os.environ, "LEASEHOLD_URL": redis_url},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            output, _ = process.communicate(timeout=TIMEOUT)
        finally:
            # Also stops any process that the sample has started.
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if process.returncode:
        pytest.fail(f"{sample} exited with {process.returncode}:\n{output}", pytrace=False)
    if sample.output is not None and not matches(sample.output, output):
        pytest.fail(f"{sample} printed:\n{output}\nexpected:\n{sample.output}", pytrace=False)


@pytest.mark.parametrize("sample", [s for s in SAMPLES if s.excerpt_of], ids=str)
def test_excerpt(sample: Sample) -> None:
    source = (ROOT / str(sample.excerpt_of)).read_text()
    if not is_excerpt(sample.code, source):
        pytest.fail(f"{sample} is not an excerpt of {sample.excerpt_of}", pytrace=False)
