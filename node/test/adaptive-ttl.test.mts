/**
 * A ttl from a lock's history. Its numbers are shown in core/src/recipes; here it is what JavaScript makes
 * of them.
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import { AdaptiveTtl, InvalidInputError, LockTimeoutError, Manager, connect } from "leasehold";

import { STORES, nothingLeft } from "./helpers.mjs";

for (const { name, skip, url } of STORES) {
  describe(`on ${name}`, { skip }, () => {
    test("it follows what is taken", async () => {
      await using client = connect(url());
      const reports = new AdaptiveTtl();
      assert.deepEqual([reports.estimate().ttl, reports.estimate().samples], [30_000, 0]);
      assert.match(reports.estimate().summary, /not enough samples/);
      const report = reports.wrap(client.lock("report"));
      for (let round = 0; round < 5; round++) {
        await report.withLock({ note: "a report" }, async (lease) => {
          assert.ok(lease.remaining > 25_000 && lease.remaining <= 30_000, `${lease.remaining}`);
          assert.equal((await client.inspect("report")).holders[0]?.client.note, "a report");
        });
      }
      const { ttl, wait, samples: holds, holdP95: hold } = reports.estimate();
      assert.deepEqual([ttl, wait, holds], [1000, 1000, 5]);
      assert.ok(hold >= 0 && hold <= 1000);
      const lease = await report.acquire();
      assert.ok(lease.remaining > 0 && lease.remaining <= 1000, `${lease.remaining}`);
      assert.equal(reports.estimate().samples, 5);
      await lease.release();
      assert.equal(await lease.release(), "already_released");
      assert.equal(reports.estimate().samples, 6);
      assert.equal(inspect(report), '<AdaptiveLock "report">');
      assert.equal(inspect(reports), `<AdaptiveTtl: ${reports.estimate().summary}>`);
      await nothingLeft(client, "report");
    });

    test("the chosen wait runs out, and a signal ends it before", async () => {
      await using client = connect(url());
      const reports = new AdaptiveTtl();
      for (let round = 0; round < 10; round++) {
        reports.recordWait(0);
        reports.recordHold("4s");
      }
      assert.ok(Math.abs(reports.estimate().ttl - 6000) < 1);
      assert.equal(reports.estimate().contention, 0);
      const report = reports.wrap(client.lock("report"));
      await client.withLock("report", async () => {
        const { signal } = new AbortController();
        await assert.rejects(report.acquire({ signal }), LockTimeoutError);
        const ended = AbortSignal.timeout(20);
        await assert.rejects(report.acquire({ signal: ended }), (error) => error === ended.reason);
      });
      assert.ok(reports.estimate().contention > 0);
      await nothingLeft(client, "report");
    });
  });
}

test("what is wrong is said", async () => {
  await using client = connect("memory://");
  const reports = new AdaptiveTtl();
  // What TypeScript would refuse, and JavaScript doesn't.
  const wrong = (value: unknown): never => value as never;
  assert.throws(() => reports.recordHold(-1), InvalidInputError);
  assert.throws(() => reports.recordWait(wrong({})), TypeError);
  assert.throws(() => reports.wrap(wrong("report")), TypeError);
  const report = reports.wrap(client.lock("report"));
  await assert.rejects(report.acquire(wrong({ ttl: 1 })), /ttl/);
  await assert.rejects(report.acquire(wrong({ wait: 1 })), /wait/);
  const manager = new Manager({
    stores: { main: { url: "memory://" } },
    defaults: { store: "main" },
  });
  assert.equal(reports.estimate().samples, 0);
  // A manager's lock has a history, too.
  await (await reports.wrap(manager.lock("a")).acquire()).release();
  await manager.close();
  assert.equal(reports.estimate().samples, 1);
});
