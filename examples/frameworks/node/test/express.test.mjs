/** express/server.mjs, in real processes. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { json } from "node:stream/consumers";

import { FOREVER, eventually, redisTest } from "./helpers.mjs";

async function startServer({ run, url }, env) {
  const defaults = { LEASEHOLD_URL: url, PORT: 0, LOCK_WAIT: "10m", WORK_MS: 0 };
  const server = run("express/server.mjs", { ...defaults, ...env });
  const [, port] = await server.printed(/listening on port (\d+)\n/);
  // Each request has its own connection, so that aborting it is a disconnect.
  async function call(method, path, signal) {
    const options = { host: "127.0.0.1", port, method, path, signal, agent: false };
    const [response] = await once(request(options).end(), "response");
    return { status: response.statusCode, headers: response.headers, body: await json(response) };
  }
  return {
    ...server,
    send: (id, signal) => call("POST", `/invoices/${id}/send`, signal),
    search: () => call("GET", "/search"),
  };
}

async function assertError(response, status, error) {
  const actual = await response;
  assert.deepEqual([actual.status, actual.body], [status, { error }]);
}

function waitForWaiters({ client }, name, count) {
  return eventually(async () => (await client.inspect(name)).waiterCount === count);
}

redisTest("a busy invoice is 409 on another server, and a loss is 503", async (fixture) => {
  const [slow, other] = await Promise.all([
    startServer(fixture, { WORK_MS: FOREVER }),
    startServer(fixture, { LOCK_WAIT: "2s" }),
  ]);
  const holder = slow.send(1);
  await slow.printed(/sending invoice 1/);
  await assertError(other.send(1), 409, "LOCK_TIMEOUT");
  assert.doesNotMatch(other.output.stdout, /sending/);
  assert.equal((await other.send(2)).status, 200);

  const lostToken = (await fixture.client.inspect("invoice:1")).holders[0].fencingToken;
  assert.ok(await fixture.client.forceRelease("invoice:1", { reason: "test" }));
  await assertError(holder, 503, "LOCK_LOST");
  assert.ok((await other.send(1)).body.fencingToken > lostToken);
});

redisTest("a request leaves the queue when its client disconnects", async (fixture) => {
  const server = await startServer(fixture);
  const lease = await fixture.client.acquire("invoice:1");
  const controller = new AbortController();
  const aborted = assert.rejects(server.send(1, controller.signal), { name: "AbortError" });
  await waitForWaiters(fixture, "invoice:1", 1);
  controller.abort();
  await aborted;
  await waitForWaiters(fixture, "invoice:1", 0);

  await lease.release();
  server.child.kill("SIGTERM");
  await server.succeeded();
  assert.doesNotMatch(server.output.stdout, /sending/);
});

redisTest("two servers share one rate limit", async (fixture) => {
  const servers = await Promise.all([startServer(fixture), startServer(fixture)]);
  const responses = await Promise.all([0, 1, 0, 1, 0, 1, 0, 1].map((it) => servers[it].search()));
  const statuses = responses.map(({ status }) => status).sort();
  assert.deepEqual(statuses, [200, 200, 200, 200, 200, 429, 429, 429]);
  const retryAfter = responses.find(({ status }) => status === 429).headers["retry-after"];
  assert.match(retryAfter, /^\d+$/);
  assert.ok(retryAfter >= 1 && retryAfter <= 61, retryAfter);
});

redisTest("a store outage is 503, and the server recovers", async (fixture) => {
  const server = await startServer(fixture, { LEASEHOLD_URL: fixture.proxyUrl });
  await fixture.fault("unplug");
  await Promise.all([
    assertError(server.send(1), 503, "STORE_UNAVAILABLE"),
    assertError(server.search(), 503, "STORE_UNAVAILABLE"),
  ]);
  assert.doesNotMatch(server.output.stdout, /sending/);
  await fixture.fault("plug");
  await eventually(async () => (await server.send(1)).status === 200);
});

redisTest("SIGTERM lets handlers finish, even if their client has gone", async (fixture) => {
  const { client } = fixture;
  const server = await startServer(fixture, { WORK_MS: 1000 });
  // Holding the locks keeps both requests in flight until the shutdown has begun.
  const leases = [await client.acquire("invoice:1"), await client.acquire("invoice:2")];
  const controller = new AbortController();
  const connected = server.send(1);
  const disconnected = server.send(2, controller.signal).catch(() => {});
  await waitForWaiters(fixture, "invoice:1", 1);
  await waitForWaiters(fixture, "invoice:2", 1);
  server.child.kill("SIGTERM");
  await server.printed(/shutting down/);
  await assert.rejects(server.send(3), { code: "ECONNREFUSED" });

  await leases[0].release();
  assert.equal((await connected).status, 200);
  await leases[1].release();
  await server.printed(/sending invoice 2/);
  controller.abort();
  await disconnected;
  await server.succeeded();
  assert.match(server.output.stdout, /sent invoice 2/);
  assert.equal(await client.isLocked("invoice:2"), false);
});
