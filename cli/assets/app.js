// Refreshes the page periodically, and whenever its route changes.

import { confirmAction } from "./actions.js";
import { get, isSignedIn, signIn } from "./api.js";
import { charts } from "./charts.js";
import { $, badge, empty, h, render } from "./dom.js";
import { count, sentence } from "./format.js";
import { graphView } from "./graph.js";
import { lockDetails, locksView } from "./locks.js";
import { alertsView, auditView, policiesView } from "./operations.js";
import { jobsView, sagasView } from "./recipes.js";
import { link, route } from "./route.js";
import { showStatus } from "./status.js";

const OVERVIEW_INTERVAL_MS = 1000;

/** Each view's title, its loader, and the milliseconds between its refreshes. */
const VIEWS = new Map([
  ["", ["Locks", locksView, 1000]],
  ["graph", ["Wait-for graph", graphView, 1000]],
  ["jobs", ["Jobs", jobsView, 1000]],
  ["sagas", ["Sagas", sagasView, 1000]],
  ["audit", ["Audit log", auditView, 2000]],
  ["alerts", ["Alerts", alertsView, 15_000]],
  ["policies", ["Policies", policiesView, 2000]],
]);

const [details, search, signInDialog] = [$("#details"), $("#search"), $("#sign-in")];
/** The last overview, with the time of its request, and the `failure` of a later request. */
let overview = {};
/** The route for which the view's content was loaded. */
let shownRoute;

/**
 * Returns a function that runs `step` now, and again after the milliseconds that it returns. `step`
 * receives a function that tells whether a later run has begun, whose result it must not overwrite.
 */
function repeating(step) {
  let latest = 0;
  let timer;
  return async function run() {
    clearTimeout(timer);
    if (document.hidden) return;
    const id = ++latest;
    const delay = await step(() => id !== latest);
    if (delay) timer = setTimeout(run, delay);
  };
}

const refreshOverview = repeating(async (isSuperseded) => {
  const requestedAt = Date.now();
  const response = await get("overview").catch((failure) => ({ failure }));
  if (isSuperseded()) return;
  if (response.failure?.code === "UNAUTHENTICATED") return askForToken();
  signInDialog.close();
  overview = response.failure ? { ...overview, ...response } : { ...response, requestedAt };
  showStatus(overview);
  showNavigation();
  if (response.history?.length > 0) render($("#charts"), charts(response.history));
  return OVERVIEW_INTERVAL_MS;
});

const refreshView = repeating(async (isSuperseded) => {
  const current = route();
  const [, load, interval] = VIEWS.get(currentView());
  showNavigation();
  const content = await load(current).catch((error) => error);
  const lock = current.lock && overview.stores && (await lockDetails(current.lock, overview));
  if (isSuperseded() || content.code === "UNAUTHENTICATED") return;
  showContent(content, link({ lock: "" }));
  if (lock) render(details, lock);
  if (lock && !details.open) details.showModal();
  if (!lock) details.close();
  return interval;
});

function refresh() {
  refreshOverview();
  refreshView();
}

const currentView = () => (VIEWS.has(route().view) ? route().view : "");

/** If the server does not respond, the old content stays, and the header shows its age. */
function showContent(content, contentRoute) {
  const isError = content instanceof Error;
  if (isError && !content.code && contentRoute === shownRoute) return;
  shownRoute = contentRoute;
  render($("#view"), isError ? explain(content) : content);
}

/** An outage is already described at the top of the page. */
function explain({ code, message }) {
  const isOutage = overview.failure || code === "STORE_UNAVAILABLE";
  return empty(isOutage ? "Waiting for the connection to be restored." : sentence(message));
}

function showNavigation() {
  const view = currentView();
  const tab = ([key, [title]]) => {
    const problems = overview.needs_attention?.[key];
    return h(
      "a",
      { href: link({ view: key }), "aria-current": key === view && "page" },
      title,
      problems > 0 && [" ", badge("red", count(problems))],
    );
  };
  render($("#tabs"), [...VIEWS].map(tab));
  search.hidden = view !== "";
  if (document.activeElement !== search) search.value = route().search ?? "";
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
  refreshView();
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

addEventListener("hashchange", refreshView);
document.addEventListener("visibilitychange", refresh);
setInterval(() => showStatus(overview), OVERVIEW_INTERVAL_MS);
refresh();
