/**
 * Aborting a campaign, barrier, latch or multi-lock at any point leaves no holder or waiter.
 *
 * Every ttl is one hour, so a lock that becomes free was released and did not expire.
 */

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { join } from "node:path";
import { describe, test } from "node:test";

import { connect } from "leasehold";
import type { Client, Leader, Lease, MultiLease } from "leasehold";

import {
  PACKAGE_DIR,
  STORES,
  blockEventLoop,
  eventually,
  waitUntilFree,
  waitForWaiters,
  scaled,
  seededRandom,
  runScript,
  leaderValue,
} from "./helpers.mjs";

const ITERATIONS = scaled(40, 200);
const ttl = "1h";
const reason = new Error("aborted by the test");

/** Abortable operations that all need the lock "a". */
const OPERATIONS: readonly [
  string,
  (client: Client, signal: AbortSignal) => Promise<Lease | MultiLease>,
][] = [
  ["a campaign", (client, signal) => client.election("a").campaign({ value: "v", ttl, signal })],
  ["a multi-lock", (client, signal) => client.acquireAll(["b", "a", "c"], { ttl, signal })],
];

/** Resolves to the promise's value or to its error. */
const outcome = (attempt: Promise<unknown>): Promise<unknown> =>
  attempt.catch((error: unknown) => error);

