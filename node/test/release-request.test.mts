/**
 * The JavaScript API for sending and receiving release requests. The core's tests cover their
 * semantics in detail.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { type ReleaseRequest, type Client, InvalidInputError, connect } from "leasehold";

import {
  TEST_TIMEOUT,
  STORES,
  collectGarbage,
  eventually,
  tempDir,
  runScript,
} from "./helpers.mjs";

/** Defines one test per store. */
function onEachStore(name: string, body: (client: Client) => Promise<void>): void {
  for (const store of STORES) {
    test(`${store.name}: ${name}`, { skip: store.skip }, async () => {
      const client = connect(store.url());
      await body(client);
      await client.close(200);
    });
  }
}

onEachStore("a holder receives the request and releases", async (client) => {
  const lease = await client.acquire("a", { note: "holder note" });
  const requesting = client.requestRelease("a", {
    reason: "a newer one",
    gracePeriod: TEST_TIMEOUT,
  });
  for await (const request of lease.releaseRequests()) {
    assert.equal(request.reason, "a newer one");
    assert.equal(request.requester.language, "node");
    assert.equal(request.requester.pid, process.pid);
    assert.ok(request.gracePeriod > 0 && request.gracePeriod <= TEST_TIMEOUT);
    assert.ok(lease.isHeld);
    await lease.release();
  }
  const result = await requesting;
  assert.equal(result.status, "released");
  assert.equal(result.fencingToken, lease.fencingToken);
  assert.equal(result.holder?.note, "holder note");
  assert.deepEqual(await lease.releaseRequests().next(), { done: true, value: undefined });
});

onEachStore("a lease from tryAcquireEach receives requests for its own name", async (client) => {
  const busy = await client.acquire("a");
  const [busyResult, freeResult] = await client.tryAcquireEach(["a", "b"]);
  assert.ok(busyResult?.status === "rejected");
  assert.ok(freeResult?.status === "fulfilled");
  const next = freeResult.value.releaseRequests().next();
  const requesting = client.requestRelease("b", { reason: "only b", gracePeriod: TEST_TIMEOUT });
  assert.equal((await next).value?.reason, "only b");
  await freeResult.value.release();
  assert.equal((await requesting).status, "released");
  await busy.release();
});

onEachStore("a callback is called with each request", async (client) => {
  const lease = await client.acquire("a");
  const reasons: string[] = [];
  lease.onReleaseRequested(({ reason }) => {
    reasons.push(reason);
  });
  for (const reason of ["one", "other"]) {
    assert.equal(
      (await client.requestRelease("a", { reason, gracePeriod: 1000 })).status,
      "still_held",
    );
    await eventually(() => reasons.at(-1) === reason, `the request "${reason}" arrives`);
  }
  assert.deepEqual(reasons, ["one", "other"]);
  assert.throws(() => lease.onReleaseRequested(1 as never), TypeError);
  await lease.release();
  lease.onReleaseRequested(({ reason }) => {
    reasons.push(reason);
  });
  assert.equal(
    (await client.requestRelease("a", { reason: "late", gracePeriod: "50ms" })).status,
    "not_held",
  );
  assert.equal(reasons.length, 2);
});

