// The table of locks, and the holders and queue of one lock. The server searches, sorts and pages,
// so the page's size does not depend on the number of locks.

import { get } from "./api.js";
import { badge, empty, h, muted, table } from "./dom.js";
import { clientName, count, duration, plural, visible } from "./format.js";
import { link } from "./route.js";

const PAGE_SIZE = 50;

export const lockLink = (name) =>
  h("a", { class: "name", href: link({ lock: name }) }, visible(name));

const client = (info, ...suffix) => [
  h("div", {}, h("code", {}, clientName(info)), suffix),
  h("div", { class: "note" }, visible(info.note)),
];

const mode = (it) => it && it.mode !== "exclusive" && badge("plain", it.mode);

const ttl = ({ remaining_ttl_ms: ms }) => (ms === 0 ? badge("red", "expired") : duration(ms));

export async function locksView({ search = "", sort = "waiters", reverse = "", page }) {
  const index = Math.max(0, Number.parseInt(page) || 0);
  const offset = index * PAGE_SIZE;
  const { stores, total, locks } = await get("locks", {
    search,
    sort,
    reverse: !!reverse,
    offset,
    limit: PAGE_SIZE,
  });
  if (total === 0) {
    const scope = stores.some(({ state }) => state !== "ok") ? " in the stores that respond" : "";
    return empty(`No locks${scope} ${search ? "match the search" : "have holders or waiters"}.`);
  }

  const heading = (text, key) => {
    const isDescending = ["held", "waiters"].includes(key) !== !!reverse;
    const href = link({ sort: key, reverse: sort === key && !reverse && "1", page: "" });
    return h(
      "a",
      { href, "aria-current": sort === key && "true" },
      text,
      sort === key && (isDescending ? " ↓" : " ↑"),
    );
  };
  const columns = [
    ["lock", heading("Lock", "name")],
    ["holder", "Holder"],
    ["token", "Fencing token"],
    ["number held", heading("Held for", "held")],
    ["number ttl", heading("TTL", "ttl")],
    ["number waiters", heading("Waiters", "waiters")],
  ];
  const pageLink = (text, target) =>
    h(
      "a",
      {
        class: "button",
        href: target >= 0 && target * PAGE_SIZE < total && link({ page: target }),
      },
      text,
    );
  const range = locks.length > 0 && `${count(offset + 1)}–${count(offset + locks.length)} of `;
  const lastIndex = Math.ceil(total / PAGE_SIZE) - 1;
  return [
    table("locks", columns, locks.map(cells)),
    h(
      "footer",
      {},
      muted(range, plural(total, "lock")),
      (lastIndex > 0 || index > 0) && [
        pageLink("Previous", Math.min(index - 1, lastIndex)),
        pageLink("Next", index + 1),
      ],
    ),
  ];
}

function cells({ name, holders: [holder], holder_count, waiter_count }) {
  return [
    [lockLink(name), mode(holder)],
    holder
      ? client(holder.client, holder_count > 1 && muted(` +${count(holder_count - 1)}`))
      : muted("none"),
    holder && h("code", {}, holder.fencing_token || "none"),
    holder && duration(holder.held_ms),
    holder && ttl(holder),
    waiter_count > 0 ? badge("amber", count(waiter_count)) : muted("0"),
  ];
}

export async function lockDetails(name, overview) {
  const close = h("button", { "data-close": "" }, "Close");
  const header = h("header", {}, h("h2", { class: "name" }, visible(name)), close);
  const lock = await get("lock", { name }).catch((error) => ({ error }));
  if (lock.error) return [header, empty(visible(lock.error.message))];
  const section = (title, items, total, none) => [
    h("h3", {}, title, " ", muted(count(total))),
    total === 0 ? h("p", { class: "muted" }, none) : h("ol", { class: title.toLowerCase() }, items),
    total > items.length && h("p", { class: "muted" }, `and ${count(total - items.length)} more`),
  ];
  const waiter = (it) =>
    h("li", {}, h("div", {}, client(it.client, mode(it))), duration(it.waiting_ms));
  return [
    header,
    section(
      "Holders",
      lock.holders.map((it) => holderCard(name, it, overview)),
      lock.holder_count,
      "The lock is free.",
    ),
    section("Queue", lock.waiters.map(waiter), lock.waiter_count, "There are no waiters."),
    !overview.can_request_release &&
      h(
        "p",
        { class: "hint" },
        "This server is read-only. LEASEHOLD_WRITE_TOKEN enables releases.",
      ),
  ];
}

function holderCard(name, holder, { can_request_release, can_force_release }) {
  const fact = (term, value) => h("div", {}, h("dt", {}, term), h("dd", {}, value));
  const { fencing_token, mode: lockMode } = holder;
  const lease = JSON.stringify({ name, fencing_token, mode: lockMode, client: holder.client });
  const button = (action, text, style) =>
    h("button", { class: style, "data-action": action, "data-lease": lease }, text);
  // Without a token, an action could not be limited to this lease.
  const isAddressable = fencing_token !== null || lockMode === "shared";
  return h(
    "li",
    {},
    client(holder.client, mode(holder)),
    h(
      "dl",
      {},
      fact("Held for", duration(holder.held_ms)),
      fact("TTL", ttl(holder)),
      fact("Fencing token", h("code", {}, fencing_token || "none")),
    ),
    can_request_release &&
      isAddressable &&
      h(
        "div",
        { class: "buttons" },
        button("request-release", "Request release"),
        can_force_release && button("force-release", "Force release", "caution"),
      ),
  );
}
