/**
 * The JavaScript API of elections, latches, barriers and tryAcquireEach. The core's tests and the
 * scenarios cover their semantics in detail.
 */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import {
  DeadlockError,
  InvalidInputError,
  LockLostError,
  LockTimeoutError,
  connect,
} from "leasehold";
import type { Client, Leader, Lease } from "leasehold";

import {
  STORES,
  waitForAbort,
  eventually,
  waitUntilFree,
  waitForWaiters,
  leaderValue,
} from "./helpers.mjs";

const ttl = "1h";

const tokenAndValue = (leader: Leader | null | undefined): [number, string] | null =>
  leader == null ? null : [leader.fencingToken, leaderValue(leader) ?? ""];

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

    storeTest("an observer sees each leader and its value", async (client, other) => {
      const observed: ([number, string] | null)[] = [];
      const tokens: number[] = [];
      const waitForChanges = async (count: number): Promise<void> =>
        eventually(() => observed.length >= count, `${count} changes`);
      const watch = (async () => {
        for await (const leader of other.election("e").observe()) {
          observed.push(tokenAndValue(leader));
          if (leaderValue(leader) === "the end") {
            return leader;
          }
        }
        return null;
      })();
      await waitForChanges(1);
      const done = await client
        .election("e")
        .withLeadership({ value: "one", ttl }, async (leadership) => {
          await waitForChanges(2);
          tokens.push(leadership.fencingToken);
          assert.ok(leadership.isLeader && leadership.isHeld && !leadership.signal.aborted);
          assert.deepEqual(tokenAndValue(await other.election("e").leader()), [
            leadership.fencingToken,
            "one",
          ]);
          assert.equal(
            (await client.inspect("e")).holders[0]?.fencingToken,
            leadership.fencingToken,
          );
          assert.equal(await client.election("e").tryCampaign({ value: "two" }), null);
          await leadership.proclaim(Buffer.from("two"));
          await waitForChanges(3);
          assert.match(inspect(leadership), /^<Leadership of "e", fencing token \d+, held>$/);
          return "done";
        });
      assert.equal(done, "done");
      await waitForChanges(4);
      const [first = 0] = tokens;
      assert.deepEqual(observed, [null, [first, "one"], [first, "two"], null]);
      await using last = await client.election("e").campaign({ value: "the end", note: "last" });
      assert.ok(last.fencingToken > first);
      const leader = await watch;
      assert.deepEqual(tokenAndValue(leader), [last.fencingToken, "the end"]);
      assert.deepEqual([leader?.client.language, leader?.client.note], ["node", "last"]);
      assert.equal(leader?.client.pid, process.pid);
    });

    storeTest("await using resigns", async (client, other) => {
      {
        await using leadership = await client.election("e").campaign({ ttl });
        assert.equal(
          tokenAndValue(await other.election("e").leader())?.[0],
          leadership.fencingToken,
        );
      }
      assert.equal(await other.election("e").leader(), null);
      await waitUntilFree(other, "e");
      const next = await other.election("e").campaign({ ttl });
      assert.equal(await next.resign(), "released");
      assert.equal(await next.resign(), "already_released");
      assert.deepEqual([next.isLeader, next.lostReason], [false, undefined]);
    });

    storeTest(
      "withLeadership throws if leadership is lost or the callback fails",
      async (client, other) => {
        const body = client
          .election("e")
          .withLeadership({ value: "a", ttl: "3s" }, async (leadership) => {
            assert.equal(await other.forceRelease("e", { reason: "a test" }), true);
            await waitForAbort(leadership.signal);
            assert.equal(leadership.isLeader, false);
            await assert.rejects(leadership.proclaim("still here"), LockLostError);
          });
        await assert.rejects(body, (error) => {
          return error instanceof LockLostError && error.reason === "revoked" && error.lock === "e";
        });
        assert.equal(await other.election("e").leader(), null);
        const callbackError = new Error("callback failed");
        const failing = client.election("e").withLeadership(() => {
          throw callbackError;
        });
        await assert.rejects(failing, callbackError);
        await waitUntilFree(other, "e");
      },
    );

    storeTest("breaking out of the loop closes the observer", async (client) => {
      await using leadership = await client.election("e").campaign({ value: "0", ttl });
      const observer = client.election("e").observe();
      for await (const leader of observer) {
        assert.equal(tokenAndValue(leader)?.[1], "0");
        break;
      }
      assert.deepEqual(await observer.next(), { done: true, value: undefined });
      // Each change is delivered to exactly one of two concurrent next() calls.
      const shared = client.election("e").observe();
      const [one, two] = [shared.next(), shared.next()];
      await Promise.race([one, two]);
      await leadership.proclaim("1");
      const seen = (await Promise.all([one, two])).map(({ value }) => tokenAndValue(value)?.[1]);
      assert.deepEqual(seen.sort(), ["0", "1"]);
      // return() also ends a pending next().
      const waiting = shared.next();
      await shared.return();
      assert.deepEqual(await waiting, { done: true, value: undefined });
    });

    storeTest("a latch opens when its count reaches zero", async (client, other) => {
      const latch = client.countDownLatch("l", 3);
      assert.equal(await latch.count(), 3);
      const waiting = [latch.wait(), other.countDownLatch("l", 3).wait({ wait: "60s" })];
      assert.equal(await latch.countDown(), 2);
      await assert.rejects(latch.wait({ wait: 50 }), (error) => {
        return error instanceof LockTimeoutError && error.lock === "l";
      });
      assert.equal(await other.countDownLatch("l", 3, { retention: "1h" }).countDown(2), 0);
      await Promise.all(waiting);
      assert.deepEqual([await latch.count(), await latch.countDown()], [0, 0]);
      assert.equal(inspect(latch), '<CountDownLatch "l">');
    });

    storeTest("parties enter and leave a barrier together", async (client, other) => {
      const events: string[] = [];
      const party = async (member: Client, name: string): Promise<number> =>
        member
          .doubleBarrier("b", 2)
          .withBarrier({ ttl, wait: "60s", note: name }, async (guard) => {
            events.push("in");
            await new Promise((resolve) => setImmediate(resolve));
            assert.equal(guard.mode, "permits");
            events.push("out");
            return guard.fencingToken;
          });
      for (let round = 0; round < 3; round += 1) {
        const [one, two] = await Promise.all([party(client, "one"), party(other, "two")]);
        assert.notEqual(one, two);
        assert.deepEqual(events.splice(0).sort(), ["in", "in", "out", "out"]);
      }
      await waitUntilFree(client, "b");
      assert.equal(inspect(client.doubleBarrier("b", 2)), '<DoubleBarrier "b" of 2>');
    });

    storeTest("leave waits for a slow party, but not for a failed one", async (client, other) => {
      const enter = (member: Client) => member.doubleBarrier("b", 2).enter({ ttl });
      const [one, two] = await Promise.all([enter(client), enter(other)]);
      await assert.rejects(one.leave({ wait: 50 }), LockTimeoutError);
      assert.deepEqual([one.isHeld, two.isHeld], [false, true]);
      const secondLeave = one.leave();
      await two.leave({ wait: "60s" });
      await secondLeave;
      assert.equal(await one.release(), "already_released");
      const callbackError = new Error("callback failed");
      const failing = client.doubleBarrier("b", 2).withBarrier({ ttl }, () => {
        throw callbackError;
      });
      const [, last] = await Promise.all([assert.rejects(failing, callbackError), enter(other)]);
      await last.leave({ wait: "60s" });
      {
        await using _ = await client.doubleBarrier("b", 1).enter({ ttl });
      }
      await waitUntilFree(client, "b");
    });

    storeTest("leave throws if the barrier's lease was lost", async (client, other) => {
      const guard = await client.doubleBarrier("b", 1).enter({ ttl: "3s" });
      assert.equal(await other.forceRelease("b", { reason: "a test" }), true);
      await waitForAbort(guard.signal);
      await assert.rejects(guard.leave(), LockLostError);
      await waitUntilFree(client, "b");
    });

    storeTest(
      "tryAcquireEach returns an independent result for each lock",
      async (client, other) => {
        await using _ = await other.acquire("b", { ttl });
        const results = await client.tryAcquireEach(
          ["a", { lock: "b", note: "n" }, client.rwlock("c").read()],
          { ttl },
        );
        const [a, b, c] = results.map((it) => (it.status === "fulfilled" ? it.value : it.reason));
        assert.deepEqual(
          [(a as Lease).name, b.code, (c as Lease).mode],
          ["a", "LOCK_TIMEOUT", "shared"],
        );
        assert.equal(await (a as Lease).release(), "released");
        assert.ok((c as Lease).isHeld);
        // A duplicate name fails the whole call, but a mode conflict fails only its own lock.
        await using readers = await other.rwlock("r").read().acquire();
        const duplicate = await client
          .tryAcquireEach(["r", client.semaphore("r", 2).permits(), "d"], { ttl })
          .catch((error: unknown) => error);
        assert.ok(duplicate instanceof InvalidInputError, "a duplicate name must be rejected");
        const [conflict, free] = await client.tryAcquireEach(
          [client.semaphore("r", 2).permits(), "d"],
          {
            ttl,
          },
        );
        assert.ok(conflict?.status === "rejected" && conflict.reason instanceof InvalidInputError);
        assert.equal(conflict.reason.lock, "r");
        assert.ok(free?.status === "fulfilled" && free.value?.isHeld === true && readers.isHeld);
        assert.deepEqual(await client.tryAcquireEach([]), []);
        await free.value.release();
        await (c as Lease).release();
      },
    );

    storeTest("deadlocks are counted", async (client) => {
      const [one, two] = [client.newOwner(), client.newOwner()];
      await using _ = await client.acquire("a", { ttl, owner: one });
      await using b = await client.acquire("b", { ttl, owner: two });
      assert.equal(client.deadlockStats().victims, 0);
      const waiting = client.acquire("b", { ttl, owner: one });
      await waitForWaiters(client, "b");
      const other = client.acquire("a", { ttl, owner: two });
      const results = await Promise.allSettled([waiting, other.finally(() => b.release())]);
      const lost = results.filter((result) => result.status === "rejected");
      assert.ok(lost.length === 1 && lost[0]?.reason instanceof DeadlockError);
      const { victims, cyclesFound, maxCycleLen, checks, truncatedChecks } = client.deadlockStats();
      assert.deepEqual([victims, maxCycleLen, truncatedChecks], [1, 2, 0]);
      assert.ok(cyclesFound >= 1 && checks >= cyclesFound);
      for (const result of results) {
        await (result.status === "fulfilled" ? result.value.release() : undefined);
      }
    });

    storeTest("invalid arguments are rejected", async (client) => {
      const election = client.election("e");
      await assert.rejects(election.campaign({ value: "x".repeat(61441) }), /61441 bytes/);
      await assert.rejects(election.campaign({ value: "\ud800" }), /surrogate/);
      await assert.rejects(election.campaign({ value: 7 as never }), TypeError);
      await assert.rejects(election.campaign({ ttl: 0 }), InvalidInputError);
      await assert.rejects(election.tryCampaign({ wait: 5 } as never), /wait/);
      await assert.rejects(election.withLeadership({}, 5 as never), /the callback is 5/);
      await assert.rejects(client.election("").leader(), InvalidInputError);
      assert.throws(() => election.observe({ signal: 5 as never }), TypeError);
      assert.throws(() => election.observe({ other: 5 } as never), /other/);
      assert.throws(() => client.countDownLatch("l", -1), InvalidInputError);
      assert.throws(() => client.countDownLatch("l", 1, { retention: -1 }), InvalidInputError);
      await assert.rejects(client.countDownLatch("l", 0).countDown(), InvalidInputError);
      await assert.rejects(
        client.countDownLatch("l", 1, { retention: 5 }).count(),
        InvalidInputError,
      );
      await assert.rejects(client.countDownLatch("l", 1).countDown(0), InvalidInputError);
      await assert.rejects(client.countDownLatch("l", 1).countDown(0.5), InvalidInputError);
      await assert.rejects(client.countDownLatch("l", 1).wait({ wait: -1 }), InvalidInputError);
      assert.throws(() => client.doubleBarrier("b", -1), InvalidInputError);
      for (const parties of [0, 101]) {
        await assert.rejects(client.doubleBarrier("b", parties).enter(), InvalidInputError);
      }
      await assert.rejects(client.doubleBarrier("", 1).enter(), InvalidInputError);
      await assert.rejects(client.doubleBarrier("b", 1).enter({ renew: false } as never), /renew/);
      await assert.rejects(client.tryAcquireEach(["a", "a"]), InvalidInputError);
      await assert.rejects(client.tryAcquireEach("ab"), TypeError);
      assert.deepEqual(await client.list(), []);
    });
  });
}
