// Refreshes the page periodically, and whenever its route changes.

import { confirmAction } from "./actions.js";
import { get, isSignedIn, signIn } from "./api.js";
import { charts } from "./charts.js";
import { $, badge, empty, h, render } from "./dom.js";
import { timeOfDay, visible } from "./format.js";
import { graphView } from "./graph.js";
import { lockDetails, locksView } from "./locks.js";
import { alertsView, auditView, policiesView } from "./operations.js";
import { link, route } from "./route.js";

/** Each view's title, its loader, and the milliseconds between its refreshes. */
const VIEWS = new Map([
  ["", ["Locks", locksView, 1000]],
  ["graph", ["Wait-for graph", graphView, 1000]],
  ["audit", ["Audit log", auditView, 2000]],
  ["alerts", ["Alerts", alertsView, 15_000]],
  ["policies", ["Policies", policiesView, 2000]],
]);

const [details, search, signInDialog] = [$("#details"), $("#search"), $("#sign-in")];
/** Numbers the refreshes, so that a slow response cannot overwrite a later one. */
let latest = 0;
let timer;

async function refresh() {
  clearTimeout(timer);
  if (document.hidden) return;
  const [id, current] = [++latest, route()];
  const view = VIEWS.has(current.view) ? current.view : "";
  const [, load, interval] = VIEWS.get(view);
  showNavigation(view, current);
  const [overview, content] = await Promise.all([
    get("overview").catch((failure) => ({ failure })),
    load(current).catch((error) => error),
  ]);
  const lock = current.lock && !overview.failure && (await lockDetails(current.lock, overview));
  if (id !== latest) return;
  if (overview.failure?.code === "UNAUTHENTICATED") return askForToken();
  signInDialog.close();
  showOverview(overview);
  render($("#view"), content instanceof Error ? explain(content, overview) : content);
  if (lock) render(details, lock);
  if (lock && !details.open) details.showModal();
  if (!lock) details.close();
  timer = setTimeout(refresh, interval);
}

/** An outage is already described at the top of the page. */
function explain({ code, message }, overview) {
  const isOutage = overview.failure || code === "STORE_UNAVAILABLE";
  return empty(isOutage ? "Waiting for the connection to be restored." : sentence(message));
}

const sentence = (message) =>
  `${visible(message).replace(/^(?!leasehold)./, (c) => c.toUpperCase())}.`;

function showNavigation(view, current) {
  const tab = ([key, [title]]) =>
    h("a", { href: link({ view: key }), "aria-current": key === view && "page" }, title);
  render($("#tabs"), [...VIEWS].map(tab));
  search.hidden = view !== "";
  if (document.activeElement !== search) search.value = current.search ?? "";
}

function showOverview({ failure, error, stores = {}, history }) {
  const problem = failure
    ? ["No connection", failure.message]
    : error && ["The store is unreachable", error];
  const urls = Object.values(stores).map(visible).join(", ");
  const state = problem
    ? badge("red", failure ? "offline" : "unreachable")
    : badge("green", "live");
  const scanned = history && `last scan at ${timeOfDay(history.at(-1).at_ms)}`;
  render($("#connection"), h("code", { title: urls }, urls), h("span", { title: scanned }, state));
  render(
    $("#problem"),
    problem && [h("strong", {}, problem[0]), h("div", {}, sentence(problem[1]))],
  );
  $("#charts").classList.toggle("stale", !history);
  if (history) render($("#charts"), charts(history));
}

function askForToken() {
  signInDialog.querySelector(".result").textContent = isSignedIn() ? "The token was rejected." : "";
  if (!signInDialog.open) signInDialog.showModal();
}

signInDialog.addEventListener("cancel", (event) => event.preventDefault());
signInDialog.addEventListener("submit", (event) => {
  event.preventDefault();
  signIn(event.target.elements.token.value.trim());
  refresh();
});

search.addEventListener("input", () => {
  history.replaceState(null, "", link({ search: search.value, page: "" }));
  refresh();
});

function closeDetails() {
  location.hash = link({ lock: "" });
}

details.addEventListener("cancel", closeDetails);
document.addEventListener("click", ({ target, clientX }) => {
  const button = target.closest("button");
  const isBackdrop = target === details && clientX < details.getBoundingClientRect().left;
  if (button?.dataset.action)
    confirmAction(button.dataset.action, JSON.parse(button.dataset.lease));
  else if (isBackdrop || button?.matches("#details [data-close]")) closeDetails();
  else if (button?.matches("[data-close]")) button.closest("dialog").close();
});

addEventListener("hashchange", refresh);
document.addEventListener("visibilitychange", refresh);
refresh();
