/**
 * `contender.mjs URL NAME COUNT DIR ID [--wasm]` acquires a lock COUNT times. JavaScript cannot read the boot
 * clock, so under each lease it runs the program $STEP, which logs a critical section for the oracle.
 *
 * It prints `ready`, waits for a line on stdin, and prints `done` at the end.
 */

import { spawnSync } from "node:child_process";
import { once } from "node:events";
import process from "node:process";

import { connect } from "../../examples/connect.mjs";

const [url, name, count, dir, id, flag] = process.argv.slice(2);
const client = await connect(url, flag === "--wasm");

function section(lease) {
  const env = { ...process.env, LEASEHOLD_FENCING_TOKEN: String(lease.fencingToken) };
  const step = spawnSync(process.env.STEP, [dir, id], { env, stdio: "inherit" });
  if (step.status !== 0) {
    throw step.error ?? new Error(`$STEP exited with ${step.status}`);
  }
}

console.log("ready");
await once(process.stdin, "data");
process.stdin.pause();
for (let i = 0; i < Number(count); i++) {
  await client.withLock(name, { ttl: "30s" }, section);
}
console.log("done");
