// The scheduled jobs and the sagas. The server puts those that need attention first.

import { get } from "./api.js";
import { badge, empty, h, muted, note, table } from "./dom.js";
import { count, dateTime, duration, plural, sentence, visible, words } from "./format.js";

const OUTCOME_TONES = { succeeded: "green", cancelled: "plain" };
const SAGA_TONES = { running: "blue", compensating: "amber", failed: "red" };

/** Formats the time from or until an RFC 3339 timestamp, in whole seconds. */
const distance = (time) =>
  duration(Math.round(Math.abs(Date.parse(time) - Date.now()) / 1000) * 1000);

const ago = (time) => [`${distance(time)} ago`, note(dateTime(time))];

export async function jobsView() {
  const { stores, total, jobs } = await get("jobs");
  const columns = [
    ["subject", "Job"],
    ["state", "State"],
    ["fact", "Last run"],
    ["fact", "Last outcome"],
    ["fact", "Next run"],
    ["fact number", "Missed ticks"],
  ];
  const rows = jobs.map((job) => [
    subject(job, job.schedule ?? "started by run_once", stores),
    jobState(job),
    job.last_run ? ago(job.last_run.started_at) : muted("never"),
    outcome(job.last_finished_run),
    nextRun(job.next_tick),
    job.missed_ticks > 0 ? count(job.missed_ticks) : muted("0"),
  ]);
  const hint = jobs.some((job) => job.overdue_since) && [
    "If an overdue job was removed on purpose, run ",
    h("code", {}, "leasehold cron NAME --retire"),
    ".",
  ];
  return listing({ noun: "job", stores, total, columns, rows, hint, none: "There are no jobs." });
}

function jobState({ last_run, overdue_since }) {
  const isRunning = last_run?.status === "running";
  if (overdue_since)
    return [
      badge("red", "overdue"),
      note(`by ${distance(overdue_since)}`, isRunning && ", still running"),
    ];
  if (isRunning)
    return [badge("blue", "running"), note(visible(`${last_run.host}:${last_run.pid}`))];
  return badge("plain", "idle");
}

function outcome(run) {
  if (!run) return muted("none");
  const { status, error, started_at, finished_at } = run;
  const took =
    finished_at &&
    `took ${duration(Math.max(0, Date.parse(finished_at) - Date.parse(started_at)))}`;
  return [
    badge(OUTCOME_TONES[status] ?? "red", words(status)),
    note(error ? visible(error) : took),
  ];
}

function nextRun(tick) {
  if (!tick) return muted("unknown");
  // The tick can pass before the next scan.
  return [Date.parse(tick) > Date.now() ? `in ${distance(tick)}` : "now", note(dateTime(tick))];
}

export async function sagasView() {
  const { stores, total, sagas } = await get("sagas");
  const columns = [
    ["subject", "Saga"],
    ["state", "State"],
    ["fact", "Started"],
    ["fact", "Step"],
    ["fact wide", "Error"],
  ];
  const rows = sagas.map((saga) => [
    subject(saga, `id ${saga.id}`, stores),
    saga.abandoned
      ? [badge("red", "abandoned"), note(`while ${saga.state}`)]
      : badge(SAGA_TONES[saga.state] ?? "plain", saga.state),
    ago(saga.started_at),
    [visible(saga.step), note(plural(saga.attempts, "attempt"))],
    sagaError(saga),
  ]);
  const hint =
    sagas.some((saga) => saga.needs_attention) &&
    "The application must retry a failed saga, and recover an abandoned one.";
  const none = "No sagas are in progress, failed or abandoned.";
  return listing({ noun: "saga", stores, total, columns, rows, hint, none });
}

function sagaError({ last_error, failed_step, cause }) {
  if (!last_error && !cause) return muted("none");
  return [
    last_error && visible(last_error),
    cause && note(visible(`${failed_step} failed: ${cause}`)),
  ];
}

const subject = ({ name, store }, detail, stores) => [
  h("span", { class: "name" }, visible(name)),
  note(visible(detail), stores.length > 1 && ` · in ${visible(store)}`),
];

/** Frames a table with the stores that it lacks, and with its age. */
function listing({ noun, stores, total, columns, rows, hint, none }) {
  const ages = stores.filter(({ state }) => state === "ok").map(({ age_ms }) => age_ms);
  const notices = stores
    .filter(({ state }) => state !== "ok")
    .map(({ name, error }) =>
      h(
        "p",
        { class: "notice" },
        badge("amber", visible(name)),
        sentence(error ?? "the store has not responded yet"),
      ),
    );
  if (total === 0) return [notices, ages.length > 0 && empty(none)];
  const shown = rows.length < total && `${count(rows.length)} of `;
  const age = duration(Math.ceil(Math.max(...ages) / 1000) * 1000);
  return [
    notices,
    table("recipes", columns, rows),
    h(
      "footer",
      { class: "wrapping" },
      muted(shown, plural(total, noun), `, read ${age} ago`),
      hint && muted(hint),
    ),
  ];
}
