/** The basic lock API, on every store. */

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
  gc,
  collectGarbage,
  eventually,
  waitUntilFree,
  waitForWaiters,
} from "./helpers.mjs";

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    const storeTest = (name: string, body: (client: Client) => Promise<void>): void => {
      test(name, async () => {
        const client = connect(store.url());
        await body(client);
        await client.close(200);
      });
    };

    storeTest("acquire and release", async (client) => {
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
      assert.ok(!lease.signal.aborted, "a release must not abort the signal");
      assert.equal(lease.lostReason, undefined);
    });

    storeTest("a second release does not affect the next lease", async (client) => {
      const first = await client.acquire("a");
      await first.release();
      const second = await client.acquire("a");
      assert.equal(await first.release(), "already_released");
      assert.ok(second.isHeld);
      assert.ok(second.fencingToken > first.fencingToken);
      assert.equal(await client.tryAcquire("a"), null);
    });

    storeTest("tryAcquire returns null if the lock is busy", async (client) => {
      const lease = await client.tryAcquire("a", { ttl: "10s" });
      assert.ok(lease?.isHeld && lease.remaining <= 10_000);
      assert.equal(await client.tryAcquire("a"), null);
      await lease.release();
      assert.ok((await client.tryAcquire("a"))?.isHeld);
    });

    storeTest("a loop of calls does not starve timers", async (client) => {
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
      assert.ok(calls < 10_000, `${calls} calls ran before a 1 ms timer fired`);
    });

    storeTest("an expired wait throws LockTimeoutError", async (client) => {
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
      await waitUntilFree(client, "a");
    });

    storeTest("waiters are granted in FIFO order, with increasing tokens", async (client) => {
      const first = await client.acquire("a");
      const order: [number, number][] = [];
      const waiting: Promise<void>[] = [];
      for (let index = 0; index < 10; index += 1) {
        const acquire = async (): Promise<void> => {
          const lease = await client.acquire("a");
          order.push([index, lease.fencingToken]);
          await lease.release();
        };
        waiting.push(acquire());
        await waitForWaiters(client, "a", index + 1);
      }
      await first.release();
      await Promise.all(waiting);
      assert.deepEqual(
        order.map(([index]) => index),
        [0, 1, 2, 3, 4, 5, 6, 7, 8, 9],
      );
      const tokens = order.map(([, token]) => token);
      assert.deepEqual(
        tokens,
        [...tokens].sort((a, b) => a - b),
      );
      assert.equal(new Set(tokens).size, 10);
    });

    storeTest("higher priorities are granted first", async (client) => {
      const first = await client.acquire("a");
      const order: number[] = [];
      const waiting: Promise<void>[] = [];
      for (const [index, priority] of [0, 5, -5].entries()) {
        waiting.push(client.withLock("a", { priority }, () => void order.push(priority)));
        await waitForWaiters(client, "a", index + 1);
      }
      await first.release();
      await Promise.all(waiting);
      assert.deepEqual(order, [5, 0, -5]);
    });

    storeTest(
      "withLock holds the lock during the callback and returns its result",
      async (client) => {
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
      },
    );

    storeTest("withLock rethrows the callback's error and releases the lock", async (client) => {
      const callbackError = new Error("callback failed");
      const failingCallbacks = [
        () => Promise.reject(callbackError),
        () => {
          throw callbackError;
        },
        async (lease: Lease) => {
          await lease.release();
          throw callbackError;
        },
        async (lease: Lease) => {
          await eventually(() => !lease.isHeld, "the lease expires");
          throw callbackError;
        },
      ];
      for (const body of failingCallbacks) {
        await assert.rejects(
          client.withLock("a", { ttl: 300, renew: false }, body),
          (error: unknown) => error === callbackError,
        );
      }
      await waitUntilFree(client, "a");
    });

    storeTest(
      "withLock throws if the lease was lost during a successful callback",
      async (client) => {
        const body = async (lease: Lease): Promise<void> => {
          await eventually(() => !lease.isHeld, "the lease expires");
        };
        await assert.rejects(
          client.withLock("a", { ttl: 200, renew: false }, body),
          (error: unknown) => {
            assert.ok(error instanceof LockLostError);
            assert.deepEqual([error.code, error.reason, error.lock], ["LOCK_LOST", "expired", "a"]);
            return true;
          },
        );
      },
    );

    storeTest("await using releases the lease", async (client) => {
      {
        await using lease = await client.acquire("a");
        assert.ok(lease.isHeld);
        assert.ok(await client.isLocked("a"));
      }
      assert.ok(!(await client.isLocked("a")));
      const tried = await client.tryAcquire("a");
      await assert.rejects(async () => {
        // tryAcquire returns null if the lock is busy, and `await using` would accept that and run
        // the block unprotected.
        await using _ = tried;
      }, /without the lock/);
      await tried?.release();
      const callbackError = new Error("callback failed");
      const throwAfterLoss = async (): Promise<void> => {
        await using lease = await client.acquire("a", { ttl: 100, renew: false });
        await eventually(() => !lease.isHeld, "the lease expires");
        throw callbackError;
      };
      await assert.rejects(throwAfterLoss, { name: "SuppressedError", suppressed: callbackError });
    });

    storeTest("only a renewed lease outlives its ttl", async (client) => {
      const renewed = await client.acquire("a", { ttl: 4000 });
      const fixed = await client.acquire("b", { ttl: 5000, renew: false });
      await eventually(() => !fixed.isHeld, "the lease expires");
      await eventually(() => fixed.signal.aborted, "the signal aborts");
      assert.equal(fixed.lostReason, "expired");
      assert.ok(renewed.isHeld);
      assert.equal(await fixed.release(), "lost");
      await renewed.release();
    });

    storeTest("extend, check, touch", async (client) => {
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

    storeTest("maxHold ends the lease, and onLost keeps its async context", async (client) => {
      const lease = await client.acquire("a", { ttl: "30s", maxHold: 150 });
      const request = new AsyncLocalStorage<string>();
      const reported = await new Promise((resolve) => {
        const timer = setTimeout(resolve, TEST_TIMEOUT, "never");
        request.run("request context", () =>
          lease.onLost((reason) => {
            clearTimeout(timer);
            resolve([reason, request.getStore()]);
          }),
        );
      });
      assert.deepEqual(reported, ["max_hold", "request context"]);
      assert.equal(lease.lostReason, "max_hold");
      assert.ok(lease.signal.reason instanceof LockLostError);
      assert.equal(lease.signal.reason.reason, "max_hold");
      await waitUntilFree(client, "a");
    });

    storeTest("release reports a loss that was not yet delivered", async (client) => {
      const lease = await client.acquire("a", { ttl: "50ms", renew: false });
      const reported: string[] = [];
      lease.onLost((reason) => reported.push(reason));
      // Blocks the event loop, as a pause would, so release() runs before the loss is delivered.
      while (lease.isHeld) {}
      assert.equal(await lease.release(), "lost");
      assert.deepEqual(reported, ["expired"]);
      assert.ok(lease.signal.aborted);
    });

    storeTest("a minimal AbortSignal polyfill works", async (client) => {
      const minimal = Object.assign(new EventTarget(), { aborted: false, reason: undefined });
      const signal = minimal as unknown as AbortSignal;
      const lease = await client.acquire("a", { signal });
      const waiting = client.acquire("a", { signal });
      await waitForWaiters(client, "a");
      Object.assign(minimal, { aborted: true, reason: new Error("cancelled by the test") });
      minimal.dispatchEvent(new Event("abort"));
      await assert.rejects(waiting, /cancelled by the test/);
      Object.assign(minimal, { reason: undefined });
      await assert.rejects(client.acquire("a", { signal }), { name: "AbortError" });
      await lease.release();
      await waitUntilFree(client, "a");
    });

    storeTest("inspect and list", async (client) => {
      const lease = await client.acquire("a:1", { note: "a note" });
      const waiting = client.acquire("a:1");
      await waitForWaiters(client, "a:1");
      const info = await client.inspect("a:1");
      const [holder] = info.holders;
      assert.equal(holder?.fencingToken, lease.fencingToken);
      assert.ok(holder.remainingTtl <= 30_000 && holder.storeTtl > holder.remainingTtl);
      const clientInfo = holder.client;
      assert.deepEqual(
        [clientInfo.pid, clientInfo.language, clientInfo.note],
        [process.pid, "node", "a note"],
      );
      assert.ok(Math.abs(Date.now() - clientInfo.since.getTime()) < TEST_TIMEOUT);
      assert.equal(info.waiters.length, 1);
      await client.acquire("a:2");
      await client.acquire("b");
      const names = async (...args: Parameters<Client["list"]>): Promise<string[]> =>
        (await client.list(...args)).map(({ name }) => name);
      assert.deepEqual(await names(), ["a:1", "a:2", "b"]);
      assert.deepEqual(await names("a:"), ["a:1", "a:2"]);
      assert.deepEqual(await names("", { after: "a:1", limit: 1 }), ["a:2"]);
      assert.deepEqual((await client.inspect("unused")).holders, []);
      await lease.release();
      await (await waiting).release();
    });

    storeTest("a lease exposes its owner", async (client) => {
      const owner = client.newOwner();
      await using lease = await client.acquire("a", { owner });
      assert.equal(lease.owner?.id, owner.id);
      await using other = await client.acquire("b");
      assert.equal(other.owner, undefined);
      assert.notEqual(client.newOwner().id, owner.id);
    });

    storeTest("close notifies holders and rejects waiters", async (client) => {
      const lease = await client.acquire("a");
      const waiting = client.acquire("a").catch((error: unknown) => error);
      await waitForWaiters(client, "a");
      assert.equal(await client.close("50ms"), false);
      assert.equal(lease.lostReason, "shutdown");
      assert.ok(lease.signal.aborted);
      assert.ok((await waiting) instanceof ShutDownError);
      await assert.rejects(client.acquire("a"), ShutDownError);
      await assert.rejects(client.ping(), ShutDownError);
    });

    storeTest("500 concurrent calls complete", async (client) => {
      let [active, peak, done] = [0, 0, 0];
      const body = async (): Promise<void> => {
        active += 1;
        peak = Math.max(peak, active);
        await null;
        active -= 1;
        done += 1;
      };
      const contended = Array.from({ length: 100 }, () => client.withLock("a", body));
      const uncontended = Array.from({ length: 400 }, (_, n) => client.withLock(`n${n}`, () => n));
      await Promise.all([...contended, ...uncontended]);
      assert.deepEqual([peak, done], [1, 100]);
      assert.deepEqual(await client.list(), []);
    });

    storeTest("an unreachable lease stays held, with one warning", async (client) => {
      const warnings: Error[] = [];
      const onWarning = (warning: Error): void => void warnings.push(warning);
      process.on("warning", onWarning);
      await (async (): Promise<void> => {
        await client.acquire("lost-a", { ttl: "1s" });
        await client.acquireAll(["lost-b", "lost-c"]);
        await client.tryAcquireEach(["lost-d"]);
      })();
      const leakWarnings = (): Error[] =>
        warnings.filter(({ message }) => message.includes('"lost-'));
      await eventually(() => (gc(), leakWarnings().length >= 3), "the warnings");
      // Longer than the store keeps a lease that is not renewed.
      await assert.rejects(client.acquire("lost-a", { wait: "2s" }), LockTimeoutError);
      assert.equal((await client.list("lost-")).length, 4);
      process.off("warning", onWarning);
      assert.deepEqual(
        leakWarnings().map(({ name }) => name),
        Array(3).fill("LeaseWarning"),
      );
    });

    storeTest("a callback that only awaits its own signal keeps its lock", async (client) => {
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
      await eventually(() => events.length === 2, "both callbacks run");
      await collectGarbage();
      assert.equal((await client.list()).length, 2);
      await client.close();
      await eventually(() => events.length === 4, "both callbacks see the loss");
    });

    storeTest("a reference to the signal keeps the lease alive", async (client) => {
      const { signal } = await client.acquire("a", { ttl: "1h" });
      await collectGarbage();
      assert.ok(await client.isLocked("a"));
      await client.close();
      await eventually(() => signal.aborted, "the shutdown is reported");
    });

    storeTest("releasing each lease of a multi-lock frees its listeners", async (client) => {
      let finalized = false;
      const registry = new FinalizationRegistry(() => (finalized = true));
      await (async (): Promise<void> => {
        const both = await client.acquireAll(["a", "b"]);
        const callback = (): void => undefined;
        registry.register(callback, undefined);
        both.onLost(callback);
        await Promise.all(Array.from(both, async (lease) => lease.release()));
      })();
      await eventually(() => (gc(), finalized), "the listener is collected");
    });

    storeTest("an onLost listener keeps the lease alive", async (client) => {
      const reported: string[] = [];
      await (async (): Promise<void> => {
        (await client.acquire("a", { ttl: "1h" })).onLost((reason) => reported.push(reason));
        const both = await client.acquireAll(["b", "c"], { ttl: "1h" });
        both.each[0]?.onLost((reason) => reported.push(reason));
      })();
      await collectGarbage();
      for (const name of ["a", "b", "c"]) {
        assert.ok(await client.isLocked(name), name);
      }
      await client.close();
      await eventually(() => reported.length === 2, "the shutdown is reported");
      assert.deepEqual(reported, ["shutdown", "shutdown"]);
    });
  });
}

