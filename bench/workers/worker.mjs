/** The Node worker, or with `--wasm` the WebAssembly worker. The protocol is in src/worker.rs. */

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

import { connect } from "../../examples/connect.mjs";

const require = createRequire(new URL("../../.cache/peers/node/package.json", import.meta.url));
const { Redis } = require("ioredis");
const { Mutex } = require("redis-semaphore");

const TTL = 30_000;

/** Each function connects, and returns one acquire/release cycle. */
const IMPLEMENTATIONS = {
  async leasehold(url) {
    const client = await connect(url, process.argv[2] === "--wasm");
    return async (name) => (await client.acquire(name, { ttl: TTL })).release();
  },
  "redis-semaphore"(url, tasks) {
    // Pipelining is its fastest setting for concurrent tasks, and delays a single task.
    const redis = new Redis(url, { enableAutoPipelining: tasks > 1 });
    return async (name) => {
      const mutex = new Mutex(redis, name, { lockTimeout: TTL });
      await mutex.acquire();
      await mutex.release();
    };
  },
};

const connected = {};
console.log("ready");
for await (const line of createInterface(process.stdin)) {
  const [implementation, url, tasks, millis] = line.split(" ");
  const cycle = (connected[[implementation, url, tasks]] ??= await IMPLEMENTATIONS[implementation](
    url,
    Number(tasks),
  ));
  const start = performance.now();
  let cycles = 0;
  const loop = async (_, index) => {
    for (; performance.now() - start < Number(millis); cycles++) {
      await cycle(`bench:${index}`);
    }
  };
  await Promise.all(Array.from({ length: Number(tasks) }, loop));
  console.log(String((cycles * 1000) / (performance.now() - start)));
}
