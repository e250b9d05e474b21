"""Draws docs/images/benchmark*.png from the tables in bench/README.md. Run it with `make bench-chart`."""

from pathlib import Path

import matplotlib.pyplot as plt

ROOT = Path(__file__).parents[1]
LINES = (ROOT / "bench/README.md").read_text().splitlines()


def read_table(heading: str) -> dict[str, dict[str, list[str]]]:
    """Returns the figures of the table whose first cell is `heading`, by group and implementation."""
    start = next(index for index, line in enumerate(LINES) if line.startswith(f"| {heading} |"))
    groups: dict[str, dict[str, list[str]]] = {}
    for line in LINES[start + 2 : LINES.index("", start)]:
        group, implementation, *figures = (cell.strip() for cell in line.split("|")[1:-1])
        groups.setdefault(group, {})[implementation] = figures
    return groups


def draw(heading: str, title: str, other: str, file: str) -> None:
    """Compares the first and the last implementation of each group, at the 0.5 ms round trip."""
    groups = {name: rows for name, rows in read_table(heading).items() if len(rows) > 1}
    size = (9, 1 + 0.48 * len(groups))
    figure, panels = plt.subplots(1, 2, figsize=size, sharey=True, layout="constrained")
    series = [("leasehold", "#2563eb", -0.2, 0), (other, "#9ca3af", 0.2, -1)]
    for column, (panel, tasks) in enumerate(zip(panels, ["1 task", "64 tasks"], strict=True)):
        for label, color, offset, row in series:
            values = [int(list(rows.values())[row][column]) for rows in groups.values()]
            positions = [index + offset for index in range(len(values))]
            bars = panel.barh(positions, values, 0.38, label=label, color=color)
            panel.bar_label(bars, fmt="{:,.0f}", padding=3, fontsize=8)
        panel.set(title=tasks, xticks=[], xmargin=0.15)
        panel.spines[["top", "right", "bottom"]].set_visible(False)
    labels = [f"{name} vs {list(rows)[-1]}" for name, rows in groups.items()]
    panels[0].set_yticks(range(len(groups)), labels)
    panels[0].invert_yaxis()
    panels[1].legend(loc="lower right", frameon=False)
    figure.suptitle(f"{title}, at a 0.5 ms round trip")
    figure.savefig(ROOT / "docs/images" / file, dpi=110)


CYCLES = "Acquire/release cycles per second"
draw("cycles per second", f"{CYCLES} on Redis", "other library", "benchmark.png")
draw("store", f"{CYCLES} in Rust", "raw protocol", "benchmark-stores.png")
