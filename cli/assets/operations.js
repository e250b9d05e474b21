// The audit log, the history of alerts, and the policies.

import { get } from "./api.js";
import { badge, empty, h, muted, note, table } from "./dom.js";
import { clientName, dateTime, duration, plural, sentence, visible, words } from "./format.js";
import { lockLink } from "./locks.js";

const TONES = { released: "green", force_released: "amber", failed: "red", denied: "red" };

export async function auditView() {
  const { events } = await get("audit");
  if (events.length === 0) return empty("No releases have been requested or forced.");
  const columns = [
    ["time", "Time"],
    ["lock", "Lock"],
    ["action", "Action"],
    ["reason", "Reason"],
    ["outcome", "Outcome"],
  ];
  const rows = withoutFinishedStarts(events).map(
    ({ at_us, lock, holder, action, actor, reason, outcome, error }) => [
      dateTime(at_us / 1000),
      [lockLink(lock), holder && note("held by ", clientName(holder))],
      [words(action), note("by ", clientName(actor))],
      [visible(reason), error && error !== "dry run" && note(visible(error))],
      error === "dry run"
        ? badge("plain", error)
        : badge(TONES[outcome] ?? "plain", words(outcome)),
    ],
  );
  return table("stacked", columns, rows);
}

/** An action has two events, newest first. Its start matters only while the outcome is unknown. */
function withoutFinishedStarts(events) {
  const finished = new Set();
  return events.filter(({ actor, lock, action, outcome }) => {
    const key = JSON.stringify([actor, lock, action]);
    return outcome === "started" ? !finished.delete(key) : finished.add(key);
  });
}

export async function alertsView() {
  const { alerts, history_error } = await get("alerts");
  const notice = history_error && h("p", { class: "notice muted" }, sentence(history_error));
  if (alerts.length === 0)
    return [notice, empty(notice ? "No job is overdue." : "No alerts fired in the last 24 hours.")];
  const columns = [
    ["time", "Started"],
    ["lock", "Alert"],
    ["reason", "Labels"],
    ["outcome", "State"],
  ];
  const rows = alerts.map(({ name, labels, started_ms, ended_ms }) => [
    dateTime(started_ms),
    h("strong", {}, visible(name)),
    Object.entries(labels).map(([key, value]) => [badge("plain", visible(`${key}=${value}`)), " "]),
    ended_ms === null
      ? badge("red", "firing")
      : [badge("green", "resolved"), note(dateTime(ended_ms))],
  ]);
  return [notice, table("stacked", columns, rows)];
}

export async function policiesView() {
  const { dry_run, leader, policies } = await get("policies");
  if (policies.length === 0)
    return empty("There are no policies. Add an [operations] section to the file of --config.");
  const columns = [
    ["lock", "Prefix"],
    ["rule", "If a lock is held too long"],
    ["reason", "Recommendation"],
  ];
  const rows = policies.map((policy) => [
    h("span", { class: "name" }, visible(policy.prefix), muted("*")),
    rule(policy),
    recommendation(policy.recommendation),
  ]);
  return [
    h(
      "p",
      { class: "notice" },
      dry_run ? badge("plain", "dry run") : badge("amber", "enforced"),
      dry_run && "Actions are audited, but not performed. ",
      leader ? "This instance runs the policies." : "This instance is on standby.",
    ),
    table("stacked", columns, rows),
  ];
}

function rule({ release_after_ms, grace_period_ms, force_release }) {
  if (release_after_ms === null) return muted("no action");
  const force = force_release && note(`force it ${duration(grace_period_ms)} later`);
  return [`Request a release after ${duration(release_after_ms)}`, force];
}

function recommendation(it) {
  if (!it) return muted("none");
  return [
    h(
      "strong",
      {},
      `Raise the ttl from about ${duration(it.ttl_ms)} to ${duration(it.recommended_ttl_ms)}`,
    ),
    note(
      `${plural(it.expiries, "lease")} expired in the last hour, most recently of ${visible(it.last_lock)}`,
    ),
  ];
}