test("memory:// is private, memory://name is shared", async () => {
  const [first, second] = [connect("memory://"), connect("memory://")];
  await using _ = await first.acquire("a");
  assert.ok(await second.tryAcquire("a"));
  const [left, right] = [connect("memory://shared"), connect("memory://shared")];
  await using __ = await left.acquire("a");
  assert.equal(await right.tryAcquire("a"), null);
});

test("require and import share the same locks", async () => {
  const required = createRequire(import.meta.url)("leasehold") as { connect: typeof connect };
  await using _ = await connect("memory://both").acquire("a");
  assert.equal(await required.connect("memory://both").tryAcquire("a"), null);
});

test("util.inspect describes clients and leases without secrets", async () => {
  const client = connect("memory://");
  await using lease = await client.acquire("a");
  assert.equal(inspect(client), "<Client of memory://>");
  assert.equal(inspect(lease), `<Lease of "a", fencing token ${lease.fencingToken}, held>`);
  const secret = connect("redis://user:c4n4ry@127.0.0.1:1/");
  assert.doesNotMatch(`${inspect(secret)} ${secret.url} ${JSON.stringify(secret)}`, /c4n4ry/);
});

test("await using closes a client", async () => {
  let lease: Lease;
  {
    await using client = connect("memory://");
    lease = await client.acquire("a");
  }
  assert.equal(lease.lostReason, "shutdown");
});
