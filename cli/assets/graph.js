// The wait-for graph, in three columns: waiting processes, locks, and holding processes.

import { get } from "./api.js";
import { badge, empty, h, muted, svg } from "./dom.js";
import { clientName, count, duration, plural, visible } from "./format.js";
import { link } from "./route.js";

const [WIDTH, NODE_WIDTH, NODE_HEIGHT, ROW_HEIGHT, TOP] = [1080, 250, 46, 58, 32];
const COLUMNS = [1, (WIDTH - NODE_WIDTH) / 2, WIDTH - NODE_WIDTH - 1];
const MAX_LABEL_LENGTH = 28;

export async function graphView() {
  const { total, locks } = await get("graph");
  if (total === 0) return empty("No process is waiting for a lock.");
  // The server orders locks by wait time, which would move them at every refresh.
  locks.sort((a, b) => b.in_cycle - a.in_cycle || a.name.localeCompare(b.name));
  const { columns, edges } = build(locks);
  const height = place(columns);
  const headings = ["Waiter", "Lock", "Holder"].map((text, index) =>
    svg("text", { class: "heading", x: COLUMNS[index] + 12, y: 14 }, text),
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
        { viewBox: `0 0 ${WIDTH} ${height}` },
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
    const held = lock.holders[0] ? `held for ${duration(lock.holders[0].held_ms)}` : "free";
    const detail = `${count(lock.waiter_count)} waiting, ${held}`;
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
      node.x = COLUMNS[column];
      node.y = TOP + ((row + 0.5) * height) / nodes.length - ROW_HEIGHT / 2;
    }),
  );
  return TOP + height;
}

function drawEdge([from, to, inCycle]) {
  const [x1, y1, x2, y2] = [
    from.x + NODE_WIDTH,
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
  const shorten = (text, max) =>
    [...text].length > max ? `${[...text].slice(0, max - 1).join("")}…` : text;
  return svg(
    lock ? "a" : "g",
    {
      class: `node ${lock?.in_cycle ? "cycle" : ""}`,
      href: lock && link({ lock: lock.name }),
      transform: `translate(${x} ${y})`,
    },
    svg("title", {}, `${title}\n${detail}`),
    svg("rect", { width: NODE_WIDTH, height: NODE_HEIGHT, rx: 8 }),
    svg("text", { class: "title", x: 12, y: detail ? 19 : 27 }, shorten(title, MAX_LABEL_LENGTH)),
    svg("text", { class: "detail", x: 12, y: 36 }, shorten(detail, MAX_LABEL_LENGTH + 6)),
  );
}
