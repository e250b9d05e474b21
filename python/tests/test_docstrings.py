"""The examples in the docstrings run, and print what they show."""

from __future__ import annotations

import ast
import asyncio
import doctest
import sqlite3
import threading
from contextlib import closing
from pathlib import Path

import leasehold
import pytest
from leasehold import fencing, testing

SOURCES = sorted(Path(leasehold.__file__).parent.glob("*.py"))
CONFIG = {
    "stores": {"main": {"url": "memory://"}},
    "defaults": {"store": "main"},
    "permissions": {"force_release": True},
}


def find_examples() -> list[doctest.DocTest]:
    """Reads the sources, because doctest's finder would import every optional dependency."""
    parser = doctest.DocTestParser()
    found = []
    for path in SOURCES:
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
                text = ast.get_docstring(node) or ""
                name = f"{path.stem}.{node.name}"
                found.append(parser.get_doctest(text, {}, name, str(path), node.lineno))
    return [test for test in found if test.examples]


EXAMPLES = find_examples()


def test_examples_are_found() -> None:
    assert len(EXAMPLES) > 50


@pytest.mark.parametrize("example", EXAMPLES, ids=lambda example: example.name)
def test_example_runs(example: doctest.DocTest) -> None:
    with (
        leasehold.connect("memory://") as client,
        leasehold.Manager(CONFIG) as manager,
        closing(sqlite3.connect(":memory:")) as database,
    ):
        database.execute("CREATE TABLE account (id INTEGER, balance INTEGER)")
        modules = {
            "asyncio": asyncio,
            "threading": threading,
            "leasehold": leasehold,
            "fencing": fencing,
        }
        objects = {"client": client, "manager": manager, "database": database}
        example.globs = {**modules, **objects, "TestStore": testing.TestStore}
        assert doctest.DocTestRunner(optionflags=doctest.ELLIPSIS).run(example).failed == 0
