/** shutdown/server.mjs, in real processes. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";

import { FOREVER, eventually, redisTest } from "./helpers.mjs";

redisTest("SIGTERM lets a request and background work finish", async ({ client, run, url }) => {
  // Holding the lock keeps the request in flight until the shutdown has begun.
  const report = await client.acquire("report");
  const server = run("shutdown/server.mjs", { LEASEHOLD_URL: url, PORT: 0, WORK_MS: 1000 });
  const [, port] = await server.printed(/listening on port (\d+)\n/);
  await server.printed(/writing index/);
  const responding = once(get({ host: "127.0.0.1", port, agent: false }), "response");
  await eventually(async () => (await client.inspect("report")).waiterCount === 1);
  server.child.kill("SIGTERM");
  await server.printed(/shutting down/);

  await report.release();
  const [response] = await responding;
  assert.equal(response.resume().statusCode, 200);
  await server.succeeded();
  assert.match(server.output.stdout, /wrote index/);
  assert.deepEqual(await client.list(), []);
});

redisTest("an idle server waits for its background work", async ({ client, run, url }) => {
  const server = run("shutdown/server.mjs", { LEASEHOLD_URL: url, PORT: 0, WORK_MS: 1000 });
  await server.printed(/writing index/);
  server.child.kill("SIGTERM");
  await server.succeeded();
  assert.match(server.output.stdout, /wrote index/);
  assert.deepEqual(await client.list(), []);
});

redisTest("work that outlasts the timeout does not keep the process alive", async (fixture) => {
  const env = { LEASEHOLD_URL: fixture.url, PORT: 0, WORK_MS: FOREVER, CLOSE_TIMEOUT: "10ms" };
  const server = fixture.run("shutdown/server.mjs", env);
  await server.printed(/writing index/);
  server.child.kill("SIGTERM");
  assert.deepEqual(await server.closed, [1, null]);
  assert.doesNotMatch(server.output.stdout, /wrote index/);
});