/** Yields `count` times, alternating between a microtask and an event loop iteration. */
async function yieldTimes(count: number): Promise<void> {
  for (let i = 0; i < count; i += 1) {
    await (i % 2 ? new Promise((resolve) => setImmediate(resolve)) : null);
  }
}

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    const storeTest = (
      name: string,
      body: (client: Client, other: Client) => Promise<void>,
    ): void => {
      test(name, async () => {
        const url = store.name === "memory" ? `memory://${crypto.randomUUID()}` : store.url();
        const [client, other] = [connect(url), connect(url)];
        await body(client, other);
        await Promise.all([client.close(200), other.close(200)]);
      });
    };
    const waitUntilEmpty = (client: Client): Promise<void> =>
      eventually(async () => (await client.list()).length === 0, "all locks are free");

    storeTest("an already aborted signal rejects every call", async (client) => {
      const signal = AbortSignal.abort(reason);
      const guard = await client.doubleBarrier("in", 1).enter({ ttl });
      const calls = [
        ...OPERATIONS.map(([, acquire]) => acquire(client, signal)),
        client.election("a").tryCampaign({ signal }),
        client
          .election("a")
          .withLeadership({ signal }, () => assert.fail("the leader callback must not run")),
        client.election("a").leader({ signal }),
        client.election("a").observe({ signal }).next(),
        client.countDownLatch("l", 1).wait({ signal }),
        client.doubleBarrier("a", 1).enter({ signal }),
        client
          .doubleBarrier("a", 1)
          .withBarrier({ signal }, () => assert.fail("the barrier callback must not run")),
        client.tryAcquireEach(["a"], { signal }),
        client.tryAcquireAll(["a"], { signal }),
      ];
      for (const call of calls) {
        assert.equal(await outcome(call), reason);
      }
      assert.equal(await outcome(guard.leave({ signal })), reason);
      await waitUntilEmpty(client);
      assert.equal(await client.election("a").leader(), null);
    });

    for (const [name, acquire] of OPERATIONS) {
      storeTest(`aborting ${name} while it waits leaves the queue`, async (client) => {
        const first = await client.acquire("a", { ttl });
        for (let iteration = 0; iteration < ITERATIONS; iteration += 20) {
          const controllers = Array.from({ length: 20 }, () => new AbortController());
          const attempt = controllers.map(({ signal }) => outcome(acquire(client, signal)));
          if (iteration % 40 === 0) {
            await waitForWaiters(client, "a", 20);
          }
          controllers.forEach((controller) => controller.abort(reason));
          assert.ok((await Promise.all(attempt)).every((error) => error === reason));
          await waitForWaiters(client, "a", 0);
        }
        assert.ok(first.isHeld);
        await first.release();
        await waitUntilEmpty(client);
      });

      storeTest(`aborting ${name} releases an undelivered grant`, async (client, other) => {
        let stillHeld = 0;
        for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
          const first = await client.acquire("a", { ttl });
          const controller = new AbortController();
          const attempt = outcome(acquire(client, controller.signal));
          await waitForWaiters(client, "a");
          const releasing = first.release();
          // Other threads deliver the grant. Blocking the event loop keeps it in the completion
          // queue until the signal aborts.
          blockEventLoop(2);
          controller.abort(reason);
          assert.equal(await attempt, reason);
          await releasing;
          stillHeld += (await client.isLocked("a")) ? 1 : 0;
          await waitUntilEmpty(client);
        }
        assert.equal(await other.election("a").leader(), null);
        console.log(
          `${store.name}: ${name} was briefly held after ${stillHeld} of ${ITERATIONS} aborts`,
        );
      });

      storeTest(`aborting ${name} at a random time leaks no lock`, async (client, other) => {
        const random = seededRandom();
        const counts = { granted: 0, aborted: 0 };
        for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
          const first = random() < 0.5 ? await other.acquire("a", { ttl }) : null;
          const controller = new AbortController();
          const attempt = outcome(acquire(client, controller.signal));
          await yieldTimes(Math.floor(random() * 8));
          const releasing = first?.release();
          await yieldTimes(Math.floor(random() * 8));
          controller.abort(reason);
          const result = await attempt;
          await releasing;
          if (result === reason) {
            counts.aborted += 1;
          } else {
            counts.granted += 1;
            assert.equal(await (result as Lease).release(), "released");
          }
          if (iteration % 10 === 0) {
            await waitUntilEmpty(client);
          }
        }
        await waitUntilEmpty(client);
        assert.equal(await other.election("a").leader(), null);
        assert.equal(counts.granted + counts.aborted, ITERATIONS);
        console.log(`${store.name}: ${name}: ${counts.granted} granted, ${counts.aborted} aborted`);
      });
    }

    storeTest("aborting tryAcquireEach at a random time leaks no lock", async (client) => {
      const random = seededRandom();
      for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
        const controller = new AbortController();
        const attempt = outcome(
          client.tryAcquireEach(["a", "b"], { ttl, signal: controller.signal }),
        );
        await yieldTimes(Math.floor(random() * 8));
        controller.abort(reason);
        const result = await attempt;
        if (result !== reason) {
          for (const entry of result as PromiseFulfilledResult<Lease | null>[]) {
            assert.equal(await entry.value?.release(), "released");
          }
        }
        await waitUntilEmpty(client);
      }
    });

    storeTest(
      "aborting a barrier entry at a random time leaks no permit",
      async (client, other) => {
        const random = seededRandom();
        const counts = { entered: 0, aborted: 0 };
        for (let iteration = 0; iteration < ITERATIONS; iteration += 1) {
          const controller = new AbortController();
          const first = outcome(
            client.doubleBarrier("b", 2).enter({ ttl, signal: controller.signal }),
          );
          const secondController = new AbortController();
          const second = outcome(
            other.doubleBarrier("b", 2).enter({ ttl, signal: secondController.signal }),
          );
          await yieldTimes(Math.floor(random() * 40));
          controller.abort(reason);
          const result = await first;
          counts[result === reason ? "aborted" : "entered"] += 1;
          // The second party has entered if the first one did, even briefly. Otherwise it is still
          // waiting.
          secondController.abort(reason);
          for (const guard of [result, await second]) {
            await (guard === reason ? undefined : (guard as Lease).release());
          }
          await waitUntilEmpty(client);
        }
        console.log(`${store.name}: ${counts.entered} entered, ${counts.aborted} aborted`);
      },
    );

    storeTest("aborting leave does not block the other parties", async (client, other) => {
      for (let iteration = 0; iteration < ITERATIONS / 10; iteration += 1) {
        const enter = (member: Client) => member.doubleBarrier("b", 2).enter({ ttl });
        const [first, second] = await Promise.all([enter(client), enter(other)]);
        const controller = new AbortController();
        const leaving = outcome(first.leave({ signal: controller.signal }));
        await yieldTimes(iteration);
        controller.abort(reason);
        assert.equal(await leaving, reason);
        await second.leave({ wait: "60s" });
        await waitUntilEmpty(client);
      }
    });

    storeTest(
      "a latch wait can be aborted before or while the latch opens",
      async (client, other) => {
        const random = seededRandom();
        const closedLatch = client.countDownLatch("never", 1);
        const controllers = Array.from({ length: 50 }, () => new AbortController());
        const waiting = controllers.map(({ signal }) => outcome(closedLatch.wait({ signal })));
        await yieldTimes(4);
        controllers.forEach((controller) => controller.abort(reason));
        assert.ok((await Promise.all(waiting)).every((error) => error === reason));
        for (let iteration = 0; iteration < ITERATIONS / 4; iteration += 1) {
          const latch = client.countDownLatch(`l${iteration}`, 1);
          const controller = new AbortController();
          const wait = outcome(latch.wait({ signal: controller.signal }));
          const countingDown = other.countDownLatch(`l${iteration}`, 1).countDown();
          await yieldTimes(Math.floor(random() * 12));
          controller.abort(reason);
          assert.ok([true, reason].includes((await wait) as true));
          assert.equal(await countingDown, 0);
          await latch.wait();
        }
        const timeout = closedLatch.wait({ signal: AbortSignal.timeout(20) });
        await assert.rejects(timeout, { name: "TimeoutError" });
        const watch = async (): Promise<void> => {
          for await (const _ of client.election("a").observe({ signal: AbortSignal.timeout(20) }));
        };
        await assert.rejects(watch(), { name: "TimeoutError" });
      },
    );

    storeTest("an observer can be aborted during a change", async (client, other) => {
      const random = seededRandom();
      const leadership = await client.election("e").campaign({ value: "0", ttl });
      for (let iteration = 1; iteration < ITERATIONS / 2; iteration += 1) {
        const controller = new AbortController();
        const observer = other.election("e").observe({ signal: controller.signal });
        assert.equal(leaderValue((await observer.next()).value), String(iteration - 1));
        const next = outcome(observer.next());
        const proclaimed = leadership.proclaim(String(iteration));
        await yieldTimes(Math.floor(random() * 12));
        controller.abort(reason);
        const result = await next;
        if (result !== reason) {
          const { value } = result as IteratorResult<Leader>;
          assert.equal(leaderValue(value), String(iteration));
        }
        await proclaimed;
      }
      await leadership.resign();
      await waitUntilFree(client, "e");
    });

    storeTest("listeners do not accumulate on a long-lived signal", async (client, other) => {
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
      const leadership = await other.election("e").campaign({ value: "0", ttl });
      const observer = client.election("e").observe({ signal });
      await observer.next();
      for (let iteration = 1; iteration < 20; iteration += 1) {
        const change = observer.next();
        const latch = client.countDownLatch(`l${iteration}`, 1);
        const wait = latch.wait({ signal });
        await leadership.proclaim(String(iteration));
        await latch.countDown();
        await Promise.all([change, wait]);
      }
      await leadership.resign();
      // The two waits of each round share one listener.
      assert.ok(added >= 19, `${added}`);
      assert.equal(added, removed);
    });

    storeTest("waits that share a signal share its listener", async (client) => {
      const warnings: string[] = [];
      const onWarning = ({ name }: Error): unknown => warnings.push(name);
      process.on("warning", onWarning);
      const first = await client.acquire("a", { ttl });
      const controller = new AbortController();
      const { signal } = controller;
      // Node warns if a signal has more than ten listeners.
      const waits = Array.from({ length: 11 }, () => outcome(client.acquire("a", { ttl, signal })));
      await waitForWaiters(client, "a", 11);
      assert.equal(getEventListeners(signal, "abort").length, 1);
      controller.abort(reason);
      assert.ok((await Promise.all(waits)).every((error) => error === reason));
      assert.equal(getEventListeners(signal, "abort").length, 0);
      process.off("warning", onWarning);
      assert.ok(!warnings.includes("MaxListenersExceededWarning"));
      await first.release();
      await waitUntilEmpty(client);
    });
  });
}

test("a cancel that throws does not prevent other cancellations", async () => {
  // The native table never throws from cancel(), so the test replaces it. Even ids are pending.
  const program = `
    import { once } from "node:events";
    import { createRequire } from "node:module";
    const { awaitDone, table } = createRequire("/")(process.argv[1]);
    table.cancel = (id) => { if (id === 4) throw new Error("cancel failed"); };
    const abort = new AbortController();
    awaitDone(4, [abort.signal]);
    const other = awaitDone(2, [abort.signal]);
    const thrown = once(process, "uncaughtException");
    abort.abort();
    console.log(await other, (await thrown)[0].message);
  `;
  const result = await runScript(program, [join(PACKAGE_DIR, "dist", "dispatcher.js")]);
  assert.deepEqual(result, { code: 0, out: "undefined cancel failed\n", err: "" });
});
