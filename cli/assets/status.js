// The header's state and the list of problems. Data that is not current is never called live.

import { $, badge, h, render } from "./dom.js";
import { duration, sentence, visible } from "./format.js";

const MAX_LIVE_AGE_MS = 5000;

/**
 * Shows the `stores` of the overview that was requested at `requestedAt`, and the `failure` of a later
 * request. Call it periodically, because the data also ages while a request hangs.
 */
export function showStatus({ stores = [], requestedAt, failure }) {
  const age = ({ age_ms }) => age_ms + Date.now() - requestedAt;
  const readable = stores.filter(({ state }) => state === "ok");
  const oldest = Math.max(0, ...readable.map(age));
  const urls = stores.map(({ url }) => visible(url)).join(", ");
  render($("#connection"), h("code", { title: urls }, urls), state(stores, oldest, failure));
  document.body.classList.toggle("offline", Boolean(failure));

  const failed = stores.filter(({ error }) => error);
  const problems = failure
    ? [["No connection", sentence(failure.message)]]
    : failed.map((store) => describeFailure(store, stores.length, age(store)));
  render(
    $("#problem"),
    problems.map(([title, text]) => h("div", {}, h("strong", {}, title), h("div", {}, text))),
  );
}

function state(stores, oldest, failure) {
  const failed = stores.filter(({ error }) => error).length;
  const age = `${duration(oldest - (oldest % 1000))} old`;
  if (failure) return badge("red", oldest >= 1000 ? `offline, ${age}` : "offline");
  if (oldest > MAX_LIVE_AGE_MS) return badge("amber", age);
  if (failed > 0)
    return badge(
      "red",
      failed === stores.length ? "unreachable" : `${failed} of ${stores.length} down`,
    );
  const isConnected = stores.length > 0 && stores.every(({ state }) => state === "ok");
  return isConnected ? badge("green", "live") : badge("plain", "connecting");
}

function describeFailure({ name, state, error, age_ms }, storeCount, age) {
  const subject = storeCount > 1 ? `The store “${visible(name)}”` : "The store";
  const title = `${subject} ${state === "unsupported" ? "cannot be listed" : "is unreachable"}`;
  const lastRead = age_ms !== null && ` It was last read ${duration(age - (age % 1000))} ago.`;
  const omitted = storeCount > 1 && " Only the other stores are shown.";
  return [title, [sentence(error), lastRead, omitted]];
}
