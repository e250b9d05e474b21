/** A transport that throws, hangs or returns garbage gives a typed error, and never a grant. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { type RedisConnection, type RedisTransport, connect } from "leasehold-wasm";

import { waitForAbort, eventually, noRedis, waitUntilFree, redis } from "./helpers.mjs";
import { TRANSPORTS } from "./stores.mjs";

type Send = (...args: Parameters<RedisConnection["send"]>) => unknown;

const replyWith =
  (reply: unknown): Send =>
  async (commands) =>
    commands.map(() => reply);
const cyclic: unknown[] = [];
cyclic.push(cyclic);

const FAULTS: Record<string, [code: string, send: Send]> = {
  throws: ["STORE_UNAVAILABLE", () => assert.fail("broken")],
  "rejects with null": ["STORE_UNAVAILABLE", () => Promise.reject(null)],
  hangs: ["STORE_UNAVAILABLE", () => new Promise(() => {})],
  "returns nothing": ["STORE_UNAVAILABLE", () => undefined],
  "returns too few replies": ["STORE_UNAVAILABLE", async () => []],
  "returns too many replies": ["STORE_UNAVAILABLE", async () => Array(9).fill(1)],
  "returns an object": ["STORE_UNAVAILABLE", replyWith({ granted: true })],
  "returns true": ["STORE_UNAVAILABLE", replyWith(true)],
  "returns a cyclic array": ["STORE_UNAVAILABLE", replyWith(cyclic)],
  "returns a fractional token": ["STORE_UNAVAILABLE", replyWith(1.5)],
  "returns a negative token": ["STORE_FAILED", replyWith(-1)],
  "returns OK": ["STORE_FAILED", replyWith("OK")],
  "returns 1": ["STORE_FAILED", replyWith(1)],
  "returns null": ["STORE_FAILED", replyWith(null)],
  "returns an error": ["STORE_FAILED", replyWith({ error: "ERR a\r\n+OK" })],
};

/** A real transport whose `send` is replaced while `fault` returns a function. */
function faulty(fault: (real: Send) => Send | undefined): RedisTransport {
  return {
    open() {
      const real = TRANSPORTS.ioredis(redis?.direct ?? "").open();
      const send: Send = (...args) => real.send(...args);
      return { send: (...args) => (fault(send) ?? send)(...args) as never };
    },
  };
}

describe("a transport that", { concurrency: true }, () => {
  for (const [name, [code, send]] of Object.entries(FAULTS)) {
    test(`${name} fails an acquire`, async () => {
      const client = connect({ open: () => ({ send: send as never }) });
      await assert.rejects(client.acquire("x"), { code });
    });

    test(`${name} does not renew a lease`, { skip: noRedis }, async () => {
      let broken = false;
      const client = connect(faulty(() => (broken ? send : undefined)));
      const lease = await client.acquire(crypto.randomUUID(), { ttl: "5s" });
      broken = true;
      await eventually(() => lease.signal.aborted, "the loss");
      assert.equal(lease.isHeld, false);
    });
  }

  test("cannot be opened fails each call", async () => {
    const client = connect({ open: () => assert.fail("no socket") });
    await assert.rejects(client.acquire("x"), { code: "STORE_UNAVAILABLE", message: /no socket/ });
  });

  test("loses the reply of a grant leaves nothing held", { skip: noRedis }, async () => {
    const [lock, abort] = [crypto.randomUUID(), new AbortController()];
    let hung: AbortSignal | undefined;
    const hang =
      (real: Send): Send =>
      async (commands, signal) => {
        const replies = await real(commands, signal);
        if (!Array.isArray(replies) || typeof replies[0] !== "number") {
          return replies;
        }
        hung = signal;
        abort.abort("cancelled");
        return new Promise(() => {});
      };
    const client = connect(faulty((real) => (hung ? undefined : hang(real))));
    await assert.rejects(client.acquire(lock, { ttl: "1h", signal: abort.signal }), /cancelled/);
    await waitForAbort(hung!);
    await waitUntilFree(client, lock);
  });

  test("calls the client from `send` does not corrupt it", { skip: noRedis }, async () => {
    const abort = new AbortController();
    const client = connect(faulty(() => void abort.abort("cancelled")));
    await assert.rejects(client.acquire("reentrant", { signal: abort.signal }), /cancelled/);
    await client.withLock("reentrant", () => {});
  });
});
