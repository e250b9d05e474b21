// The current totals, each with a chart of its recent history.

import { h, svg } from "./dom.js";
import { count, duration } from "./format.js";

const [WIDTH, HEIGHT] = [300, 56];
const MAX_POINTS = 75;

const SERIES = [
  ["held_locks", "Held locks", count, "blue"],
  ["waiters", "Waiters", count, "amber"],
  ["longest_wait_ms", "Longest wait", duration, "violet"],
  ["longest_hold_ms", "Longest hold", duration, "green"],
];

export function charts(history) {
  const [start, end] = [history[0].at_ms, history.at(-1).at_ms];
  const x = (sample) => ((sample.at_ms - start) / (end - start || 1)) * WIDTH;
  const minutes = Math.round((end - start) / 60_000);
  const period = `last ${duration(minutes > 0 ? minutes * 60_000 : end - start)}`;
  return SERIES.map(([key, label, format, tone]) => {
    const current = history.at(-1)[key];
    const peak = Math.max(...history.map((sample) => sample[key] ?? 0));
    const y = (sample) => HEIGHT - 1 - (sample[key] / (peak || 1)) * (HEIGHT - 6);
    const shapes = runs(thin(history, key), key).map((run) => {
      const line = run.map((sample) => `${x(sample).toFixed(1)},${y(sample).toFixed(1)}`).join(" ");
      const area = `${x(run[0])},${HEIGHT} ${line} ${x(run.at(-1))},${HEIGHT}`;
      return [svg("polygon", { points: area }), svg("polyline", { points: line })];
    });
    return h(
      "figure",
      { class: `card chart ${tone}` },
      h("figcaption", {}, label, h("small", {}, period)),
      h("strong", {}, current === null ? "–" : format(current)),
      h("small", {}, `peak ${format(peak)}`),
      svg(
        "svg",
        { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
        shapes,
      ),
    );
  });
}

/** Merges neighbouring samples into their maximum. A failed scan among them stays visible. */
function thin(history, key) {
  const size = Math.ceil(history.length / MAX_POINTS);
  const groups = [];
  for (let end = history.length; end > 0; end -= size)
    groups.unshift(history.slice(Math.max(0, end - size), end));
  return groups.map((group, index) => {
    const values = group.map((sample) => sample[key]);
    const { at_ms } = index === 0 ? group[0] : group.at(-1);
    return { at_ms, [key]: values.includes(null) ? null : Math.max(...values) };
  });
}

/** Splits the history at failed scans, so that an outage is a gap instead of a zero. */
function runs(history, key) {
  const all = [[]];
  for (const sample of history) {
    if (sample[key] === null) all.push([]);
    else all.at(-1).push(sample);
  }
  return all.filter((run) => run.length > 0);
}
