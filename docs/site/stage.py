"""Usage: stage.py DIRECTORY

Writes the generator's input: DIRECTORY/pages and DIRECTORY/mkdocs.yml.

Every Markdown file keeps its path in the repository, so links between pages stay as they are. Each
source file or directory that a page links to becomes a page under source/. The navigation includes
the API references that are in DIRECTORY/api.
"""

import ast
import json
import os
import posixpath
import re
import shutil
import sys
import tomllib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import Any

from convert import convert
from pathspec import GitIgnoreSpec

ROOT = Path(__file__).resolve().parents[2]
CONFIG = "docs/site/zensical.toml"
PYTHON_PACKAGE = "python/python/leasehold"
NOT_SEARCHED = "search: {exclude: true}"
IMAGES = (".png", ".svg", ".jpg", ".gif")
#: The languages whose name differs from their files' extension.
LANGUAGES = {"mjs": "js", "mts": "ts", "yml": "yaml"}


class Site:
    """Writes the pages of the repository at `root`, and what they link to, into `output`."""

    def __init__(self, root: Path, output: Path) -> None:
        self.root = root
        self.output = output
        self.files = sorted(_repository_files(root))

    def add_pages(self) -> list[str]:
        """Writes every Markdown file, and returns their paths."""
        pages = [path for path in self.files if path.endswith(".md") and path[0] != "."]
        for page in pages:
            text = (self.root / page).read_text()
            self._write(page, convert(text, partial(self._resolve, page)))
        return pages

    def add_python_reference(self) -> list[str]:
        """Writes mkdocstrings' input for each public module, and returns the paths."""
        package = self.root / PYTHON_PACKAGE
        exports = {
            node.module: [alias.name for alias in node.names]
            for node in ast.parse((package / "__init__.py").read_text()).body
            if isinstance(node, ast.ImportFrom)
        }
        overview = "# Overview\n\n::: leasehold\n    options: {members: false}\n\n"
        pages = {}
        for name in sorted(path.stem for path in package.glob("[a-z]*.py")):
            # Exported items appear under the path that users import them from, functions first.
            items = sorted(exports.get(f"leasehold.{name}", []), key=lambda it: it[0].isupper())
            title = name.replace("_", " ").capitalize() if items else f"leasehold.{name}"
            page = f"api/python/{name}.md" if items else f"api/python-modules/{name}.md"
            pages[page] = f"# {title}\n" + "".join(
                f"\n::: leasehold.{it}\n    options: {{show_root_heading: {bool(items)}}}\n"
                for it in items or [name]
            )
            links = ", ".join(f"[`{it}`][leasehold.{it}]" for it in items)
            overview += f"- [{title}](../../{page}){links and ': '}{links}\n"
        # Only the overview is searchable, because the members would outrank the guides.
        for page, text in pages.items():
            self._write(page, f"---\n{NOT_SEARCHED}\n---\n{text}")
        self._write("api/python/index.md", overview)
        return ["api/python/index.md", *pages]

    def copy(self, path: str) -> None:
        """Copies a file unchanged."""
        (self.output / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(self.root / path, self.output / path)

    def _resolve(self, page: str, link: str) -> str:
        directory = posixpath.dirname(page) or "."
        path = posixpath.normpath(posixpath.join(directory, link))
        if not any(file == path or file.startswith(f"{path}/") for file in self.files):
            return link  # The link checker reports it.
        return posixpath.relpath(self._add_target(path), directory)

    def _add_target(self, path: str) -> str:
        """Returns the path on the site that shows a file or directory, and writes it if needed."""
        if path.endswith(".md") and path[0] != ".":
            return path
        if f"{path}/README.md" in self.files:
            return f"{path}/README.md"
        if path.endswith(IMAGES):
            self.copy(path)
            return path
        # The generator ignores names that start with a dot.
        page = f"source/{path}.md".replace("/.", "/_")
        if not (self.output / page).exists():
            body = self._code(path) if path in self.files else self._listing(path, page)
            self._write(page, f"---\n{NOT_SEARCHED}\nhide: [toc]\n---\n# `{path}`\n\n{body}")
        return page

    def _code(self, path: str) -> str:
        extension = Path(path).suffix.lstrip(".") or "text"
        text = (self.root / path).read_text(errors="replace").rstrip("\n")
        return f"``````{LANGUAGES.get(extension, extension)}\n{text}\n``````\n"

    def _listing(self, directory: str, page: str) -> str:
        lines = []
        for path in self.files:
            if path.startswith(f"{directory}/") and "-lock." not in path:
                link = posixpath.relpath(self._add_target(path), posixpath.dirname(page))
                lines.append(f"- [`{path.removeprefix(f'{directory}/')}`]({link})\n")
        return "".join(lines)

    def _write(self, path: str, text: str) -> None:
        (self.output / path).parent.mkdir(parents=True, exist_ok=True)
        (self.output / path).write_text(text)


def _repository_files(root: Path) -> Iterator[str]:
    """Yields the files that git does not ignore. It also works in an archive without history."""
    ignored = GitIgnoreSpec.from_lines([".git", *(root / ".gitignore").read_text().splitlines()])
    for directory, children, names in os.walk(root):
        base = Path(directory).relative_to(root)
        children[:] = [name for name in children if not ignored.match_file(f"{base / name}/")]
        yield from (str(base / name) for name in names if not ignored.match_file(base / name))


def navigation(entries: list[Any], pages: list[str], directory: Path) -> list[Any]:
    """Expands the patterns in `entries`, and exits if that leaves out one of `pages`.

    An entry may also name a path in `directory`, which has the API references.
    """
    named = set(re.findall(r'"([^"]+\.md)"', json.dumps(entries)))
    unlisted = [page for page in pages if page not in named]

    def expand(entry: Any) -> list[Any]:
        if isinstance(entry, list):
            return [item for child in entry for item in expand(child)]
        if isinstance(entry, dict):
            [(title, content)] = entry.items()
            items = expand(content)
            return [{title: items if isinstance(content, list) else content}] if items else []
        if entry in pages or (directory / entry).exists():
            return [entry]
        matches = [page for page in unlisted if fnmatchcase(page, entry)]
        unlisted[:] = [page for page in unlisted if page not in matches]
        return sorted(matches, key=lambda page: (not page.endswith("/README.md"), page[:-3]))

    expanded = expand(entries)
    if unlisted:
        sys.exit(f"not in the navigation: {', '.join(unlisted)}; add to `nav` in {CONFIG}")
    return expanded


def main(directory: Path) -> None:
    config = tomllib.loads((ROOT / CONFIG).read_text())["project"]
    site = Site(ROOT, directory / "pages")
    pages = site.add_pages() + site.add_python_reference()
    for path in [*config["extra_css"], config["theme"]["favicon"]]:
        site.copy(path)
    config |= {"docs_dir": "pages", "nav": navigation(config["nav"], pages, directory)}
    python = config["plugins"]["mkdocstrings"]["handlers"]["python"]
    python["paths"] = [str((ROOT / PYTHON_PACKAGE).parent)]
    # JSON is valid YAML, and the standard library can write it.
    (directory / "mkdocs.yml").write_text(json.dumps(config, indent=2))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
