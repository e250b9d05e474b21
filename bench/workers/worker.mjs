/** The Node worker, or with `--wasm` the WebAssembly worker. The protocol is in src/worker.rs. */

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

import { connect } from "../../examples/connect.mjs";

const require = createRequire(new URL("../../.cache/peers/node/package.json", import.meta.url));
const { Redis } = require("ioredis");
const { Mutex } = require("redis-semaphore");
const { default: Redlock } = require("redlock");
const { RateLimiterRedis } = require("rate-limiter-flexible");

const TTL = 30_000;
const HOLD_TIME = 2;
/** Permits per second. No task reaches this limit. */
const LIMIT = 100_000;

/** Each function connects, and returns one cycle: an acquire and release, or a rate limiter's decision. */
const IMPLEMENTATIONS = {
  async leasehold(url) {
    const client = await connect(url, process.argv[2] === "--wasm");
    return async (name, hold) => {
      const lease = await client.acquire(name, { ttl: TTL });
      hold?.();
      await lease.release();
    };
  },
  "redis-semaphore"(url, enableAutoPipelining, retryInterval) {
    const redis = new Redis(url, { enableAutoPipelining });
    return async (name, hold) => {
      const mutex = new Mutex(redis, name, { lockTimeout: TTL, retryInterval });
      await mutex.acquire();
      hold?.();
      await mutex.release();
    };
  },
  redlock(url, enableAutoPipelining, retryDelay) {
    const settings = { retryCount: -1, ...(retryDelay && { retryDelay, retryJitter: 0 }) };
    const redlock = new Redlock([new Redis(url, { enableAutoPipelining })], settings);
    // Only `using` renews the lock, as the other libraries do.
    return (name, hold) => redlock.using([name], TTL, () => hold?.());
  },
  async "leasehold-limiter"(url) {
    const [client, limiters] = [await connect(url, false), {}];
    return (name) => (limiters[name] ??= client.rateLimiter(name, LIMIT, "1s")).tryAcquire();
  },
  "rate-limiter-flexible"(url, enableAutoPipelining) {
    const storeClient = new Redis(url, { enableAutoPipelining });
    const limiter = new RateLimiterRedis({ storeClient, points: LIMIT, duration: 1 });
    return (name) => limiter.consume(name);
  },
};

/** Returns the seconds of each wait. */
async function contend(cycle, millis) {
  const waits = [];
  // A timer has a resolution of a millisecond, which is half of the hold time.
  const neverNotified = new Int32Array(new SharedArrayBuffer(4));
  const deadline = performance.now() + millis;
  while (performance.now() < deadline) {
    const began = performance.now();
    await cycle("hot", () => {
      waits.push((performance.now() - began) / 1000);
      Atomics.wait(neverNotified, 0, 0, HOLD_TIME);
    });
  }
  return waits;
}

const connected = {};
console.log("ready");
for await (const line of createInterface(process.stdin)) {
  const [implementation, url, tasks, millis] = line.split(" ");
  const [library, setting] = implementation.split("+");
  const retryDelay = setting === "1ms" ? 1 : undefined;
  const open = () => IMPLEMENTATIONS[library](url, setting === "pipelining", retryDelay);
  const cycle = (connected[[implementation, url]] ??= await open());
  if (tasks === "contend") {
    console.log((await contend(cycle, Number(millis))).join(" "));
    continue;
  }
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
