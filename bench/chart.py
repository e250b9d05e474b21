"""Draws docs/images/benchmark.png from the table in bench/README.md. Run it with `make bench-chart`."""

from pathlib import Path

import matplotlib.pyplot as plt

ROOT = Path(__file__).parents[1]
PEERS = {
    "Rust": "rslock",
    "Python threads": "redis-py",
    "Python asyncio": "redis-py",
    "Node": "redis-semaphore",
    "JVM threads": "Redisson",
}

lines = (ROOT / "bench/README.md").read_text().splitlines()
rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if line.startswith("| ")]
rates = {(language, library): figures for language, library, *figures in rows}

figure, panels = plt.subplots(1, 2, figsize=(9, 3.4), sharey=True, layout="constrained")
for column, (panel, title) in enumerate(zip(panels, ["1 task", "64 tasks"], strict=True)):
    series = [
        ("leasehold", "#2563eb", -0.2, dict.fromkeys(PEERS, "leasehold")),
        ("other library", "#9ca3af", 0.2, PEERS),
    ]
    for label, color, offset, libraries in series:
        values = [int(rates[key][column]) for key in libraries.items()]
        positions = [index + offset for index in range(len(values))]
        bars = panel.barh(positions, values, 0.38, label=label, color=color)
        panel.bar_label(bars, fmt="{:,.0f}", padding=3, fontsize=8)
    panel.set(title=title, xticks=[], xmargin=0.15)
    panel.spines[["top", "right", "bottom"]].set_visible(False)
panels[0].set_yticks(range(len(PEERS)), [f"{name} vs {peer}" for name, peer in PEERS.items()])
panels[0].invert_yaxis()
panels[1].legend(loc="lower right", frameon=False)
figure.suptitle("Acquire/release cycles per second on Redis, at a 0.5 ms round trip")
figure.savefig(ROOT / "docs/images/benchmark.png", dpi=110)
