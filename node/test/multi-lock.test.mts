/** The JavaScript API of multi-locks. The core's tests cover their semantics in detail. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import {
  type Client,
  InvalidInputError,
  LockLostError,
  LockTimeoutError,
  connect,
} from "leasehold";

import { STORES, waitForAbort, gc, eventually, waitUntilFree, waitForWaiters } from "./helpers.mjs";

const NAMES = ["d", "b", "a", "c"];

async function heldNames(client: Client): Promise<string[]> {
  return (await client.list()).map((info) => info.name);
}

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    test("withLocks holds all locks during the callback", async () => {
      const client = connect(store.url());
      const done = await client.withLocks(NAMES, { ttl: "20s" }, async (leases) => {
        assert.deepEqual(
          [...leases].map((lease) => lease.name),
          NAMES,
        );
        assert.deepEqual(await heldNames(client), NAMES.toSorted());
        assert.ok(leases.isHeld && leases.length === 4);
        assert.ok(leases.remaining > 15_000 && leases.remaining <= 20_000);
        for (const lease of leases) {
          assert.equal(
            (await client.inspect(lease.name)).holders[0]?.fencingToken,
            lease.fencingToken,
          );
        }
        leases.check("10s");
        await leases.extend("60s");
        assert.ok((leases.each[3]?.remaining ?? 0) > 50_000);
        assert.equal(await client.tryAcquireAll(["x", "a"]), null);
        assert.deepEqual(await heldNames(client), NAMES.toSorted(), "x must not stay held");
        assert.match(inspect(leases), /^<MultiLease of "d, b, a, c", held>$/);
        return leases;
      });
      assert.equal(await done.release(), "already_released");
      assert.deepEqual(await heldNames(client), []);
      assert.equal(done.lostReason, undefined);
      await client.close();
    });

    test("lock modes and per-lock options can be mixed", async () => {
      const client = connect(store.url());
      await using leases = await client.acquireAll(
        [
          client.rwlock("prices").read(),
          { lock: client.semaphore("slots", 5).permits(2), ttl: "50s" },
          { lock: "mutex", note: "mixed" },
        ],
        { ttl: "10s", wait: "5s" },
      );
      assert.deepEqual(
        [...leases].map((lease) => lease.mode),
        ["shared", "permits", "exclusive"],
      );
      assert.ok((leases.each[0]?.remaining ?? 0) <= 10_000);
      assert.ok((leases.each[1]?.remaining ?? 0) > 40_000);
      assert.equal((await client.inspect("mutex")).holders[0]?.client.note, "mixed");
    });

    test("destructured leases stay held and are released separately", async () => {
      const client = connect(store.url());
      const [first, second] = await client.acquireAll(["a", "b"]);
      assert.ok(first !== undefined && second !== undefined);
      for (let round = 0; round < 5; round += 1) {
        gc();
        await new Promise(setImmediate);
      }
      assert.deepEqual([first.isHeld, second.isHeld], [true, true]);
      assert.equal(await first.release(), "released");
      assert.deepEqual(await heldNames(client), ["b"]);
      assert.equal(await second.release(), "released");
      assert.deepEqual(await heldNames(client), []);
      await client.close();
    });

    test("a timeout or an abort leaves no lock held", async () => {
      const client = connect(store.url());
      const lease = await client.acquire("c");
      await assert.rejects(client.acquireAll(NAMES, { wait: 50 }), (error) => {
        assert.ok(error instanceof LockTimeoutError);
        return error.lock === "d, b, a, c";
      });
      const reason = new Error("aborted by the test");
      const abortedSignal = AbortSignal.abort(reason);
      await assert.rejects(client.acquireAll(NAMES, { signal: abortedSignal }), reason);
      const controller = new AbortController();
      const waiting = client.acquireAll(NAMES, { signal: controller.signal });
      await waitForWaiters(client, "c");
      controller.abort(reason);
      await assert.rejects(waiting, reason);
      await eventually(async () => (await heldNames(client)).join() === "c", "only c is held");
      const next = client.acquireAll(NAMES);
      await waitForWaiters(client, "c");
      await lease.release();
      assert.equal((await next).isHeld, true);
      await (await next).release();
      await client.close();
    });

    test("the loss of one lease is reported once and fails withLocks", async () => {
      const client = connect(store.url());
      const reasons: string[] = [];
      const short = { lock: "b", ttl: 300, renew: false };
      const body = client.withLocks(["a", short], async (leases) => {
        leases.onLost((reason) => reasons.push(reason));
        await waitForAbort(leases.signal);
        assert.ok(!leases.isHeld && leases.each[0]?.isHeld === true);
        assert.ok(leases.signal.reason instanceof LockLostError);
      });
      await assert.rejects(body, (error) => {
        assert.ok(error instanceof LockLostError);
        assert.equal(error.reason, "expired");
        assert.match(error.message, /"b"/);
        return true;
      });
      assert.deepEqual(reasons, ["expired"]);
      await waitUntilFree(client, "a");
      const callbackError = new Error("callback failed");
      const failing = client.withLocks(["a", short], () => {
        throw callbackError;
      });
      await assert.rejects(failing, callbackError);
      await client.close();
    });

    test("invalid arguments are rejected", async () => {
      const client = connect(store.url());
      const invalidLists: unknown[] = ["abc", 7, null, [7], [null], [{ lock: 7 }], [{ ttl: 5 }]];
      for (const locks of invalidLists) {
        await assert.rejects(client.acquireAll(locks as string[]), TypeError);
      }
      const withWait = [{ lock: "a", wait: 5 }] as unknown as string[];
      await assert.rejects(client.acquireAll(withWait), /wait/);
      const other = connect("memory://");
      await assert.rejects(client.acquireAll([other.lock("a")]), /another client/);
      const tooMany = Array.from({ length: 1001 }, (_, number) => String(number));
      for (const [names, pattern] of [
        [["a", "b", "a"], /in the list twice/],
        [["a", ""], /name/],
        [tooMany, /1001 locks at once/],
      ] as const) {
        await assert.rejects(client.acquireAll(names), (error) => {
          assert.ok(error instanceof InvalidInputError, String(error));
          return pattern.test(error.message);
        });
      }
      await assert.rejects(client.acquireAll(["a"], { wait: -1 }), InvalidInputError);
      await assert.rejects(client.withLocks(["a"], {}, 5 as never), /the callback is 5/);
      assert.deepEqual(await heldNames(client), []);
      const empty = await client.acquireAll([]);
      assert.deepEqual([empty.length, empty.isHeld], [0, true]);
      await empty.release();
      await client.close();
    });
  });
}
