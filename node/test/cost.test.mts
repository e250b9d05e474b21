/** The work of the common calls, as counts that do not depend on the machine's speed or load. */

import assert from "node:assert/strict";
import { createHook } from "node:async_hooks";
import { createRequire } from "node:module";
import { type TestContext, test } from "node:test";

import { InvalidInputError, Owner, connect } from "leasehold";

import { runScript } from "./helpers.mjs";

/** Returns the JSON texts that `work` encodes or parses. */
async function jsonOf(t: TestContext, work: () => Promise<unknown>): Promise<string[]> {
  const stringify = t.mock.method(JSON, "stringify");
  const parse = t.mock.method(JSON, "parse");
  await work();
  t.mock.restoreAll();
  return [
    ...stringify.mock.calls.map((call) => call.result!),
    ...parse.mock.calls.map((call) => call.arguments[0]),
  ];
}

/** Returns the operations and leases that the native module keeps for this thread. */
function nativeTable() {
  const modules = Object.values(createRequire(import.meta.url).cache);
  const binary = modules.find((module) => module!.filename.endsWith(".node"))!.exports;
  return binary[Symbol.for("leasehold.dispatcher")].table;
}

test("a cycle uses no JSON", async (t) => {
  await using client = connect("memory://");
  const batcher = client.batcher({ size: 1 });
  const cycles = (number: number): Promise<void> =>
    client.withLock(`a${number}`, { ttl: "30s", owner: new Owner(BigInt(number)) }, async () => {
      await client
        .rwlock(`b${number}`)
        .read()
        .withLock(() => {});
      await client
        .semaphore(`c${number}`, 5)
        .permits(2)
        .withLock(() => {});
      await batcher.withLock(`d${number}`, () => {});
      const lease = await client.tryAcquire(`e${number}`);
      assert.equal(await lease?.release(), "released");
    });
  await cycles(1);
  assert.deepEqual(await jsonOf(t, () => cycles(2)), []);
});

test("a cycle makes four native calls", async (t) => {
  await using client = connect("memory://");
  await (await client.acquire("a")).release();
  const table = nativeTable();
  // Completions share their call, and the collector may forget the leases of other tests.
  const ignored = ["constructor", "drain", "anyHeld", "forget"];
  const names = Object.getOwnPropertyNames(Object.getPrototypeOf(table));
  const spies = names
    .filter((name) => !ignored.includes(name))
    .map((name) => t.mock.method(table, name));
  await (await client.acquire("a")).release();
  assert.equal(spies.flatMap((spy) => spy.mock.calls).length, 4);
});

test("a cycle leaves no entry in the native table", async () => {
  await using client = connect("memory://");
  const cycle = async (): Promise<void> => {
    await client.withLock("a", (lease) => lease.fencingToken);
    await (await client.rwlock("b").read().acquire()).release();
    await assert.rejects(client.acquire("a", { signal: AbortSignal.abort() }));
  };
  await cycle();
  const entries = nativeTable().size();
  for (let round = 0; round < 100; round += 1) await cycle();
  assert.ok(nativeTable().size() <= entries, `${nativeTable().size()} entries`);
});

// Node-API keeps a global handle of at least 16 bytes for each object that it wraps. So does the
// test runner for each promise, and this therefore runs in another process.
test("a cycle creates no native object", async () => {
  const { out, err } = await runScript(`
    import { getHeapStatistics } from "node:v8";
    import { connect } from "leasehold";
    const [client, leases] = [connect("memory://"), []];
    async function handleBytesAfter(rounds) {
      while (rounds--) {
        leases.push(await client.withLock("a", (lease) => [lease, lease.fencingToken]));
        const reader = await client.rwlock("b").read().acquire();
        leases.push(reader, await reader.release());
      }
      return getHeapStatistics().used_global_handles_size;
    }
    const before = await handleBytesAfter(1);
    console.log((await handleBytesAfter(1000)) - before);
  `);
  assert.ok(Number.parseInt(out) < 1000, `${out} bytes for 2,000 leases; ${err}`);
});

test("a released lease answers for itself, whichever lease came after it", async () => {
  await using client = connect("memory://");
  const owner = new Owner(7n);
  const [first, token] = await client.withLock("a", { owner }, (lease) => {
    return [lease, lease.fencingToken] as const;
  });
  const reader = await client
    .rwlock("b")
    .read()
    .withLock((lease) => lease);
  await using second = await client.acquire("a");

  assert.deepEqual([first.name, first.fencingToken, first.mode], ["a", token, "exclusive"]);
  assert.deepEqual([first.isHeld, first.remaining, first.lostReason], [false, 0, undefined]);
  assert.deepEqual([first.owner, first.degraded, first.signal.aborted], [owner, false, false]);
  assert.equal(await first.release(), "already_released");
  first.touch();
  first.cancelMinHold();
  const released = { name: "LockLostError", message: /the lease of lock "a" was released/ };
  assert.throws(() => first.check(), released);
  await assert.rejects(first.extend("1h"), released);
  await assert.rejects(first.detach(), released);
  await assert.rejects(first.downgrade(), released);
  assert.equal((await first.releaseRequests().next()).done, true);
  assert.equal(typeof reader.epoch, "number");
  assert.throws(() => reader.fencingToken, /held for reading/);
  assert.ok(second.isHeld && second.remaining <= 30_000);
});

test("each of more sets of options than are cached applies", async () => {
  await using client = connect("memory://");
  for (let round = 0; round < 600; round += 1) {
    const note = `note ${round % 300}`;
    const info = await client.withLock("a", { note }, () => client.inspect("a"));
    assert.equal(info.holders[0]?.client.note, note);
    await assert.rejects(client.acquire("a", { ttl: "soon" }), InvalidInputError);
  }
});

test("a cycle creates few promises, because each runs the hooks of AsyncLocalStorage", async () => {
  await using client = connect("memory://");
  let promises = 0;
  const hook = createHook({ init: (_, type) => void (promises += Number(type === "PROMISE")) });
  const counts = [];
  // An occasional cycle also yields to the event loop.
  for (let round = 0; round < 3; round += 1) {
    promises = 0;
    hook.enable();
    await client.withLock("a", () => {});
    hook.disable();
    counts.push(promises);
  }
  assert.ok(Math.min(...counts) <= 10, `${counts}`);
});

test("bytes do not cross as JSON", async (t) => {
  await using client = connect("memory://");
  const codec = { encode: (value: Uint8Array) => value, decode: (bytes: Uint8Array) => bytes };
  const cache = client.cache("pages", { ttl: "1h", codec });
  // A view that starts inside its buffer.
  const value = Uint8Array.from({ length: 50_000 }, (_, index) => index).subarray(3);
  const texts = await jsonOf(t, async () => {
    await cache.set("page", value);
    assert.deepEqual(await cache.get("page"), value);
  });
  assert.ok(texts.length > 0 && texts.join("").length < 200, texts.join("").slice(0, 300));
  await cache.set("empty", new Uint8Array());
  assert.deepEqual(await cache.get("empty"), new Uint8Array());
});
