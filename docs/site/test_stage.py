"""Tests how pages are prepared for the generator. `build` checks the finished site."""

from pathlib import Path

import pytest
from convert import convert
from stage import Site, navigation

PYTHON = "```python\nprint(1)\n```\n"
NODE = "```js\nconsole.log(1);\n```\n"


def test_adjacent_blocks_in_different_languages_become_tabs() -> None:
    page = convert(f"{PYTHON}\n<!-- from: first.js -->\n{NODE}\n{PYTHON}\n{NODE}", str)
    assert [line for line in page.splitlines() if line.startswith("===")] == [
        '===! "Python"',
        '=== "Node"',
    ] * 2


@pytest.mark.parametrize(
    "page", [f"{PYTHON}\nOr:\n\n{NODE}", f"{PYTHON}\n{PYTHON}", f"{PYTHON}\n```text\n1\n```\n"]
)
def test_other_blocks_are_unchanged(page: str) -> None:
    assert convert(page, str) == page


def test_only_relative_links_outside_code_are_resolved() -> None:
    rest = " [b](https://example.com) [c](#c) `d[0](e)`\n\n```js\nf[0](g)\n```\n"
    assert convert(f"[`a`](a.md#top){rest}", str.upper) == f"[`a`](A.MD#top){rest}"


def test_lists_get_the_spacing_that_the_generator_needs() -> None:
    page = "Steps:\n1. One\n\n   More\n2. Two\n"
    assert convert(page, str) == "Steps:\n\n1. One\n\n    More\n\n2. Two\n"


def test_navigation_expands_patterns_and_drops_empty_sections(tmp_path: Path) -> None:
    entries = [{"Guides": ["g/*.md"]}, {"Last": "g/b.md"}, {"API": [{"Node": "node.html"}]}]
    expected = [{"Guides": ["g/a.md", "g/c.md"]}, {"Last": "g/b.md"}]
    assert navigation(entries, ["g/c.md", "g/b.md", "g/a.md"], tmp_path) == expected


def test_a_page_outside_the_navigation_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match=r"not in the navigation: b\.md"):
        navigation(["a.md"], ["a.md", "b.md"], tmp_path)


def test_linked_sources_become_pages_unless_git_ignores_them(tmp_path: Path) -> None:
    root, output = tmp_path / "root", tmp_path / "output"
    (root / "app").mkdir(parents=True)
    (root / ".gitignore").write_text("*.log\n")
    (root / "app/main.py").write_text("print(1)\n")
    (root / "app/run.log").touch()
    (root / "README.md").write_text("[app](app)")
    Site(root, output).add_pages()
    assert (output / "README.md").read_text() == "[app](source/app.md)"
    assert (output / "source/app.md").read_text().endswith("\n\n- [`main.py`](app/main.py.md)\n")
    assert "print(1)" in (output / "source/app/main.py.md").read_text()
