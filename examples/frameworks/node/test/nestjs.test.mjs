/** nestjs/main.ts, compiled and in a real process. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";

import { eventually, redisTest } from "./helpers.mjs";

const cwd = join(import.meta.dirname, "..");
execFileSync("npx", ["--no", "--", "tsc", "--project", "nestjs"], { cwd, stdio: "inherit" });

redisTest("a busy invoice is 409, and SIGTERM lets a request finish", async (fixture) => {
  const { client, run, url } = fixture;
  const server = run("nestjs/dist/main.js", { LEASEHOLD_URL: url, PORT: 0, WORK_MS: 2000 });
  const [, address] = await server.printed(/listening on (\S+)\n/);
  const send = (id) => fetch(`${address}/invoices/${id}/send`, { method: "POST" });

  const busy = await client.withLock("invoice:1", () => send(1));
  assert.deepEqual([busy.status, await busy.json()], [409, { error: "LOCK_TIMEOUT" }]);

  const inFlight = send(2);
  await eventually(() => client.isLocked("invoice:2"));
  server.child.kill("SIGTERM");
  assert.equal((await inFlight).status, 201);
  await server.closed;
  assert.equal(await client.isLocked("invoice:2"), false);
});
