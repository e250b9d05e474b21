/** Events, metrics and statistics, and the metrics in a prom-client registry. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Manager, connect, registerMetrics } from "leasehold";
import { type OpenMetricsContentType, Registry } from "prom-client";

test("events end when the client is closed", async () => {
  const client = connect("memory://");
  const [events, seen] = [client.events(), [] as unknown[]];
  const { fencingToken } = await client.acquire("a");
  await client.close(0);
  for await (const event of events) {
    seen.push([event.kind, event.lock, event.fencingToken, event.lostReason]);
  }
  assert.deepEqual(seen, [
    ["acquired", "a", fencingToken, null],
    ["lost", "a", fencingToken, "shutdown"],
  ]);
});

test("a signal aborts the wait for an event", async () => {
  await using client = connect("memory://");
  const controller = new AbortController();
  const next = client.events({ signal: controller.signal }).next();
  controller.abort(new Error("enough"));
  await assert.rejects(next, /enough/);
});

test("a manager has metrics and statistics", async () => {
  await using manager = new Manager({
    stores: { a: { url: "memory://" } },
    metrics: { groups: ["jo"], labels: { ttl: "x" }, report_interval: 60_000 },
  });
  await manager.lock("job").withLock(() => {
    assert.match(manager.metricsText(), /^leasehold_held_locks\{group="jo",ttl="x"\} 1/m);
  });
  const locks = manager.stats().locks.map((it) => [it.name, it.acquires, it.holdTime.count]);
  assert.deepEqual(locks, [["job", 1, 1]]);
});

test("options of the wrong type are rejected", () => {
  for (const metrics of [{ groups: "a" }, { labels: "a" }, { labels: { a: 1 } }]) {
    assert.throws(() => connect("memory://", { metrics: metrics as never }), /TypeError: metrics/);
  }
});

/** Normalizes numbers and the order of labels. The moving averages change between two scrapes. */
function samples(text: string): string[] {
  const lines = text.split("\n").filter((line) => /^leasehold_(?!\w+_ratio)/.test(line));
  const normalized = lines.map((line) => {
    const [name, ...labels] = line.split(/[{,} ]+/);
    const value = Number(labels.pop());
    return `${name} ${labels.sort()} ${value}`;
  });
  return normalized.sort();
}

test("a prom-client registry exports the same samples as the text, in both formats", async () => {
  await using first = connect("memory://", { metrics: { labels: { n: "a" } } });
  await using second = connect("memory://", { metrics: { labels: { n: "b" } } });
  const openMetrics = new Registry<OpenMetricsContentType>();
  openMetrics.setContentType(Registry.OPENMETRICS_CONTENT_TYPE);
  for (const registry of [new Registry(), openMetrics]) {
    registerMetrics(registry, first, second);
    await registry.metrics();
    await first.withLock("job:1", () => {});
    const exported = samples(await registry.metrics());
    assert.deepEqual(exported, samples(first.metricsText() + second.metricsText()));
    assert.ok(exported.includes('leasehold_timeouts_total group="job:",n="a" 0'));
  }
});
