/** What the scenarios cannot show of jobs, caches and sagas: signals, timeouts and codecs. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { DeadlockError, LoadFailedError, Manager, PermanentFailure, connect } from "leasehold";
import type { Codec, Job, Tick } from "leasehold";

import { TEST_TIMEOUT, eventually, waitForAbort } from "./helpers.mjs";

test("stop waits for a run that was cancelled", async () => {
  await using client = connect("memory://");
  let tick: Tick | undefined;
  const job = client.scheduled("j", { every: "1s" }, (it) => waitForAbort((tick = it).signal));
  await eventually(() => tick !== undefined, "the job runs");
  job.cancel();
  await job.stop();
  const run = await client.lastRun("j");
  assert.deepEqual([run?.status, run?.scheduledAt], ["cancelled", tick?.scheduledAt]);
  assert.equal(await client.isLocked("j"), false);
});

test("a job can await its own stop", async () => {
  await using client = connect("memory://");
  let stopped = false;
  const job: Job = client.scheduled("j", { every: "1s" }, async () => {
    await job.stop();
    stopped = true;
  });
  await eventually(() => stopped, "stop resolves");
  await job.done;
});

test("a job ends with its signal or its client", async () => {
  const [client, abort] = [connect("memory://"), new AbortController()];
  const schedule = (signal?: AbortSignal) =>
    client.scheduled("j", { cron: "@yearly", signal }, () => {});
  const jobs = [schedule(AbortSignal.abort()), schedule(abort.signal), schedule()];
  abort.abort();
  await Promise.all([jobs[0]?.done, jobs[1]?.done]);
  await client.close();
  await jobs[2]?.done;
});

test("a schedule continues after a run that hangs, and warns of one that fails", async () => {
  await using client = connect("memory://");
  const warning = once(process, "warning");
  let runs = 0;
  let end = (): void => {};
  const hang = new Promise<void>((resolve) => (end = resolve));
  const job = client.scheduled("j", { every: "1s", maxRunTime: "200ms" }, () =>
    ++runs === 1 ? hang : Promise.reject(new Error("disk full")),
  );
  assert.match((await warning)[0].message, /job "j" failed: Error: disk full/);
  const stopped = job.stop();
  assert.equal(await Promise.race([stopped, sleep(100, "waiting")]), "waiting");
  end();
  await stopped;
});

test("aborting a load aborts the loader, and lets the next caller load", async () => {
  await using client = connect("memory://");
  const [cache, abort] = [client.cache("c", { ttl: "1h", leaseTtl: "1h" }), new AbortController()];
  const load = cache.getOrCompute(
    "k",
    ({ signal }) => {
      abort.abort("stop");
      signal.throwIfAborted();
    },
    { signal: abort.signal },
  );
  await assert.rejects(load, (reason) => reason === "stop");
  assert.equal(await cache.getOrCompute("k", () => 2, { signal: AbortSignal.timeout(60_000) }), 2);
});

test("a loader cannot wait for its own key, but a task that outlives it can", async () => {
  await using client = connect("memory://");
  const cache = () => client.cache("c", { ttl: "1h", wait: "20s" });
  let resume = () => {};
  let task: Promise<unknown> | undefined;
  await cache().getOrCompute("k", async () => {
    await assert.rejects(
      cache().getOrCompute("k", () => 0),
      DeadlockError,
    );
    await assert.rejects(
      cache().writeThrough("k", () => 0),
      DeadlockError,
    );
    const resumed = new Promise<void>((resolve) => (resume = resolve));
    task = resumed.then(() => cache().writeThrough("k", () => 2));
    return cache().getOrCompute("other", () => 1);
  });
  resume();
  assert.equal(await task, 2);
});

test("a stale value is served while it is refreshed in the background", async () => {
  await using client = connect("memory://");
  const cache = client.cache<string>("c", { ttl: "50ms", staleWhileRevalidate: "1h" });
  await cache.set("k", "old");
  let finish: ((value: string) => void) | undefined;
  const loader = () => new Promise<string>((resolve) => (finish = resolve));
  await eventually(async () => {
    assert.equal(await cache.getOrCompute("k", loader), "old");
    return finish !== undefined;
  }, "the refresh starts");
  finish?.("new");
  await eventually(async () => (await cache.get("k")) === "new", "the value is refreshed");
});

test("a wrapped function is cached by key, as JSON unless there is a codec", async () => {
  await using client = connect("memory://");
  const json = client.cache("c", { ttl: "1h" });
  let calls = 0;
  const load = json.wrap((id: number) => ({ id, call: ++calls, at: undefined }), String);
  const first = { id: 7, call: 1 };
  assert.deepEqual(await Promise.all([load(7), load(7)]), [first, first]);
  assert.deepEqual(await load(8), { ...first, id: 8, call: 2 });
  assert.equal(await json.wrap((id: number) => -id, String)(8), -8);
  const [user, order] = ["user ", "order "].map((it) => json.wrap(it.concat.bind(it), String));
  assert.deepEqual([await user?.("1"), await order?.("1")], ["user 1", "order 1"]);

  const codec: Codec<Uint8Array> = { encode: (it) => it, decode: (it) => it };
  const bytes = client.cache("c", { ttl: "1h", codec });
  await bytes.set("text", new TextEncoder().encode('"é"'));
  await bytes.set("absent", null);
  const values = await Promise.all(["text", "absent", "missing"].map((key) => json.get(key)));
  assert.deepEqual(values, ["é", null, undefined]);

  await bytes.set("id", new TextEncoder().encode('["1234567890123456789", 1234567890123456800]'));
  assert.deepEqual(await json.get("id"), ["1234567890123456789", 1234567890123456800]);
  await bytes.set("id", new TextEncoder().encode("[1234567890123456789]"));
  await assert.rejects(json.get("id"), RangeError);
});

test("a value that would change in JSON is rejected", async () => {
  await using client = connect("memory://");
  const cache = client.cache("c", { ttl: "1h" });
  const values = [new Map(), [new Date()], { a: NaN }, [undefined], new (class User {})(), () => 0];
  for (const value of [...values, Promise.resolve(1), undefined]) {
    await assert.rejects(cache.set("k", value), TypeError);
  }
  await assert.rejects(
    cache.getOrCompute("k", () => new Set()),
    /instance of Set/,
  );
  assert.equal(await cache.get("k"), undefined);
});

test("a period that looks like seconds is rejected", async () => {
  await using client = connect("memory://");
  const expected = { name: "InvalidInputError", message: /write "3600s"/ };
  assert.throws(() => client.rateLimiter("r", 5, 3600), expected);
  assert.throws(() => client.scheduled("j", { every: 3600 }, () => {}), expected);
  assert.throws(() => client.cache("c", { ttl: 3600 }), expected);
  await assert.rejects(
    client.runOnce("j", 3600, () => {}),
    expected,
  );
});

test("a step that throws at its timeout is retried", async () => {
  await using client = connect("memory://");
  const status = await client
    .saga("s", [
      {
        name: "a",
        timeout: "1s",
        action: ({ attempt, signal }) => (attempt === 1 ? sleep(60_000, "", { signal }) : "done"),
      },
    ])
    .run("x", null);
  assert.deepEqual(status.results, { a: "done" });
});

test("an unreadable saga is listed", async () => {
  await using client = connect("memory://");
  const codec: Codec<unknown> = { encode: () => Uint8Array.of(123), decode: () => "" };
  await client.saga("s", [{ name: "a", action() {} }], { codec }).run("x", "");
  const [status] = await client.saga("s", []).list();
  assert.equal(status?.state, "completed");
  assert.throws(() => status?.input, SyntaxError);
});

test("an aborted saga is recovered with its input and results", async () => {
  await using client = connect("memory://");
  const abort = new AbortController();
  const saga = client.saga<{ id: number }>(
    "s",
    [
      { name: "a", locks: ({ id }) => [`account:${id}`], action: ({ input }) => input.id + 1 },
      {
        name: "b",
        action({ signal, results, locks }) {
          abort.abort("stop");
          signal.throwIfAborted();
          return [results["a"], locks[0]?.name];
        },
      },
    ],
    { ttl: "1h" },
  );
  const run = saga.run("x", { id: 7 }, { signal: abort.signal });
  await assert.rejects(run, (reason) => reason === "stop");
  assert.equal((await saga.status("x"))?.state, "running");
  const statuses = await saga.recover();
  assert.deepEqual(statuses[0]?.results, { a: 8, b: [8, "account:7"] });
  assert.deepEqual(await saga.list(), statuses);
});

test("a result that cannot be encoded fails its step, and a failed saga can be retried", async () => {
  await using client = connect("memory://");
  let [actions, compensations] = [0, 0];
  const compensate = () => ++compensations > 1 || Promise.reject(new PermanentFailure("closed"));
  const saga = client.saga("s", [{ name: "a", action: () => BigInt(++actions), compensate }]);
  const { state, lastError } = await saga.run("x", null);
  assert.deepEqual([state, lastError, actions], ["failed", "PermanentFailure: closed", 1]);
  assert.equal((await saga.retry("x")).state, "compensated");
});

test("a manager spreads names over shards", async () => {
  await using manager = new Manager({
    stores: { a: { url: "memory://" }, b: { url: "memory://" } },
    shards: { both: ["a", "b"] },
    defaults: { store: "both" },
  });
  const names = Array.from({ length: 16 }, (_, index) => `order:${index}`);
  const leases = await Promise.all(names.map((name) => manager.lock(name).acquire()));
  assert.deepEqual(new Set((await manager.list()).map((it) => it.store)), new Set(["a", "b"]));
  await Promise.all(leases.map((lease) => lease.release()));
});

test("the callers of one client share a failed load", { timeout: TEST_TIMEOUT }, async () => {
  await using client = connect("memory://");
  const cache = client.cache("pages", { ttl: "1h" });
  const failure = new Error("the database is down");
  const load = (): Promise<unknown> =>
    cache
      .getOrCompute("a", () => sleep(50).then(() => Promise.reject(failure)))
      .catch((error) => error);
  // A caller that arrives after the failure runs the loader itself.
  let shared: unknown[] = [];
  while (shared.length === 0) {
    shared = (await Promise.all([load(), load()])).filter((error) => error !== failure);
  }
  assert.equal(shared.length, 1);
  assert.ok(shared[0] instanceof LoadFailedError);
  assert.match(shared[0].message, /the database is down/);
  assert.equal(await cache.getOrCompute("a", () => "loaded"), "loaded");
});
