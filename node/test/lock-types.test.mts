/** The JavaScript API of each lock type. testkit/scenarios covers their semantics. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import {
  DeadlockError,
  InvalidInputError,
  LockLostError,
  UnsupportedError,
  connect,
} from "leasehold";

import { STORES, waitForAbort, eventually, waitUntilFree, waitForWaiters } from "./helpers.mjs";

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    test("readers run concurrently, and a writer runs exclusively", async () => {
      const client = connect(store.url());
      const prices = client.rwlock("prices");
      let [reading, writing, peak] = [0, 0, 0];
      const read = () =>
        prices.read().withLock(async (lease) => {
          assert.equal(typeof lease.epoch, "number");
          peak = Math.max(peak, ++reading);
          assert.equal(writing, 0);
          await new Promise(setImmediate);
          reading -= 1;
        });
      const write = () =>
        prices.write().withLock({ ttl: "5s" }, async (lease) => {
          assert.deepEqual([++writing, reading, lease.epoch], [1, 0, undefined]);
          await new Promise(setImmediate);
          writing -= 1;
        });
      await Promise.all(Array.from({ length: 40 }, (_, n) => (n % 5 === 0 ? write() : read())));
      assert.ok(peak > 1, "readers must overlap");
      await waitUntilFree(client, "prices");
      await client.close();
    });

    test("an unfair lock is handed off within the process", async () => {
      const client = connect(store.url());
      const tokens: number[] = [];
      let active = 0;
      const work = async (): Promise<void> => {
        for (let round = 0; round < 20; round += 1) {
          await client.withLock("hot", { fair: false }, async (lease) => {
            assert.equal(++active, 1);
            tokens.push(lease.fencingToken);
            await new Promise(setImmediate);
            active -= 1;
          });
        }
      };
      await Promise.all(Array.from({ length: 8 }, work));
      const increments = tokens.slice(1).map((token, index) => token - (tokens[index] ?? 0));
      assert.equal(tokens.length, 160);
      assert.ok(
        increments.every((increment) => increment > 0),
        "fencing tokens must increase",
      );
      assert.ok(increments.includes(1), "expected at least one local hand-off");
      await assert.rejects(
        client.acquire("hot", { fair: false, owner: client.newOwner() }),
        UnsupportedError,
      );
      await waitUntilFree(client, "hot");
      await client.close();
    });

    test("DeadlockError describes the cycle", async () => {
      const client = connect(store.url());
      const [one, two] = [client.newOwner(), client.newOwner()];
      const held = await client.acquire("a", { owner: one });
      const other = await client.acquire("b", { owner: two });
      const waiting = client.acquire("b", { owner: one, note: "the first" });
      await waitForWaiters(client, "b");
      await assert.rejects(client.acquire("a", { owner: two }), (error) => {
        assert.ok(error instanceof DeadlockError);
        assert.match(error.cycle[0] ?? "", /waits for lock "a", held by node process/);
        assert.match(error.cycle[1] ?? "", /\(the first\) waits for lock "b"/);
        return error.cycle.length === 2;
      });
      await other.release();
      await (await waiting).release();
      await held.release();
      await client.close();
    });

    test("a semaphore limits concurrent callbacks", async () => {
      const client = connect(store.url());
      const slots = client.semaphore("slots", 3);
      let [active, peak] = [0, 0];
      const work = () =>
        slots.permits().withLock(async () => {
          peak = Math.max(peak, ++active);
          // The first three callers are granted immediately, and the rest as permits are released.
          await eventually(() => peak >= 3, "three callbacks are running");
          active -= 1;
        });
      await Promise.all(Array.from({ length: 12 }, work));
      assert.deepEqual([active, peak], [0, 3]);
      assert.equal(await slots.permits(3).withLock(() => "all"), "all");
      await waitUntilFree(client, "slots");
      await client.close();
    });

    test("invalid permit counts are rejected", async () => {
      const client = connect(store.url());
      for (const [count, capacity] of [
        [0, 3],
        [4, 3],
        [1, 0],
        [-1, 3],
        [1.5, 3],
        [2 ** 32, 3],
        [1, 2 ** 32],
      ] as const) {
        await assert.rejects(async () => {
          await client.semaphore("slots", capacity).permits(count).acquire();
        }, InvalidInputError);
      }
      assert.throws(() => client.semaphore("slots", "3" as unknown as number), TypeError);
      assert.throws(
        () => client.semaphore("slots", 3).permits(null as unknown as number),
        TypeError,
      );
      await client.close();
    });

    test("a lock is reentrant for its owner", async () => {
      const client = connect(store.url());
      const owner = client.newOwner();
      await client.withLock("a", { owner }, async (outer) => {
        await client.withLock("a", { owner }, (inner) =>
          assert.equal(inner.fencingToken, outer.fencingToken),
        );
        assert.equal(await client.tryAcquire("a"), null);
      });
      await waitUntilFree(client, "a");
      await client.close();
    });

    test("forceRelease revokes a lease", async () => {
      const client = connect(store.url());
      const reason = "a test";
      const body = async ({
        fencingToken: token,
        signal,
      }: {
        fencingToken: number;
        signal: AbortSignal;
      }) => {
        assert.equal(await client.forceRelease("a", { reason, fencingToken: token + 1 }), false);
        assert.equal(await client.forceRelease("a", { reason }), true);
        await waitForAbort(signal);
      };
      const lost = client.withLock("a", { ttl: 3000 }, body);
      await assert.rejects(
        lost,
        (error) => error instanceof LockLostError && error.reason === "revoked",
      );
      await assert.rejects(client.forceRelease("a", {} as { reason: string }), TypeError);
      await client.close();
    });
  });
}

test("util.inspect shows a lock's name", () => {
  const client = connect("memory://");
  assert.equal(inspect(client.rwlock("a").read()), '<Lock "a">');
});

test("deadlockSearchDepth is validated", () => {
  for (const deadlockSearchDepth of [0, 10_001, 1.5]) {
    assert.throws(() => connect("memory://", { deadlockSearchDepth }), InvalidInputError);
  }
  connect("memory://", { deadlockSearchDepth: 128 });
});
