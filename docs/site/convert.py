"""Converts a page from the Markdown of repository viewers to the generator's dialect."""

import re
import textwrap
from collections.abc import Callable

#: Tabs with the same label switch together, on all pages.
TAB_LABELS = {
    "python": "Python",
    "js": "Node",
    "kotlin": "Kotlin",
    "java": "Java",
    "go": "Go",
    "swift": "Swift",
    "rust": "Rust",
    "sh": "Shell",
}
_ALIASES = {"kt": "kotlin", "rust,ignore": "rust"}

_FENCE = re.compile(r"^(`{3,})(\S*).*\n((?s:.*?))^\1$", re.MULTILINE)
_COMMENT = re.compile(r"<!--.*?-->", re.DOTALL)
# The first alternative skips code, which can look like a link.
_LINK = re.compile(r"(`+).+?\1|\]\((?![a-z]+:)([^)#\s]+)(#[^)\s]*)?\)")
_LIST_ITEM = re.compile(r"^([-*] |\d+\. ).*(?:\n+  .*)*", re.MULTILINE)
_LIST_AFTER_TEXT = re.compile(r"^(?![-*] |\d+\. |\s)(.+\n)(?=[-*] |1\. )", re.MULTILINE)


def convert(page: str, resolve: Callable[[str], str]) -> str:
    """Returns the converted page. `resolve` maps the path of each relative link to a new path."""
    output = []
    blocks: dict[str, str] = {}  # The current run of adjacent code blocks, by language.
    end = 0
    for fence in _FENCE.finditer(page):
        prose, end = page[end : fence.start()], fence.end()
        language = _ALIASES.get(fence[2], fence[2])
        is_adjacent = not _COMMENT.sub("", prose).strip()
        if not is_adjacent or language in blocks or not {language, *blocks} <= TAB_LABELS.keys():
            output += [_tabs(blocks), _prose(prose, resolve)]
            blocks = {}
        blocks[language] = f"{fence[1]}{language}\n{fence[3]}{fence[1]}"
    return "".join([*output, _tabs(blocks), _prose(page[end:], resolve)])


def _tabs(blocks: dict[str, str]) -> str:
    if len(blocks) < 2:
        return "".join(blocks.values())
    # `===!` starts a new set of tabs, even directly after another set.
    return "".join(
        f'\n==={"" if index else "!"} "{TAB_LABELS[language]}"\n\n'
        f"{textwrap.indent(block, '    ')}\n"
        for index, (language, block) in enumerate(blocks.items())
    )


def _prose(text: str, resolve: Callable[[str], str]) -> str:
    text = _LINK.sub(lambda m: f"]({resolve(m[2])}{m[3] or ''})" if m[2] else m[0], text)
    text = re.sub(r"(?m)^\|.*", _table_row, text)
    return _LIST_ITEM.sub(_list_item, _LIST_AFTER_TEXT.sub("\\1\n", text))


def _list_item(item: re.Match[str]) -> str:
    """Indents an item's content by four spaces, and ends it with a blank line if it has blocks."""
    text = item[0].replace("\n" + " " * len(item[1]), "\n    ")
    return text + "\n" if "\n\n" in text else text


def _table_row(row: re.Match[str]) -> str:
    """Removes the backslash before a `|` in code, because the generator would show it."""
    return re.sub(r"`.+?`", lambda code: code[0].replace("\\|", "|"), row[0])
