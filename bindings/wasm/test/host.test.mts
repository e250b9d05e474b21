/** Clocks and timers, which a browser or an edge runtime may throttle, freeze or step. */

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";

import { type LogEvent, connect, onLog } from "leasehold-wasm";
import { TestStore } from "leasehold-wasm/testing";

import { blockEventLoop, eventually } from "./helpers.mjs";

const HOUR = 3_600_000;

/** Freezes both clocks, and returns offsets by which the test moves them. */
function freezeClocks(context: TestContext): { wall: number; monotonic: number } {
  const [wall, monotonic] = [Date.now(), performance.now()];
  const offsets = { wall: 0, monotonic: 0 };
  context.mock.method(Date, "now", () => wall + offsets.wall);
  context.mock.method(performance, "now", () => monotonic + offsets.monotonic);
  return offsets;
}

test("a blocked event loop loses the lease, and isHeld reports it without a timer", async () => {
  const lease = await connect("memory://").acquire("x", { ttl: "200ms" });
  blockEventLoop(250);
  assert.equal(lease.isHeld, false);
  await eventually(() => lease.signal.aborted, "the loss");
});

test("a suspend that only the wall clock counts ends the lease", async (context) => {
  const lease = await connect("memory://").acquire("x", { ttl: "1h" });
  const clocks = freezeClocks(context);
  clocks.wall += HOUR / 2;
  assert.ok(lease.isHeld && lease.remaining <= HOUR / 2);
  clocks.wall += HOUR / 2;
  assert.equal(lease.isHeld, false);
});

test("a backward step of the wall clock neither adds time nor hides a suspend", async (context) => {
  const lease = await connect("memory://").acquire("x", { ttl: "1h" });
  const clocks = freezeClocks(context);
  const remaining = lease.remaining;
  clocks.wall -= 24 * HOUR;
  assert.equal(lease.remaining, remaining);
  clocks.wall += HOUR;
  assert.equal(lease.isHeld, false);
});

test("the rounding of the wall clock does not accumulate", async (context) => {
  const lease = await connect("memory://").acquire("x", { ttl: "1h" });
  const clocks = freezeClocks(context);
  const before = lease.remaining;
  for (; clocks.monotonic < 10_000; clocks.monotonic += 10) {
    clocks.wall = Math.floor(clocks.monotonic / 100) * 100;
    assert.ok(lease.isHeld);
  }
  assert.ok(Math.abs(before - lease.remaining - 10_000) <= 100);
});

test("contention in memory does not starve timers", async () => {
  const client = connect("memory://");
  let fired = false;
  setTimeout(() => (fired = true), 5);
  const loop = async (): Promise<void> => {
    for (let round = 0; !fired; round++) {
      assert.ok(round < 100_000, "the timer never fired");
      await client.withLock("x", () => {});
    }
  };
  await Promise.all([loop(), loop(), loop()]);
});

test("the testing kit skips time, and a loss is logged", async () => {
  const events: LogEvent[] = [];
  const stop = onLog((event) => events.push(event));
  const store = new TestStore();
  const lease = await store.client().acquire("logged");
  store.advance("1h");
  assert.ok(lease.isHeld);
  store.setOutage(true);
  store.advance("1m");
  assert.equal(lease.lostReason, "store_unreachable");
  await eventually(() => events.some(({ message }) => message.includes("logged")), "the log event");
  stop();
});

test("events, metrics and the periodic report work without threads", async () => {
  const messages: string[] = [];
  const stop = onLog(({ message }) => messages.push(message));
  await using client = connect("memory://", { metrics: { reportInterval: 100 } });
  const events = client.events();
  await client.withLock("job:1", () => {});
  assert.equal((await events.next()).value?.kind, "acquired");
  assert.match(client.metricsText(), /^leasehold_acquires_total\{group="job:"\} 1$/m);
  assert.equal(client.stats().locks[0]?.holdTime.count, 1);
  await eventually(() => messages.some((it) => it.includes('"job:1": acquires=1')), "the report");
  stop();
});
