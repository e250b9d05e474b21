/**
 * Asking for a lock back, and hearing that one is asked. Its rules are shown in core/tests/system/manager; here it is
 * what Node makes of them.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { type ReleaseRequest, type Client, InvalidInputError, connect } from "leasehold";

import { TEST_TIMEOUT, STORES, collected, eventually, folder, run } from "./helpers.mjs";

/** A test of its own on each store. */
function onEachStore(what: string, body: (client: Client) => Promise<void>): void {
  for (const store of STORES) {
    test(`${store.name}: ${what}`, { skip: store.skip }, async () => {
      const client = connect(store.url());
      await body(client);
      await client.close(5000);
    });
  }
}

onEachStore("a holder hears and gives back", async (client) => {
  const lease = await client.acquire("a", { note: "mine" });
  const asking = client.requestRelease("a", { reason: "a newer one", gracePeriod: TEST_TIMEOUT });
  for await (const asked of lease.releaseRequests()) {
    assert.equal(asked.reason, "a newer one");
    assert.equal(asked.requester.language, "node");
    assert.equal(asked.requester.pid, process.pid);
    assert.ok(asked.gracePeriod > 0 && asked.gracePeriod <= TEST_TIMEOUT);
    assert.ok(lease.isHeld);
    await lease.release();
  }
  const returned = await asking;
  assert.equal(returned.status, "released");
  assert.equal(returned.fencingToken, lease.fencingToken);
  assert.equal(returned.holder?.note, "mine");
  assert.deepEqual(await lease.releaseRequests().next(), { done: true, value: undefined });
});

onEachStore("one of several that were tried is asked for by its own name", async (client) => {
  const busy = await client.acquire("a");
  const [none, found] = await client.tryAcquireEach(["a", "b"]);
  assert.ok(none?.status === "fulfilled" && none.value === null);
  assert.ok(found?.status === "fulfilled" && found.value !== null);
  const next = found.value.releaseRequests().next();
  const asking = client.requestRelease("b", { reason: "its own", gracePeriod: TEST_TIMEOUT });
  assert.equal((await next).value?.reason, "its own");
  await found.value.release();
  assert.equal((await asking).status, "released");
  await busy.release();
});

onEachStore("a holder that holds on", async (client) => {
  await client.withLock("a", async (lease) => {
    const returned = await client.requestRelease("a", {
      reason: "now",
      gracePeriod: 50,
      fencingToken: lease.fencingToken,
    });
    assert.deepEqual(
      [returned.status, returned.fencingToken, returned.others],
      ["still_held", lease.fencingToken, []],
    );
    const other = await client.requestRelease("a", {
      reason: "now",
      gracePeriod: 50,
      fencingToken: lease.fencingToken + 1,
    });
    assert.deepEqual(other, { status: "not_held", fencingToken: null, holder: null, others: [] });
  });
});

onEachStore("a callback is called with each request", async (client) => {
  const lease = await client.acquire("a");
  const told: string[] = [];
  lease.onReleaseRequested(({ reason: why }) => {
    told.push(why);
  });
  for (const why of ["one", "other"]) {
    assert.equal(
      (await client.requestRelease("a", { reason: why, gracePeriod: 1000 })).status,
      "still_held",
    );
    await eventually(() => told.at(-1) === why, `it is told ${why}`);
  }
  assert.deepEqual(told, ["one", "other"]);
  assert.throws(() => lease.onReleaseRequested(1 as never), TypeError);
  await lease.release();
  lease.onReleaseRequested(({ reason: why }) => {
    told.push(why);
  });
  assert.equal(
    (await client.requestRelease("a", { reason: "late", gracePeriod: 50 })).status,
    "not_held",
  );
  assert.equal(told.length, 2);
});

