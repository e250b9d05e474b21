// The confirmation of a release request or a force release.

import { post } from "./api.js";
import { $, h, render } from "./dom.js";
import { clientName, visible } from "./format.js";

const ACTIONS = {
  "request-release": {
    title: "Request release",
    style: "primary",
    warning: "The holder receives the request only if it listens for one, and it may refuse.",
  },
  "force-release": {
    title: "Force release",
    style: "danger",
    warning:
      "The holder may keep working until its next renewal, while the next holder starts. Only fencing tokens protect the resource until then.",
  },
};

const OUTCOMES = {
  released: "The holder released the lock.",
  force_released: "The lease was force-released.",
  still_held: "The grace period is over, and the lock is still held.",
  not_held: "This lease had already ended, so nothing was done.",
};

const dialog = $("#confirm");
const form = dialog.querySelector("form");
const cancel = dialog.querySelector("[data-close]");
const { reason, grace, token, proceed } = form.elements;

function show(text, style = "") {
  Object.assign(form.querySelector(".result"), { textContent: text, className: `result ${style}` });
}

/** Asks for confirmation. The action applies to `lease`, even if the lock changes hands meanwhile. */
export function confirmAction(action, { name, fencing_token, mode, client }) {
  const { title, style, warning } = ACTIONS[action];
  const isRequest = action === "request-release";
  const holder = mode === "shared" ? "all of its readers" : clientName(client);
  $("#confirm-title").textContent = `${title}?`;
  render(
    $("#confirm-target"),
    h("p", {}, h("strong", { class: "name" }, visible(name)), h("br"), `held by ${holder}`),
    h("p", { class: "muted" }, warning),
  );
  $("#grace-period").hidden = grace.disabled = !isRequest;
  Object.assign(proceed, { textContent: title, className: style, disabled: false, hidden: false });
  reason.value = "";
  cancel.textContent = "Cancel";
  show("");

  const submit = async (event) => {
    event.preventDefault();
    proceed.disabled = true;
    cancel.textContent = "Close";
    show(isRequest ? "Waiting for the holder…" : "Releasing…");
    const grace_period_ms = isRequest ? grace.valueAsNumber * 1000 : undefined;
    // Readers that no writer has preceded have no token, and are addressed by their epoch, 0.
    const body = { name, fencing_token: fencing_token ?? 0, reason: reason.value, grace_period_ms };
    const { outcome, error } = await post(action, token.value.trim(), body).catch((error) => ({
      error,
    }));
    // The dialog may have been reopened for another lease.
    if (form.onsubmit !== submit) return;
    show(error ? `Failed: ${visible(error.message)}` : OUTCOMES[outcome], error ? "error" : "done");
    Object.assign(proceed, { disabled: !error, hidden: !error });
  };
  form.onsubmit = submit;
  dialog.showModal();
}
