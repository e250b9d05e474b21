"""Each test has its own Redis and its own copy of the example that its module is named after."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import leasehold
import pytest

from harness import Example, Redis


@pytest.fixture
def cleanup() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def redis(cleanup: contextlib.ExitStack) -> Redis:
    return Redis(cleanup)


@pytest.fixture
def locks(redis: Redis, cleanup: contextlib.ExitStack) -> leasehold.Client:
    return cleanup.enter_context(leasehold.connect(redis.direct_url))


@pytest.fixture
def example(
    request: pytest.FixtureRequest, tmp_path: Path, redis: Redis, cleanup: contextlib.ExitStack
) -> Example:
    return Example(request.path.stem.removeprefix("test_"), tmp_path, redis, cleanup)
