"""Finds the code samples in the pages under docs/.

A sample is a fenced block in one of LANGUAGES. By default it is a complete program. It runs in an
empty directory, with LEASEHOLD_URL set to an empty Redis, and must exit with 0. A comment on the
line before a block changes that:

``<!-- from: PATH -->``
    The block is a contiguous excerpt of a tested file. PATH is relative to the repository.
``<!-- not run: REASON -->``
    The block is not tested.
``<!-- output -->``
    The ``text`` block is the standard output of each sample in the group of tabs before it.
    ``…`` matches anything.
``<!-- file: NAME -->``
    The block is a file in the directory of the page's later samples. In it, ``redis://localhost``
    stands for the empty Redis.
"""

from __future__ import annotations

import re
import textwrap
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
LANGUAGES = ("python", "js", "kotlin", "java", "go", "swift", "rust")

_BLOCK = re.compile(
    r"^(?: *<!-- *(?P<comment>[^\n]*?) *-->\n)?"
    r" *(?P<fence>`{3,})(?P<language>\w*)[^\n]*\n(?P<code>.*?)^ *(?P=fence)$",
    re.MULTILINE | re.DOTALL,
)


@dataclass
class Sample:
    page: str
    #: The line of the page on which the code starts.
    line: int
    language: str
    code: str
    excerpt_of: str | None = None
    exempt: bool = False
    output: str | None = None
    files: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.page}:{self.line}:{self.language}"

    @property
    def identifier(self) -> str:
        """A name that is unique, and is valid for a file, package or module in each language."""
        return re.sub(r"\W", "_", f"{self.page}_{self.line}")

    @property
    def is_program(self) -> bool:
        return self.excerpt_of is None and not self.exempt


def parse(page: str, text: str) -> list[Sample]:
    """Returns the samples in a page. Raises ValueError for an output that follows no sample."""
    samples: list[Sample] = []
    tabs: list[Sample] = []
    files: dict[str, str] = {}
    previous_end = 0
    for block in _BLOCK.finditer(text):
        if text[previous_end : block.start()].strip():
            tabs = []
        previous_end = block.end()
        line = text.count("\n", 0, block.start("code")) + 1
        code = textwrap.dedent(block["code"])
        directive, _, argument = (block["comment"] or "").partition(": ")
        if directive == "output":
            if not tabs:
                raise ValueError(f"{page}:{line}: an output must directly follow its sample")
            for sample in tabs:
                sample.output = code
            tabs = []
        elif directive == "file":
            files = {**files, argument: code}
        elif block["language"] in LANGUAGES:
            excerpt_of = argument if directive == "from" else None
            exempt = directive == "not run" and bool(argument)
            tabs.append(
                Sample(page, line, block["language"], code, excerpt_of, exempt, None, files)
            )
            samples.append(tabs[-1])
    return samples


def read(page: str) -> list[Sample]:
    return parse(page, (DOCS / page).read_text())


def find_all() -> list[Sample]:
    pages = sorted(path.relative_to(DOCS) for path in DOCS.rglob("*.md"))
    # docs/site has the site's generator and its dependencies, but no pages.
    return [sample for page in pages if page.parts[0] != "site" for sample in read(str(page))]


def matches(expected: str, actual: str) -> bool:
    pattern = ".*".join(map(re.escape, expected.strip().split("…")))
    return re.fullmatch(pattern, actual.strip(), re.DOTALL) is not None


def is_excerpt(code: str, source: str) -> bool:
    """Returns whether the lines of ``code`` are contiguous in ``source``, ignoring indentation."""

    def unindent(text: str) -> str:
        return "\n" + "".join(f"{line.strip()}\n" for line in text.splitlines())

    return unindent(code) in unindent(source)
