/** The API, on every store. */

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { createRequire } from "node:module";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import { LockLostError, LockTimeoutError, ShutDownError, connect } from "leasehold";
import type { Client, Lease } from "leasehold";

import {
  TEST_TIMEOUT,
  STORES,
  collect,
  collected,
  eventually,
  nothingLeft,
  queued,
} from "./helpers.mjs";

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    const on = (what: string, body: (client: Client) => Promise<void>): void => {
      test(what, async () => {
        const client = connect(store.url());
        await body(client);
        await client.close(5000);
      });
    };

    on("acquire and release", async (client) => {
      const lease = await client.acquire("a");
      assert.equal(lease.name, "a");
      assert.ok(lease.isHeld && lease.remaining > 25_000 && lease.remaining <= 30_000);
      assert.ok(Number.isSafeInteger(lease.fencingToken) && lease.fencingToken > 0);
      assert.equal(lease.lostReason, undefined);
      assert.ok(!lease.signal.aborted);
      assert.equal(await lease.release(), "released");
      assert.ok(!lease.isHeld);
      assert.equal(lease.remaining, 0);
      assert.equal(await lease.release(), "already_released");
      assert.ok(!lease.signal.aborted, "a release is no loss");
      assert.equal(lease.lostReason, undefined);
    });

    on("a second release never touches the next tenure", async (client) => {
      const first = await client.acquire("a");
      await first.release();
      const second = await client.acquire("a");
      assert.equal(await first.release(), "already_released");
      assert.ok(second.isHeld);
      assert.ok(second.fencingToken > first.fencingToken);
      assert.equal(await client.tryAcquire("a"), null);
    });

    on("tryAcquire", async (client) => {
      const lease = await client.tryAcquire("a", { ttl: "10s" });
      assert.ok(lease?.isHeld && lease.remaining <= 10_000);
      assert.equal(await client.tryAcquire("a"), null);
      await lease.release();
      assert.ok((await client.tryAcquire("a"))?.isHeld);
    });

    on("a loop of calls lets others have their turn", async (client) => {
      const lease = await client.acquire("a");
      setTimeout(() => void lease.release(), 1);
      while (await client.isLocked("a"));
      await client.acquire("a");
      const stop = AbortSignal.timeout(1);
      let calls = 0;
      while (!stop.aborted) {
        assert.equal(await client.tryAcquire("a"), null);
        calls += 1;
      }
      assert.ok(calls < 10_000, `${calls} calls before a timer of 1 ms`);
    });

    on("a wait that runs out", async (client) => {
      const lease = await client.acquire("a");
      for (const wait of [0, 30, "30ms"]) {
        await assert.rejects(client.acquire("a", { wait }), (error: unknown) => {
          assert.ok(error instanceof LockTimeoutError);
          assert.deepEqual([error.code, error.lock, error.retryable], ["LOCK_TIMEOUT", "a", true]);
          return true;
        });
      }
      assert.ok(lease.isHeld);
      await lease.release();
      await nothingLeft(client, "a");
    });

    on("first come, first served, with growing fences", async (client) => {
      const first = await client.acquire("a");
      const order: [number, number][] = [];
      const waiting: Promise<void>[] = [];
      for (let index = 0; index < 10; index += 1) {
        const take = async (): Promise<void> => {
          const lease = await client.acquire("a");
          order.push([index, lease.fencingToken]);
          await lease.release();
        };
        waiting.push(take());
        await queued(client, "a", index + 1);
      }
      await first.release();
      await Promise.all(waiting);
      assert.deepEqual(
        order.map(([index]) => index),
        [0, 1, 2, 3, 4, 5, 6, 7, 8, 9],
      );
      const fences = order.map(([, fence]) => fence);
      assert.deepEqual(
        fences,
        [...fences].sort((a, b) => a - b),
      );
      assert.equal(new Set(fences).size, 10);
    });

    on("larger priorities go first", async (client) => {
      const first = await client.acquire("a");
      const order: number[] = [];
      const waiting: Promise<void>[] = [];
      for (const [index, priority] of [0, 5, -5].entries()) {
        waiting.push(client.withLock("a", { priority }, () => void order.push(priority)));
        await queued(client, "a", index + 1);
      }
      await first.release();
      await Promise.all(waiting);
      assert.deepEqual(order, [5, 0, -5]);
    });

    on("withLock", async (client) => {
      let seen: Lease | undefined;
      const result = await client.withLock("a", { ttl: "30s", wait: "5s" }, async (lease) => {
        seen = lease;
        assert.ok(lease.isHeld);
        assert.equal(await client.tryAcquire("a"), null);
        return 42;
      });
      assert.equal(result, 42);
      assert.ok(seen !== undefined && !seen.isHeld);
      assert.equal(await client.withLock("a", () => "plain"), "plain");
      assert.ok(!(await client.isLocked("a")));
    });

    on("the body's error is not masked, and the lock is given back", async (client) => {
      const mine = new Error("mine");
      const fails = [
        () => Promise.reject(mine),
        () => {
          throw mine;
        },
        async (lease: Lease) => {
          await lease.release();
          throw mine;
        },
        async (lease: Lease) => {
          await eventually(() => !lease.isHeld, "the fixed term's end");
          throw mine;
        },
      ];
      for (const body of fails) {
        await assert.rejects(
          client.withLock("a", { ttl: 300, renew: false }, body),
          (error: unknown) => error === mine,
        );
      }
      await nothingLeft(client, "a");
    });

    on("a loss is thrown at the end of a body that succeeded", async (client) => {
      const body = async (lease: Lease): Promise<void> => {
        await eventually(() => !lease.isHeld, "the fixed term's end");
      };
      await assert.rejects(
        client.withLock("a", { ttl: 200, renew: false }, body),
        (error: unknown) => {
          assert.ok(error instanceof LockLostError);
          assert.deepEqual([error.code, error.reason, error.lock], ["LOCK_LOST", "expired", "a"]);
          return true;
        },
      );
    });

    on("await using", async (client) => {
      {
        await using lease = await client.acquire("a");
        assert.ok(lease.isHeld);
        assert.ok(await client.isLocked("a"));
      }
      assert.ok(!(await client.isLocked("a")));
      const tried = await client.tryAcquire("a");
      await assert.rejects(async () => {
        // A busy lock gives null, with which the block would run.
        await using _ = tried;
      }, /without the lock/);
      await tried?.release();
      const mine = new Error("mine");
      const masks = async (): Promise<void> => {
        await using lease = await client.acquire("a", { ttl: 100, renew: false });
        await eventually(() => !lease.isHeld, "the fixed term's end");
        throw mine;
      };
      await assert.rejects(masks, (error: unknown) => error === mine);
    });

    on("a renewed lease outlives its ttl, a fixed term doesn't", async (client) => {
      const renewed = await client.acquire("a", { ttl: 4000 });
      const fixed = await client.acquire("b", { ttl: 5000, renew: false });
      await eventually(() => !fixed.isHeld, "the fixed term's end");
      await eventually(() => fixed.signal.aborted, "the news of it");
      assert.equal(fixed.lostReason, "expired");
      assert.ok(renewed.isHeld);
      assert.equal(await fixed.release(), "lost");
      await renewed.release();
    });

    on("extend, check, touch", async (client) => {
      const lease = await client.acquire("a", { ttl: "5s", renew: false, maxHold: "1h" });
      await lease.extend("1m");
      assert.ok(lease.remaining > 50_000);
      lease.check();
      lease.check("30s");
      assert.throws(() => lease.check("2m"), LockLostError);
      lease.touch();
      await lease.release();
      assert.throws(() => lease.check(), LockLostError);
      await assert.rejects(lease.extend("1m"), LockLostError);
    });

    on("the longest tenure", async (client) => {
      const lease = await client.acquire("a", { ttl: "30s", maxHold: 150 });
      const request = new AsyncLocalStorage<string>();
      const told = await new Promise((resolve) => {
        const alive = setTimeout(resolve, TEST_TIMEOUT, "never");
        request.run("whose it is", () =>
          lease.onLost((reason) => {
            clearTimeout(alive);
            resolve([reason, request.getStore()]);
          }),
        );
      });
      assert.deepEqual(told, ["max_hold", "whose it is"]);
      assert.equal(lease.lostReason, "max_hold");
      assert.ok(lease.signal.reason instanceof LockLostError);
      assert.equal(lease.signal.reason.reason, "max_hold");
      await nothingLeft(client, "a");
    });

    on("a loss that the release finds", async (client) => {
      const lease = await client.acquire("a", { ttl: "50ms", renew: false });
      const told: string[] = [];
      lease.onLost((reason) => told.push(reason));
      // In one turn of the loop, as after a pause: the news has to wait for it.
      while (lease.isHeld) {}
      assert.equal(await lease.release(), "lost");
      assert.deepEqual(told, ["expired"]);
      assert.ok(lease.signal.aborted);
    });

    on("a signal without the newer methods", async (client) => {
      const plain = Object.assign(new EventTarget(), { aborted: false, reason: undefined });
      const signal = plain as unknown as AbortSignal;
      const lease = await client.acquire("a", { signal });
      const waiting = client.acquire("a", { signal });
      await queued(client, "a");
      Object.assign(plain, { aborted: true, reason: new Error("enough") });
      plain.dispatchEvent(new Event("abort"));
      await assert.rejects(waiting, /enough/);
      Object.assign(plain, { reason: undefined });
      await assert.rejects(client.acquire("a", { signal }), { name: "AbortError" });
      await lease.release();
      await nothingLeft(client, "a");
    });

    on("inspect and list", async (client) => {
      const lease = await client.acquire("a:1", { note: "for people" });
      const waiting = client.acquire("a:1");
      await queued(client, "a:1");
      const info = await client.inspect("a:1");
      const [holder] = info.holders;
      assert.equal(holder?.fencingToken, lease.fencingToken);
      assert.ok(holder.remainingTtl <= 30_000 && holder.storeTtl > holder.remainingTtl);
      const who = holder.client;
      assert.deepEqual([who.pid, who.language, who.note], [process.pid, "node", "for people"]);
      assert.ok(Math.abs(Date.now() - who.since.getTime()) < TEST_TIMEOUT);
      assert.equal(info.waiters.length, 1);
      await client.acquire("a:2");
      await client.acquire("b");
      const names = async (...args: Parameters<Client["list"]>): Promise<string[]> =>
        (await client.list(...args)).map(({ name }) => name);
      assert.deepEqual(await names(), ["a:1", "a:2", "b"]);
      assert.deepEqual(await names("a:"), ["a:1", "a:2"]);
      assert.deepEqual(await names("", { after: "a:1", limit: 1 }), ["a:2"]);
      assert.deepEqual((await client.inspect("nobody's")).holders, []);
      await lease.release();
      await (await waiting).release();
    });

    on("a lease has the owner that it was taken with", async (client) => {
      const owner = client.newOwner();
      await using lease = await client.acquire("a", { owner });
      assert.equal(lease.owner?.id, owner.id);
      await using other = await client.acquire("b");
      assert.equal(other.owner, undefined);
      assert.notEqual(client.newOwner().id, owner.id);
    });

    on("shutdown tells holders and refuses waiters", async (client) => {
      const lease = await client.acquire("a");
      const waiting = client.acquire("a").catch((error: unknown) => error);
      await queued(client, "a");
      assert.ok(await client.close("5s"));
      assert.equal(lease.lostReason, "shutdown");
      assert.ok(lease.signal.aborted);
      assert.ok((await waiting) instanceof ShutDownError);
      await assert.rejects(client.acquire("a"), ShutDownError);
      await assert.rejects(client.ping(), ShutDownError);
    });

    on("500 at a time", async (client) => {
      let [inside, most, done] = [0, 0, 0];
      const body = async (): Promise<void> => {
        inside += 1;
        most = Math.max(most, inside);
        await null;
        inside -= 1;
        done += 1;
      };
      const one = Array.from({ length: 100 }, () => client.withLock("a", body));
      const many = Array.from({ length: 400 }, (_, n) => client.withLock(`n${n}`, () => n));
      await Promise.all([...one, ...many]);
      assert.deepEqual([most, done], [1, 100]);
      assert.deepEqual(await client.list(), []);
    });

    on("an unreachable lease stays held, with one warning", async (client) => {
      const warnings: Error[] = [];
      const warned = (warning: Error): void => void warnings.push(warning);
      process.on("warning", warned);
      await (async (): Promise<void> => {
        await client.acquire("lost-a", { ttl: "1s" });
        await client.acquireAll(["lost-b", "lost-c"]);
        await client.tryAcquireEach(["lost-d"]);
      })();
      const ours = (): Error[] => warnings.filter(({ message }) => message.includes('"lost-'));
      await eventually(() => (collect(), ours().length >= 3), "the warnings");
      // Longer than the store keeps a lease that is not renewed.
      await assert.rejects(client.acquire("lost-a", { wait: "2s" }), LockTimeoutError);
      assert.equal((await client.list("lost-")).length, 4);
      process.off("warning", warned);
      assert.deepEqual(
        ours().map(({ name }) => name),
        Array(3).fill("LeaseWarning"),
      );
    });

    on("a body that only awaits its own signal keeps its lock", async (client) => {
      const events: string[] = [];
      const body = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
        events.push("entered");
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
        events.push("aborted");
      };
      client.withLock("a", body).catch(() => undefined);
      client
        .election("b")
        .withLeadership(body)
        .catch(() => undefined);
      await eventually(() => events.length === 2, "both bodies run");
      await collected();
      assert.equal((await client.list()).length, 2);
      await client.close();
      await eventually(() => events.length === 4, "both bodies see the loss");
    });

    on("whoever keeps the signal keeps the lease", async (client) => {
      const { signal } = await client.acquire("a", { ttl: "1h" });
      await collected();
      assert.ok(await client.isLocked("a"));
      await client.close();
      await eventually(() => signal.aborted, "the news of the shutdown");
    });

    on("whoever gave back each of several has given back all", async (client) => {
      let forgotten = false;
      const registry = new FinalizationRegistry(() => (forgotten = true));
      await (async (): Promise<void> => {
        const both = await client.acquireAll(["a", "b"]);
        const callback = (): void => undefined;
        registry.register(callback, undefined);
        both.onLost(callback);
        await Promise.all(Array.from(both, async (lease) => lease.release()));
      })();
      await eventually(() => (collect(), forgotten), "nobody listens any more");
    });

    on("whoever is to be told of a loss keeps the lease", async (client) => {
      const told: string[] = [];
      await (async (): Promise<void> => {
        (await client.acquire("a", { ttl: "1h" })).onLost((reason) => told.push(reason));
        const both = await client.acquireAll(["b", "c"], { ttl: "1h" });
        both.each[0]?.onLost((reason) => told.push(reason));
      })();
      await collected();
      for (const name of ["a", "b", "c"]) {
        assert.ok(await client.isLocked(name), name);
      }
      await client.close();
      await eventually(() => told.length === 2, "the news of the shutdown");
      assert.deepEqual(told, ["shutdown", "shutdown"]);
    });
  });
}

