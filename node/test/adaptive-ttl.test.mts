/** The JavaScript API of AdaptiveTtl. The core's tests cover the estimates themselves. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import { AdaptiveTtl, InvalidInputError, LockTimeoutError, Manager, connect } from "leasehold";

import { STORES, waitUntilFree } from "./helpers.mjs";

for (const { name, skip, url } of STORES) {
  describe(`on ${name}`, { skip }, () => {
    test("the estimate follows the recorded hold times", async () => {
      await using client = connect(url());
      const adaptive = new AdaptiveTtl();
      assert.deepEqual([adaptive.estimate().ttl, adaptive.estimate().samples], [30_000, 0]);
      assert.match(adaptive.estimate().summary, /not enough samples/);
      const lock = adaptive.wrap(client.lock("report"));
      for (let round = 0; round < 5; round++) {
        await lock.withLock({ note: "a report" }, async (lease) => {
          assert.ok(lease.remaining > 10_000 && lease.remaining <= 30_000, `${lease.remaining}`);
          assert.equal((await client.inspect("report")).holders[0]?.client.note, "a report");
        });
      }
      const { ttl, wait, samples, holdP95 } = adaptive.estimate();
      assert.equal(samples, 5);
      assert.ok(ttl >= 1000 && ttl < 30_000 && wait >= 1000, `${ttl}, ${wait}`);
      assert.ok(holdP95 >= 0 && holdP95 <= ttl);
      const lease = await lock.acquire();
      assert.ok(lease.remaining <= ttl, `${lease.remaining}`);
      assert.equal(adaptive.estimate().samples, 5);
      await lease.release();
      assert.equal(await lease.release(), "already_released");
      assert.equal(adaptive.estimate().samples, 6);
      assert.equal(inspect(lock), '<AdaptiveLock "report">');
      assert.equal(inspect(adaptive), `<AdaptiveTtl: ${adaptive.estimate().summary}>`);
      await waitUntilFree(client, "report");
    });

    test("the estimated wait times out, unless a signal aborts first", async () => {
      await using client = connect(url());
      const adaptive = new AdaptiveTtl();
      for (let round = 0; round < 10; round++) {
        adaptive.recordWait(0);
        adaptive.recordHold("4s");
      }
      assert.ok(Math.abs(adaptive.estimate().ttl - 6000) < 1);
      assert.equal(adaptive.estimate().contention, 0);
      const lock = adaptive.wrap(client.lock("report"));
      await client.withLock("report", async () => {
        const { signal } = new AbortController();
        await assert.rejects(lock.acquire({ signal }), LockTimeoutError);
        const timeout = AbortSignal.timeout(20);
        await assert.rejects(
          lock.acquire({ signal: timeout }),
          (error) => error === timeout.reason,
        );
      });
      assert.ok(adaptive.estimate().contention > 0);
      await waitUntilFree(client, "report");
    });
  });
}

test("invalid arguments are rejected", async () => {
  await using client = connect("memory://");
  const adaptive = new AdaptiveTtl();
  // Bypasses the type checker, as a JavaScript caller can.
  const untyped = (value: unknown): never => value as never;
  assert.throws(() => adaptive.recordHold(-1), InvalidInputError);
  assert.throws(() => adaptive.recordWait(untyped({})), TypeError);
  assert.throws(() => adaptive.wrap(untyped("report")), TypeError);
  const lock = adaptive.wrap(client.lock("report"));
  await assert.rejects(lock.acquire(untyped({ ttl: 1 })), /ttl/);
  await assert.rejects(lock.acquire(untyped({ wait: 1 })), /wait/);
  const manager = new Manager({
    stores: { main: { url: "memory://" } },
    defaults: { store: "main" },
  });
  assert.equal(adaptive.estimate().samples, 0);
  // A manager's lock records samples too.
  await (await adaptive.wrap(manager.lock("a")).acquire()).release();
  await manager.close();
  assert.equal(adaptive.estimate().samples, 1);
});
