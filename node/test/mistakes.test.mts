/** Mistakes that JavaScript would let pass either work or fail clearly. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { AdaptiveTtl, type Client, LockLostError, Manager, connect } from "leasehold";
import { TestStore } from "leasehold/testing";

/** Bypasses the type checker, as a JavaScript caller can. */
const untyped = (value: unknown): any => value;

function* rows(): Generator<number> {
  yield 1;
}
async function* stream(): AsyncGenerator<number> {
  yield 1;
}
const work = (): void => {};
const stores = { main: { url: "memory://" } };

const MISTAKES: readonly [string, (client: Client) => unknown, RegExp][] = [
  ["options for lock", (c) => untyped(c).lock("a", { wait: 1 }), /belong to acquire/],
  ["an awaited lock", async (c) => await untyped(c.lock("a")), /does not acquire/],
  ["a callback for lock", (c) => untyped(c).lock("a", work), /such as withLock/],
  ["a callback for acquire", (c) => untyped(c).acquire("a", {}, work), /argument 3 is a function/],
  ["options for a semaphore", (c) => untyped(c).semaphore("a", 1, {}), /argument 3/],
  ["options for read", (c) => untyped(c.rwlock("a")).read({ ttl: "5s" }), /argument 1/],
  ["options for a constructor", () => new (untyped(AdaptiveTtl))({ min: 1 }), /argument 1/],
  ["a ttl for touch", (c) => c.withLock("a", (it) => untyped(it).touch("1m")), /argument 1/],
  ["options after the callback", (c) => untyped(c).withLock("a", work, {}), /options before/],
  ["a signal as options", (c) => c.acquire("a", untyped(AbortSignal.abort())), /AbortSignal/],
  ["a Map as options", (c) => c.acquire("a", untyped(new Map([["wait", 0]]))), /Map/],
  [
    "a Map as labels",
    () => connect("memory://", { metrics: { labels: untyped(new Map()) } }),
    /Map/,
  ],
  ["a Map in a configuration", () => new Manager({ stores, name: untyped(new Map()) }), /Map/],
  ["a lost this", ({ withLock }) => withLock("a", work), /without its object/],
  ["a lease's lost this", (c) => c.withLock("a", ({ release }) => release()), /without its object/],
  ["a generator", (c) => c.withLock("a", rows), /generator function/],
  ["an async generator", (c) => c.withLocks(["a"], {}, stream), /generator function/],
  ["a returned generator", (c) => c.tryWithLock("a", async () => stream()), /returned a generator/],
  [
    "a generator in a barrier",
    (c) => c.doubleBarrier("a", 1).withBarrier(() => rows()),
    /generator/,
  ],
  ["a generator as a listener", (c) => c.withLock("a", (it) => it.onLost(rows)), /generator/],
  ["an array of promises", (c) => c.withLock("a", () => [1].map(async () => {})), /Promise\.all/],
  ["minHold in seconds", (c) => c.withLock("a", { minHold: 20 }, work), /"20s"/],
  ["maxHold in seconds", (c) => c.withLock("a", { maxHold: 60 }, work), /"60s"/],
  ["check in seconds", (c) => c.withLock("a", (lease) => lease.check(5)), /"5s"/],
  ["close in seconds", (c) => c.close(30), /"30s"/],
  [
    "a grace period in seconds",
    (c) => c.requestRelease("a", { reason: "", gracePeriod: 30 }),
    /"30s"/,
  ],
  ["min_hold in seconds", () => new Manager({ stores, defaults: { min_hold: 20 } }), /"20s"/],
];

for (const [name, mistake, message] of MISTAKES) {
  test(`${name} is an error, and leaves no lock held`, async () => {
    await using client = connect("memory://");
    await assert.rejects(async () => mistake(client), message);
    assert.deepEqual(await client.list(), []);
  });
}

test("an argument that is undefined is not surplus", async () => {
  await using client = connect("memory://");
  await untyped(client).ping(undefined);
});

test("results are truthy only for yes", async () => {
  await using client = connect("memory://");
  assert.ok(await client.tryWithLock("a", work));
  await using lease = await client.acquire("a");
  assert.ok(lease.check());
  assert.ok(!(await client.tryWithLock("a", work)));
  const latch = client.countDownLatch("latch", 1);
  await latch.countDown();
  assert.ok(await latch.wait());
});

test("await using reports a loss once", async () => {
  const store = new TestStore();
  await using client = store.client();
  await assert.rejects(async () => {
    await using _ = await client.acquire("a");
    store.lose("a");
  }, LockLostError);
  await assert.rejects(async () => {
    await using _ = await client.acquireAll(["a", "b"]);
    // Only the release finds this loss.
    await client.forceRelease("b", { reason: "a test" });
  }, LockLostError);
  // The error of `check` is not wrapped in a `SuppressedError`.
  await assert.rejects(async () => {
    await using lease = await client.acquire("a");
    store.lose("a");
    lease.check();
  }, LockLostError);

  await using lease = await client.acquire("a");
  store.lose("a");
  assert.equal(await lease.release(), "lost");
});