onEachStore("what an aborted wait was told is told again", async (client) => {
  const lease = await client.acquire("a");
  for (let turns = 0; turns < 8; turns += 1) {
    const asking = new AbortController();
    const returned = client.requestRelease("a", {
      reason: String(turns),
      gracePeriod: TEST_TIMEOUT,
      signal: asking.signal,
    });
    const waiting = new AbortController();
    const next = lease.releaseRequests({ signal: waiting.signal }).next();
    // No event is awaited: the abort is to come at another moment each time, before and after the news.
    for (let turn = 0; turn < turns; turn += 1) {
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    waiting.abort(new Error("given up"));
    let asked: ReleaseRequest | undefined;
    try {
      asked = (await next).value;
    } catch (error) {
      assert.equal((error as Error).message, "given up");
      // By an iterator of its own: the request is the lease's.
      asked = (await lease.releaseRequests().next()).value;
    }
    assert.equal(asked?.reason, String(turns));
    asking.abort(new Error("enough"));
    await assert.rejects(returned, { message: "enough" });
  }
  await lease.release();
});

onEachStore("with a signal that is aborted already nobody is asked", async (client) => {
  const lease = await client.acquire("a");
  const told: string[] = [];
  lease.onReleaseRequested(({ reason: why }) => {
    told.push(why);
  });
  const signal = AbortSignal.abort(new Error("enough"));
  const asking = client.requestRelease("a", { reason: "aborted", gracePeriod: 50, signal });
  await assert.rejects(asking, { message: "enough" });
  assert.equal(
    (await client.requestRelease("a", { reason: "asked", gracePeriod: 1000 })).status,
    "still_held",
  );
  await eventually(() => told.at(-1) === "asked", "it is told");
  assert.deepEqual(told, ["asked"]);
  const wrong = client.requestRelease("a", { reason: "now", gracePeriod: 50, signal: 1 as never });
  await assert.rejects(wrong, TypeError);
  await lease.release();
});

onEachStore("leaving the loop ends the wait", async (client) => {
  const lease = await client.acquire("a");
  const requests = lease.releaseRequests();
  const waiting = requests.next();
  await requests.return();
  assert.deepEqual(await waiting, { done: true, value: undefined });
  await lease.release();
});

onEachStore("whoever listens for requests keeps the lease", async (client) => {
  const asked = new Promise<string>((resolve) => {
    void (async (): Promise<void> => {
      const lease = await client.acquire("a", { ttl: "1h" });
      lease.onReleaseRequested(({ reason: why }) => {
        resolve(why);
        void lease.release();
      });
    })();
  });
  await eventually(async () => client.isLocked("a"), "it is taken");
  await collected();
  const returned = await client.requestRelease("a", { reason: "please", gracePeriod: "1m" });
  assert.deepEqual([returned.status, await asked], ["released", "please"]);
});

onEachStore("wrong requests are refused", async (client) => {
  for (const grace of [0, -1, NaN, "1x"]) {
    await assert.rejects(
      client.requestRelease("a", { reason: "now", gracePeriod: grace }),
      InvalidInputError,
    );
  }
  await assert.rejects(
    client.requestRelease("a", { reason: "x".repeat(257), gracePeriod: 100 }),
    InvalidInputError,
  );
  await assert.rejects(client.requestRelease("a", { gracePeriod: 100 } as never), TypeError);
});

test("a callback that throws keeps nobody from the news", async () => {
  const program = `
    import { connect } from "leasehold";
    const thrown = new Promise((resolve) =>
      process.on("uncaughtException", ({ message }) => resolve(message)),
    );
    const client = connect("memory://");
    const [a, b] = [await client.acquire("a"), await client.acquire("b")];
    a.onReleaseRequested(() => { throw new Error("not mine"); });
    const told = new Promise((resolve) => b.onReleaseRequested(({ reason: why }) => resolve(why)));
    const options = { reason: "please", gracePeriod: "1m" };
    const asking = [client.requestRelease("a", options), client.requestRelease("b", options)];
    console.log(await thrown, await told, await a.release(), await b.release());
    console.log((await Promise.all(asking)).map(({ status }) => status).join(" "));
  `;
  const { code, out, err } = await run(program);
  assert.deepEqual(
    [code, out, err],
    [0, "not mine please released released\nreleased released\n", ""],
  );
});

test("a listener in another process; it keeps none alive", async () => {
  const url = `sqlite://${folder()}/locks.db`;
  const client = connect(url);
  const program = `
    import { connect } from "leasehold";
    const lease = await connect(process.argv[1]).acquire("a");
    lease.onReleaseRequested(async ({ requester: by, reason: why }) => {
      console.log(by.pid, why, await lease.release());
      clearInterval(alive);
    });
    const alive = setInterval(() => {}, 1000);
  `;
  const holder = run(program, [url]);
  await eventually(() => client.isLocked("a"), "it is held there");
  const returned = await client.requestRelease("a", {
    reason: "please",
    gracePeriod: TEST_TIMEOUT,
  });
  assert.equal(returned.status, "released");
  const { code, out, err } = await holder;
  assert.deepEqual([code, out, err], [0, `${process.pid} please released\n`, ""]);
  const idle = await run(
    `import { connect } from "leasehold";
     (await connect(process.argv[1]).acquire("a")).onReleaseRequested(console.log);`,
    [url],
  );
  assert.deepEqual([idle.code, idle.out], [0, ""]);
  await client.close();
});

test("what is done to whom is in a file", async () => {
  const path = join(folder(), "audit.jsonl");
  const client = connect("memory://", { audit: path });
  await client.withLock("a", async () => {
    await client.requestRelease("a", { reason: "now", gracePeriod: 20 });
  });
  const lines = readFileSync(path, "utf8").trimEnd().split("\n");
  const events = lines.map((line) => JSON.parse(line) as { outcome: string; lock: string });
  assert.deepEqual(
    events.map(({ outcome, lock }) => [outcome, lock]),
    [
      ["started", "a"],
      ["still_held", "a"],
    ],
  );
  assert.throws(() => connect("memory://", { audit: join(path, "none") }), {
    code: "STORE_FAILED",
  });
  assert.throws(() => connect("memory://", { depth: 1 } as never), InvalidInputError);
});
