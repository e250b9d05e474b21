/** The features that no shared scenario covers. The Node package tests their details. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { AdaptiveTtl, DeadlockError, StoreUnavailableError, connect } from "leasehold-wasm";
import { TestStore } from "leasehold-wasm/testing";

import { waitForWaiters } from "./helpers.mjs";

test("an adaptive lock records its holds, and uses the estimated ttl", async () => {
  await using client = new TestStore().client();
  const adaptive = new AdaptiveTtl();
  for (let round = 0; round < 10; round++) adaptive.recordHold("4s");
  const lock = adaptive.wrap(client.lock("report"));
  const remaining = await lock.withLock((lease) => lease.remaining);
  assert.ok(remaining > 0 && remaining <= 6001, `${remaining}`);
  assert.equal(adaptive.estimate().samples, 11);
});

test("the testing kit forces a loss and an outage", async () => {
  const store = new TestStore();
  await using client = store.client();
  const { signal } = await client.acquire("a");
  assert.ok(store.lose("a") && signal.aborted);
  const lease = await client.acquire("b");
  store.setOutage(true);
  await assert.rejects(client.ping(), StoreUnavailableError);
  store.advance("1m");
  assert.equal(lease.lostReason, "store_unreachable");
  store.setOutage(false);
});

test("a deadlock error names the cycle", async () => {
  await using client = connect("memory://");
  const [first, second] = [client.newOwner(), client.newOwner()];
  await client.acquire("a", { owner: first });
  const held = await client.acquire("b", { owner: second });
  const waiter = client.acquire("b", { owner: first, deadlockPriority: 1 });
  await waitForWaiters(client, "b");
  await assert.rejects(client.acquire("a", { owner: second }), (error) => {
    assert.ok(error instanceof DeadlockError);
    const locks = error.cycle.map((wait) => /waits for lock "(.)"/.exec(wait)?.[1]);
    assert.deepEqual(locks, ["a", "b"]);
    return true;
  });
  await held.release();
  await waiter;
});

test("an unfair lock is handed off locally", async () => {
  await using client = connect("memory://");
  const tokens: number[] = [];
  const hold = async () => {
    const lease = await client.acquire("hot", { fair: false });
    tokens.push(lease.fencingToken);
    await new Promise((resolve) => setTimeout(resolve, 2));
    await lease.release();
  };
  await Promise.all(Array.from({ length: 50 }, hold));
  const steps = tokens.slice(1).map((token, index) => token - tokens[index]!);
  assert.ok(steps.every((step) => step > 0));
  // Tokens from the store are clock readings, at least a millisecond apart here.
  assert.ok(steps.includes(1));
});