onEachStore("aborting an iterator does not lose a request", async (client) => {
  const lease = await client.acquire("a");
  for (let delay = 0; delay < 8; delay += 1) {
    const requestController = new AbortController();
    const result = client.requestRelease("a", {
      reason: String(delay),
      gracePeriod: TEST_TIMEOUT,
      signal: requestController.signal,
    });
    const iteratorController = new AbortController();
    const next = lease.releaseRequests({ signal: iteratorController.signal }).next();
    // The delay varies so that the abort happens both before and after the request arrives.
    for (let tick = 0; tick < delay; tick += 1) {
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    iteratorController.abort(new Error("iterator aborted"));
    let request: ReleaseRequest | undefined;
    try {
      request = (await next).value;
    } catch (error) {
      assert.equal((error as Error).message, "iterator aborted");
      // A new iterator receives the request, because it is stored on the lease.
      request = (await lease.releaseRequests().next()).value;
    }
    assert.equal(request?.reason, String(delay));
    requestController.abort(new Error("request aborted"));
    await assert.rejects(result, { message: "request aborted" });
  }
  await lease.release();
});

onEachStore("no request is sent if the signal has already aborted", async (client) => {
  const lease = await client.acquire("a");
  const reasons: string[] = [];
  lease.onReleaseRequested(({ reason }) => {
    reasons.push(reason);
  });
  const signal = AbortSignal.abort(new Error("request aborted"));
  const requesting = client.requestRelease("a", { reason: "aborted", gracePeriod: "50ms", signal });
  await assert.rejects(requesting, { message: "request aborted" });
  assert.equal(
    (await client.requestRelease("a", { reason: "delivered", gracePeriod: 1000 })).status,
    "still_held",
  );
  await eventually(() => reasons.at(-1) === "delivered", "the request arrives");
  assert.deepEqual(reasons, ["delivered"]);
  const invalid = client.requestRelease("a", {
    reason: "now",
    gracePeriod: "50ms",
    signal: 1 as never,
  });
  await assert.rejects(invalid, TypeError);
  await lease.release();
});

onEachStore("return() ends a pending next()", async (client) => {
  const lease = await client.acquire("a");
  const requests = lease.releaseRequests();
  const waiting = requests.next();
  await requests.return();
  assert.deepEqual(await waiting, { done: true, value: undefined });
  await lease.release();
});

onEachStore("a request listener keeps the lease alive", async (client) => {
  const received = new Promise<string>((resolve) => {
    void (async (): Promise<void> => {
      const lease = await client.acquire("a", { ttl: "1h" });
      lease.onReleaseRequested(({ reason }) => {
        resolve(reason);
        void lease.release();
      });
    })();
  });
  await eventually(async () => client.isLocked("a"), "the lock is held");
  await collectGarbage();
  const result = await client.requestRelease("a", { reason: "please", gracePeriod: "1m" });
  assert.deepEqual([result.status, await received], ["released", "please"]);
});

onEachStore("invalid requests are rejected", async (client) => {
  for (const gracePeriod of [0, -1, NaN, "1x"]) {
    await assert.rejects(
      client.requestRelease("a", { reason: "now", gracePeriod }),
      InvalidInputError,
    );
  }
  await assert.rejects(
    client.requestRelease("a", { reason: "x".repeat(257), gracePeriod: 100 }),
    InvalidInputError,
  );
  await assert.rejects(client.requestRelease("a", { gracePeriod: 100 } as never), TypeError);
});

test("a callback that throws does not affect other listeners", async () => {
  const program = `
    import { connect } from "leasehold";
    const thrown = new Promise((resolve) =>
      process.on("uncaughtException", ({ message }) => resolve(message)),
    );
    const client = connect("memory://");
    const [a, b] = [await client.acquire("a"), await client.acquire("b")];
    a.onReleaseRequested(() => { throw new Error("listener failed"); });
    const received = new Promise((resolve) => b.onReleaseRequested(({ reason }) => resolve(reason)));
    const options = { reason: "please", gracePeriod: "1m" };
    const requests = [client.requestRelease("a", options), client.requestRelease("b", options)];
    console.log(await thrown, await received, await a.release(), await b.release());
    console.log((await Promise.all(requests)).map(({ status }) => status).join(" "));
  `;
  const { code, out, err } = await runScript(program);
  assert.deepEqual(
    [code, out, err],
    [0, "listener failed please released released\nreleased released\n", ""],
  );
});

test("a listener works across processes and does not prevent exit", async () => {
  const url = `sqlite://${tempDir()}/locks.db`;
  const client = connect(url);
  const program = `
    import { connect } from "leasehold";
    const lease = await connect(process.argv[1]).acquire("a");
    lease.onReleaseRequested(async ({ requester, reason }) => {
      console.log(requester.pid, reason, await lease.release());
      clearInterval(alive);
    });
    const alive = setInterval(() => {}, 1000);
  `;
  const holder = runScript(program, [url]);
  await eventually(() => client.isLocked("a"), "the child process holds the lock");
  const result = await client.requestRelease("a", {
    reason: "please",
    gracePeriod: TEST_TIMEOUT,
  });
  assert.equal(result.status, "released");
  const { code, out, err } = await holder;
  assert.deepEqual([code, out, err], [0, `${process.pid} please released\n`, ""]);
  const idle = await runScript(
    `import { connect } from "leasehold";
     (await connect(process.argv[1]).acquire("a")).onReleaseRequested(console.log);`,
    [url],
  );
  assert.deepEqual([idle.code, idle.out], [0, ""]);
  await client.close();
});

test("release requests are written to the audit log", async () => {
  const path = join(tempDir(), "audit.jsonl");
  const client = connect("memory://", { audit: path });
  await client.withLock("a", async () => {
    await client.requestRelease("a", { reason: "now", gracePeriod: "20ms" });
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
