/** The core's log events reach diagnostics_channel and NODE_DEBUG. */

import assert from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { test } from "node:test";

import { type LogEvent, connect } from "leasehold";

import { eventually, runScript } from "./helpers.mjs";

test("a loss is published once, as a warning", async () => {
  const events: LogEvent[] = [];
  subscribe("leasehold:log", (event) => events.push(event as LogEvent));
  await using first = connect("memory://");
  await using second = connect("memory://");
  const about = (name: string) => events.filter(({ message }) => message.includes(name));
  for (const [client, name] of [
    [first, "first-lock"],
    [second, "second-lock"],
  ] as const) {
    await client.acquire(name, { maxHold: "20ms" });
    await eventually(() => about(name).length > 0, `the event for ${name}`);
  }
  assert.deepEqual(
    about("first-lock").map(({ level }) => level),
    ["warn"],
  );
});

test("NODE_DEBUG prints the events, and logging keeps no process alive", async () => {
  const program = `
    import { subscribe } from "node:diagnostics_channel";
    import { connect } from "leasehold";
    const timer = setInterval(() => {}, 1000);
    subscribe("leasehold:log", ({ level }) => level === "warn" && clearInterval(timer));
    await connect("memory://").acquire("a", { maxHold: "20ms" });
  `;
  const { code, err } = await runScript(program, [], { NODE_DEBUG: "leasehold" });
  assert.equal(code, 0);
  assert.match(err, /^LEASEHOLD \d+: warn: lease lost/m);
  assert.deepEqual(await runScript(program), { code: 0, out: "", err: "" });
});

test("a loss is printed by default, even if the event loop never runs again", async () => {
  const program = `
    import { connect } from "leasehold";
    const lease = await connect("memory://").acquire("a", { ttl: 200, renew: false });
    while (lease.isHeld);
    process.exit(0);
  `;
  const { err } = await runScript(program);
  assert.equal(err.match(/LeaseWarning: lease lost name="a"/g)?.length, 1, err);
});
