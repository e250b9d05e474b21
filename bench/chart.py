"""Draws docs/images/benchmark*.png from the tables in bench/README.md. Run it with `make bench-chart`."""

from pathlib import Path

import matplotlib.pyplot as plt

ROOT = Path(__file__).parents[1]
LINES = (ROOT / "bench/README.md").read_text().splitlines()

# A label, and the figures of leasehold and of what it is compared with.
Pair = tuple[str, list[str], list[str]]


def read_table(heading: str) -> list[list[str]]:
    """Returns the rows of the table whose first cell is `heading`."""
    start = next(index for index, line in enumerate(LINES) if line.startswith(f"| {heading} |"))
    lines = LINES[start + 2 : LINES.index("", start)]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]


def pair_up(rows: list[list[str]]) -> list[Pair]:
    """Pairs each other implementation with leasehold in the same group."""
    ours = {group: figures for group, name, *figures in rows if name == "leasehold"}
    others = [row for row in rows if row[1] != "leasehold"]
    return [
        (f"{group} vs {name.replace('`', '')}", ours[group], figures)
        for group, name, *figures in others
    ]


def draw_panels(panels, pairs: list[Pair], columns: dict[int, str], other: str) -> None:
    """Draws one panel of bars for each of `columns`, which maps a figure's index to its title."""
    series = [("leasehold", "#2563eb", -0.2, 1), (other, "#9ca3af", 0.2, 2)]
    for panel, (column, title) in zip(panels, columns.items(), strict=True):
        for label, color, offset, side in series:
            values = [int(pair[side][column]) for pair in pairs]
            positions = [index + offset for index in range(len(values))]
            bars = panel.barh(positions, values, 0.38, label=label, color=color)
            panel.bar_label(bars, fmt="{:,.0f}", padding=3, fontsize=8)
        panel.set(xticks=[], xmargin=0.15)
        panel.set_title(title, fontsize=10)
        panel.spines[["top", "right", "bottom"]].set_visible(False)
    panels[0].set_yticks(range(len(pairs)), [label for label, _, _ in pairs])
    panels[0].invert_yaxis()


def draw(file: str, other: str, *sections: tuple[list[Pair], dict[int, str]]) -> None:
    """Draws one row of two panels for each section."""
    heights = [len(pairs) for pairs, _ in sections]
    size = (10, 0.4 + 0.5 * len(sections) + 0.42 * sum(heights))
    figure = plt.figure(figsize=size, layout="constrained")
    rows = figure.subplots(len(sections), 2, sharey="row", squeeze=False, height_ratios=heights)
    for panels, (pairs, columns) in zip(rows, sections, strict=True):
        draw_panels(panels, pairs, columns, other)
    legend = rows[0][0].get_legend_handles_labels()
    figure.legend(*legend, loc="outside lower center", ncols=2, frameon=False)
    figure.savefig(ROOT / "docs/images" / file, dpi=110)


UNCONTENDED = {
    0: "Free locks, 1 task: cycles per second\n(0.5 ms round trip)",
    1: "Free locks, 64 tasks: cycles per second\n(0.5 ms round trip)",
}
CONTENDED = {
    0: "One lock, 8 processes: grants per second\n(held for 2 ms, 0.5 ms round trip)",
    1: "One lock, 8 processes: p99 wait in ms\n(lower is better)",
}
languages = [row for row in read_table("cycles per second") if row[1] != "two raw scripts"]
draw(
    "benchmark.png",
    "other library",
    (pair_up(read_table("8 processes")), CONTENDED),
    (pair_up(languages), UNCONTENDED),
)
draw("benchmark-stores.png", "raw protocol", (pair_up(read_table("store")), UNCONTENDED))
