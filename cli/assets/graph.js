// The wait-for graph, in three columns: waiting processes, locks, and holding processes.

import { get } from "./api.js";
import { badge, empty, h, muted, svg } from "./dom.js";
import { clientName, count, duration, plural, visible } from "./format.js";
import { link } from "./route.js";

const [NODE_HEIGHT, ROW_HEIGHT, TOP] = [46, 58, 32];
const WIDE = { width: 1080, nodeWidth: 250, padding: 12, titleLength: 28, detailLength: 34 };
const NARROW = { width: 390, nodeWidth: 110, padding: 7, titleLength: 15, detailLength: 18 };

const size = () => (matchMedia("(width < 760px)").matches ? NARROW : WIDE);
const columnX = (index) => 1 + (index * (size().width - size().nodeWidth - 2)) / 2;

export async function graphView() {
  const { total, locks } = await get("graph");
  if (total === 0) return empty("No process is waiting for a lock.");
  // The server orders locks by wait time, which would move them at every refresh.
  locks.sort((a, b) => b.in_cycle - a.in_cycle || a.name.localeCompare(b.name));
  const { columns, edges } = build(locks);
  const height = place(columns);
  const headings = ["Waiter", "Lock", "Holder"].map((text, index) =>
    svg("text", { class: "heading", x: columnX(index) + size().padding, y: 14 }, text),
  );
  const arrow = (id) =>
    svg(
      "marker",
      { id, viewBox: "0 0 8 8", refX: 7, refY: 4, markerWidth: 6, markerHeight: 6, orient: "auto" },
      svg("path", { d: "M0 0 8 4 0 8z" }),
    );
  const cycle = locks.filter((lock) => lock.in_cycle).map((lock) => visible(lock.name));
  return [
    cycle.length > 0 &&
      h(
        "p",
        { class: "notice" },
        badge("red", "possible deadlock"),
        `The holders of ${cycle.join(", ")} are waiting for each other.`,
      ),
    h(
      "div",
      { class: "graph" },
      svg(
        "svg",
        { viewBox: `0 0 ${size().width} ${height}` },
        arrow("arrow"),
        arrow("cycle-arrow"),
        headings,
        edges.map(drawEdge),
        columns.flat().map(drawNode),
      ),
    ),
    h(
      "footer",
      {},
      muted(
        total > locks.length && `The ${locks.length} longest waits of `,
        plural(total, "contended lock"),
      ),
    ),
  ];
}

/** Creates one node per lock, and one per process on each side. */
function build(locks) {
  const [waiters, holders, edges] = [new Map(), new Map(), []];
  const process = (nodes, client) => {
    const title = clientName(client);
    if (!nodes.has(title)) nodes.set(title, { title, detail: visible(client.note) });
    return nodes.get(title);
  };
  const lockNodes = locks.map((lock) => {
    const held = lock.holders[0] ? duration(lock.holders[0].held_ms) : "free";
    const detail = `${count(lock.waiter_count)} waiting, ${size() === WIDE && lock.holders[0] ? "held for " : ""}${held}`;
    const node = { title: visible(lock.name), detail, lock };
    for (const { client } of lock.waiters)
      edges.push([process(waiters, client), node, lock.in_cycle]);
    for (const { client } of lock.holders)
      edges.push([node, process(holders, client), lock.in_cycle]);
    return node;
  });
  return { columns: [[...waiters.values()], lockNodes, [...holders.values()]], edges };
}

/** Spreads each column's nodes over the height of the longest column, and returns that height. */
function place(columns) {
  const height = Math.max(...columns.map((nodes) => nodes.length)) * ROW_HEIGHT;
  columns.forEach((nodes, column) =>
    nodes.forEach((node, row) => {
      node.x = columnX(column);
      node.y = TOP + ((row + 0.5) * height) / nodes.length - ROW_HEIGHT / 2;
    }),
  );
  return TOP + height;
}

function drawEdge([from, to, inCycle]) {
  const [x1, y1, x2, y2] = [
    from.x + size().nodeWidth,
    from.y + NODE_HEIGHT / 2,
    to.x,
    to.y + NODE_HEIGHT / 2,
  ];
  const middle = (x1 + x2) / 2;
  return svg("path", {
    class: `edge ${to.lock ? "waits" : "holds"} ${inCycle ? "cycle" : ""}`,
    d: `M${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2 - 10} ${y2}h9`,
    "marker-end": inCycle ? "url(#cycle-arrow)" : "url(#arrow)",
  });
}

function drawNode({ x, y, title, detail, lock }) {
  const { nodeWidth, padding, titleLength, detailLength } = size();
  return svg(
    lock ? "a" : "g",
    {
      class: `node ${lock?.in_cycle ? "cycle" : ""}`,
      href: lock && link({ lock: lock.name }),
      transform: `translate(${x} ${y})`,
    },
    svg("title", {}, `${title}\n${detail}`),
    svg("rect", { width: nodeWidth, height: NODE_HEIGHT, rx: 8 }),
    svg("text", { class: "title", x: padding, y: detail ? 19 : 27 }, shorten(title, titleLength)),
    svg("text", { class: "detail", x: padding, y: 36 }, shorten(detail, detailLength)),
  );
}

/** Removes the middle of a long text, because names often differ only at the end. */
function shorten(text, length) {
  const [chars, half] = [[...text], Math.floor((length - 1) / 2)];
  return chars.length > length
    ? [...chars.slice(0, half), "…", ...chars.slice(-half)].join("")
    : text;
}