test("memory:// is private, memory://name is shared", async () => {
  const [one, two] = [connect("memory://"), connect("memory://")];
  await using _ = await one.acquire("a");
  assert.ok(await two.tryAcquire("a"));
  const [left, right] = [connect("memory://shared"), connect("memory://shared")];
  await using __ = await left.acquire("a");
  assert.equal(await right.tryAcquire("a"), null);
});

test("require takes the same locks", async () => {
  const required = createRequire(import.meta.url)("leasehold") as { connect: typeof connect };
  await using _ = await connect("memory://both").acquire("a");
  assert.equal(await required.connect("memory://both").tryAcquire("a"), null);
});

test("clients and leases show what they are, and no secret", async () => {
  const client = connect("memory://");
  await using lease = await client.acquire("a");
  assert.equal(inspect(client), "<Client of memory://>");
  assert.equal(inspect(lease), `<Lease of "a", fencing token ${lease.fencingToken}, held>`);
  const secret = connect("redis://user:c4n4ry@127.0.0.1:1/");
  assert.doesNotMatch(`${inspect(secret)} ${secret.url} ${JSON.stringify(secret)}`, /c4n4ry/);
});

test("a client is given back by its block", async () => {
  let lease: Lease;
  {
    await using client = connect("memory://");
    lease = await client.acquire("a");
  }
  assert.equal(lease.lostReason, "shutdown");
});
