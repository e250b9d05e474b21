/**
 * The demo's JavaScript contender: `contender.mjs LOCK URL DIRECTORY ID`, with `oracle-step` on PATH.
 * It uses the WebAssembly package if ID starts with `wasm`, and otherwise the Node package.
 *
 * It reads one command per line from stdin, and reports one event per line on stdout. `oracle-step`
 * reads a counter and writes the next value a little later, so it is correct only under the lock. It
 * also logs the critical section, using a clock that JavaScript cannot read.
 */

import { spawnSync } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";

import { connect } from "./connect.mjs";

const [lock, url, directory, id] = process.argv.slice(2);
const client = await connect(url, id.startsWith("wasm"));
const commands = createInterface({ input: process.stdin })[
  Symbol.asyncIterator
]();
const nextCommand = async () => (await commands.next()).value;

while ((await nextCommand()) === "take") {
  console.log("waits");
  const lease = await client.acquire(lock, { ttl: "2s" });
  try {
    console.log(`held ${lease.fencingToken}`);
    if ((await nextCommand()) !== "write") {
      break;
    }
    // The process may have been paused while it waited for the command, so check the lease first.
    if (lease.isHeld) {
      const env = { ...process.env, LEASEHOLD_FENCING_TOKEN: String(lease.fencingToken) };
      const step = spawnSync("oracle-step", [directory, id, "--hold-ms", "20"], {
        env,
        stdio: "inherit",
      });
      if (step.status !== 0) {
        throw step.error ?? new Error(`oracle-step exited with ${step.status}`);
      }
      console.log(`wrote ${lease.fencingToken}`);
    } else {
      console.log(`refused ${lease.fencingToken} ${lease.lostReason}`);
    }
  } finally {
    await lease.release();
  }
}
