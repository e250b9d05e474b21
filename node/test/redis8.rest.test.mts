/** A store without fencing tokens, which needs Redis 8.4. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";

import { connect } from "leasehold";

import { eventually, tempDir } from "./helpers.mjs";

const REDIS_8 = join(process.env["LEASEHOLD_SERVERS"] ?? "", "redis8", "bin", "redis-server");
const noRedis8 = !existsSync(REDIS_8) && `${REDIS_8} is missing: make servers`;

test("reading the fencing token fails with lua=no", { skip: noRedis8 }, async (context) => {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address() as AddressInfo;
  await once(probe.close(), "close");
  const args = ["--bind", "127.0.0.1", "--port", String(port), "--dir", tempDir()];
  const server = spawn(REDIS_8, args, { stdio: "ignore" });
  context.after(() => server.kill("SIGKILL"));
  await using client = connect(`redis://127.0.0.1:${port}?lua=no`);
  await eventually(
    () =>
      client.ping().then(
        () => true,
        () => false,
      ),
    "the server responds",
  );
  await using lease = await client.acquire("a");
  assert.throws(() => lease.fencingToken, { code: "UNSUPPORTED", lock: "a" });
  assert.equal(inspect(lease), '<Lease of "a", held>');
});
