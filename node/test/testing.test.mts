/** The testing kit, and the options that are easiest to test with it. */

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";

import { Client, LockLostError, QueueFullError, StoreUnavailableError } from "leasehold";
import { TestStore } from "leasehold/testing";

import { waitForWaiters } from "./helpers.mjs";

test("import and require return the same kit", () => {
  assert.equal(createRequire(import.meta.url)("leasehold/testing").TestStore, TestStore);
  assert.ok(new TestStore().client() instanceof Client);
});

test("advance renews and expires leases", async () => {
  const store = new TestStore();
  await using client = store.client();
  const renewed = await client.acquire("renewed");
  const { signal } = await client.acquire("fixed", { renew: false });
  store.advance("1h");
  assert.deepEqual([renewed.isHeld, signal.aborted], [true, true]);
  await using other = store.client();
  assert.equal(await other.tryAcquire("renewed"), null);
  assert.ok(await other.tryAcquire("fixed"));
});

test("lose takes effect immediately", async () => {
  const store = new TestStore();
  const result = store.client().withLock("a", ({ signal }) => {
    assert.ok(store.lose("a"));
    assert.ok(signal.aborted);
  });
  await assert.rejects(result, { code: "LOCK_LOST", reason: "revoked" });
  assert.ok(!store.lose("a"));
});

test("an outage fails requests and ends leases", async () => {
  const store = new TestStore();
  await using client = store.client();
  const lease = await client.acquire("a");
  store.setOutage(true);
  await assert.rejects(client.ping(), StoreUnavailableError);
  store.advance("1m");
  assert.equal(lease.lostReason, "store_unreachable");
  store.setOutage(false);
  await client.ping();
});

test("the retry policy reaches the core", () => {
  for (const [retry, message] of [
    [{ initialDelay: 0 }, /retry.initial_delay is/],
    [{ maxDelay: "2h" }, /retry.max_delay is/],
    [{ breakerThreshold: 0 }, /retry.breaker_threshold is/],
    [{ probeInterval: 1 }, /retry.probe_interval is 1ms/],
  ] as const) {
    assert.throws(() => new TestStore().client({ retry }), { code: "INVALID_INPUT", message });
  }
});

test("minHold outlasts the release unless it is cancelled", async () => {
  const store = new TestStore();
  await using client = store.client();
  await client.withLock("a", { minHold: "20s" }, () => {});
  assert.ok(await client.isLocked("a"));
  store.advance("21s");
  assert.ok(!(await client.isLocked("a")));
  await client.withLock("a", { minHold: "20s" }, (lease) => lease.cancelMinHold());
  assert.ok(!(await client.isLocked("a")));
});

test("maxQueue rejects further waiters", async () => {
  await using client = new TestStore().client();
  const lease = await client.acquire("a");
  const waiter = client.withLock("a", () => {});
  await waitForWaiters(client, "a");
  await assert.rejects(client.acquire("a", { maxQueue: 1 }), QueueFullError);
  await lease.release();
  await waiter;
});

test("tryWithLock runs its callback only if the lock is free", async () => {
  const store = new TestStore();
  await using client = store.client();
  const nested = await client.tryWithLock("a", { ttl: "5s" }, () =>
    client.tryWithLock("a", () => assert.fail("the lock is busy")),
  );
  assert.deepEqual(nested, { value: null });
  const failure = new Error("from the callback");
  await assert.rejects(
    client.tryWithLock("a", () => Promise.reject(failure)),
    failure,
  );
  assert.ok(!(await client.isLocked("a")));
  await assert.rejects(
    client.tryWithLock("a", () => store.lose("a")),
    LockLostError,
  );
});

for (const failOpen of [false, true]) {
  test(`a cache and a rate limiter during an outage, with failOpen ${failOpen}`, async () => {
    const store = new TestStore();
    await using client = store.client();
    const cache = client.cache("pages", { ttl: "1h", failOpen });
    const limiter = client.rateLimiter("api", 1, "1h", { failOpen });
    await limiter.tryAcquire();
    assert.equal(await limiter.tryAcquire(), false);
    store.setOutage(true);
    const clock = setInterval(() => store.advance("100ms"), 1);
    const results = await Promise.all([
      cache.getOrCompute("a", () => "loaded").catch((error) => error.code),
      limiter.decide().then(
        ({ allowed }) => allowed,
        (error) => error.code,
      ),
    ]);
    clearInterval(clock);
    store.setOutage(false);
    assert.deepEqual(results, failOpen ? ["loaded", true] : Array(2).fill("STORE_UNAVAILABLE"));
  });
}
