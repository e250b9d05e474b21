/**
 * Aborting an acquire at any point leaves no holder or waiter.
 *
 * Every ttl is one hour, so a lock that becomes free was released and did not expire.
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { connect } from "leasehold";
import type { Client, Lease } from "leasehold";

import {
  STORES,
  blockEventLoop,
  waitUntilFree,
  waitForWaiters,
  scaled,
  seededRandom,
} from "./helpers.mjs";

const ITERATIONS = scaled(200, 1000);
const ttl = "1h";

/** Resolves to the attempt's lease or to its error. */
const outcome = (attempt: Promise<Lease>): Promise<Lease | unknown> =>
  attempt.catch((error: unknown) => error);

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    const storeTest = (name: string, body: (client: Client) => Promise<void>): void => {
      test(name, async () => {
        const client = connect(store.url());
        await body(client);
        await client.close(200);
      });
    };

    storeTest("an already aborted signal rejects with its reason", async (client) => {
      for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
        const reason = new Error(`reason ${iteration}`);
        const signal = AbortSignal.abort(reason);
        const attempt =
          iteration % 2 ? client.acquire("a", { ttl, signal }) : client.tryAcquire("a", { signal });
        await assert.rejects(attempt, (error: unknown) => error === reason);
      }
      assert.deepEqual(await client.list(), []);
    });

    storeTest("an aborted waiter leaves the queue", async (client) => {
      const first = await client.acquire("a", { ttl });
      const reason = new Error("aborted by the test");
      for (let iteration = 0; iteration < ITERATIONS; iteration += 50) {
        const controllers = Array.from({ length: 50 }, () => new AbortController());
        const attempt = controllers.map(({ signal }) =>
          outcome(client.acquire("a", { ttl, signal })),
        );
        if (iteration % 100 === 0) {
          await waitForWaiters(client, "a", 50);
        }
        controllers.forEach((controller) => controller.abort(reason));
        assert.ok((await Promise.all(attempt)).every((error) => error === reason));
        await waitForWaiters(client, "a", 0);
      }
      assert.ok(first.isHeld);
      assert.equal(await first.release(), "released");
      await waitUntilFree(client, "a");
    });

    storeTest("an abort releases an undelivered grant", async (client) => {
      const reason = new Error("aborted after the grant");
      let stillHeld = 0;
      for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
        const first = await client.acquire("a", { ttl });
        const controller = new AbortController();
        const attempt = outcome(client.acquire("a", { ttl, signal: controller.signal }));
        await waitForWaiters(client, "a");
        const releasing = first.release();
        // Other threads deliver the grant. Blocking the event loop keeps it in the completion queue
        // until the signal aborts.
        blockEventLoop(1);
        controller.abort(reason);
        assert.equal(await attempt, reason);
        await releasing;
        stillHeld += (await client.isLocked("a")) ? 1 : 0;
        await waitUntilFree(client, "a");
      }
      console.log(
        `${store.name}: the lock was briefly held after ${stillHeld} of ${ITERATIONS} aborts`,
      );
    });

    storeTest("an abort at a random time leaks no lock", async (client) => {
      const random = seededRandom();
      const reason = new Error("aborted by the test");
      const counts = { granted: 0, aborted: 0 };
      for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
        const controller = new AbortController();
        const attempt = outcome(client.acquire("a", { ttl, signal: controller.signal }));
        const yields = Math.floor(random() * 12);
        for (let i = 0; i < yields; i += 1) {
          await (i % 2 ? new Promise((resolve) => setImmediate(resolve)) : null);
        }
        controller.abort(reason);
        const result = await attempt;
        if (result === reason) {
          counts.aborted += 1;
        } else {
          counts.granted += 1;
          assert.equal(await (result as Lease).release(), "released");
        }
        if (iteration % 10 === 0) {
          await waitUntilFree(client, "a");
        }
      }
      await waitUntilFree(client, "a");
      assert.equal(counts.granted + counts.aborted, ITERATIONS);
      console.log(`${store.name}: ${counts.granted} granted, ${counts.aborted} aborted`);
    });

    storeTest("listeners do not accumulate on a long-lived signal", async (client) => {
      const { signal } = new AbortController();
      let [added, removed] = [0, 0];
      const { addEventListener, removeEventListener } = signal;
      signal.addEventListener = (...args: unknown[]): void => {
        added += 1;
        Reflect.apply(addEventListener, signal, args);
      };
      signal.removeEventListener = (...args: unknown[]): void => {
        removed += 1;
        Reflect.apply(removeEventListener, signal, args);
      };
      for (let iteration = 0; iteration < 20; iteration += 1) {
        const first = await client.acquire("a", { ttl, signal });
        const next = client.acquire("a", { ttl, signal });
        await waitForWaiters(client, "a");
        await first.release();
        await (await next).release();
      }
      assert.ok(added >= 20);
      assert.equal(added, removed);
    });

    storeTest("AbortSignal.timeout cancels an acquire", async (client) => {
      await using _ = await client.acquire("a", { ttl });
      const timeout = client.acquire("a", { ttl, signal: AbortSignal.timeout(20) });
      await assert.rejects(timeout, { name: "TimeoutError" });
      await waitForWaiters(client, "a", 0);
    });

    storeTest("aborts during rapid hand-offs do not affect other waiters", async (client) => {
      for (let round = 0; round < 10; round += 1) {
        const controllers = Array.from({ length: 20 }, () => new AbortController());
        const attempt = controllers.map(({ signal }) =>
          client.withLock("a", { ttl, signal }, () => null).catch((error: unknown) => error),
        );
        for (const controller of controllers.filter((_, n) => n % 3 === round % 3)) {
          controller.abort();
          await new Promise((resolve) => setImmediate(resolve));
        }
        const errors = (await Promise.all(attempt)).filter((result) => result !== null);
        assert.ok(errors.length <= 7, `${errors}`);
      }
      await waitUntilFree(client, "a");
    });
  });
}
