/** The JavaScript API of Manager. The core's tests cover the configuration rules in detail. */

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";

import {
  InvalidInputError,
  LockError,
  LockTimeoutError,
  Manager,
  StoreFailedError,
  UnsupportedError,
  connect,
} from "leasehold";

import { eventually, tempDir } from "./helpers.mjs";

const toml = (local: string): string => `
  [stores.main]
  url = "memory://${randomUUID()}"
  [stores.local]
  url = "${local}"

  [defaults]
  store = "main"
  ttl = "20s"
  note = "by default"

  [prefix."report:"]
  store = "local"
  wait = "none"

  [name."workers"]
  kind = "semaphore"
  capacity = 3
  [name."prices"]
  kind = "rwlock"

  [permissions]
  force_release = true
`;

function createManager(context: TestContext): [manager: Manager, local: string] {
  const local = `sqlite://${tempDir()}/locks.db`;
  const manager = Manager.fromToml(toml(local));
  context.after(() => manager.close(200));
  return [manager, local];
}

test("the configuration sets each name's type, store and options", async (context) => {
  const [manager, local] = createManager(context);
  await manager.lock("a").withLock(async (lease) => {
    assert.ok(lease.remaining > 0 && lease.remaining <= 20_000);
    assert.ok(await manager.isLocked("a"));
    const holder = await manager.holder("a");
    assert.equal(holder?.fencingToken, lease.fencingToken);
    const { host, pid, language, note } = holder.client;
    assert.deepEqual([host, pid, language, note], [hostname(), process.pid, "node", "by default"]);
  });
  assert.equal(await manager.holder("a"), null);
  const options = { ttl: "5s", note: "overridden" };
  await manager.lock("report:1").withLock(options, async (lease) => {
    assert.ok(lease.remaining <= 5000);
    await assert.rejects(manager.lock("report:1").acquire(), LockTimeoutError);
    assert.equal(await manager.lock("report:1").tryAcquire(), null);
    // The lock is in the "local" store, under its unchanged name.
    const held = (await connect(local).inspect("report:1")).holders[0];
    assert.deepEqual([held?.fencingToken, held?.client.note], [lease.fencingToken, "overridden"]);
  });
  const [reader, other] = [
    await manager.rwlock("prices").read().acquire(),
    await manager.rwlock("prices").read().acquire(),
  ];
  assert.equal(reader.epoch, other.epoch);
  assert.equal(await manager.rwlock("prices").write().tryAcquire(), null);
  const slots = manager.semaphore("workers");
  assert.equal(slots.capacity, 3);
  const allPermits = await slots.permits(3).acquire();
  await slots.resize(4);
  await slots.permits().withLock(() => undefined);
  for (const lease of [reader, other, allPermits]) {
    await lease.release();
  }
});

test("list covers all stores", async (context) => {
  const [manager, local] = createManager(context);
  const client = connect(local);
  // A lock is not listed if its name is routed to a different store.
  const leases = [await client.acquire("a")];
  for (const name of ["a", "report:2", "report:1"]) {
    leases.push(await manager.lock(name).acquire());
  }
  const found = (await manager.list()).map(({ store, lock }) => [store, lock.name]);
  assert.deepEqual(found, [
    ["main", "a"],
    ["local", "report:1"],
    ["local", "report:2"],
  ]);
  const page = await manager.list("report:", { after: "report:1", limit: 5 });
  assert.deepEqual(
    page.map(({ lock }) => lock.name),
    ["report:2"],
  );
  for (const lease of leases) {
    await lease.release();
  }
});

test("revoke, requestRelease and forceRelease act on the holder", async (context) => {
  const [manager] = createManager(context);
  const lease = await manager.lock("a").acquire();
  const request = lease.releaseRequests().next();
  const revoked = await manager.revoke("a", { reason: "now", gracePeriod: 1000 });
  assert.equal((await request).value?.reason, "now");
  assert.deepEqual([revoked.status, revoked.fencingToken], ["force_released", lease.fencingToken]);
  await assert.rejects(lease.extend("20s"), { code: "LOCK_LOST" });
  const other = await manager.lock("a").acquire();
  assert.equal(
    await manager.forceRelease("a", { reason: "now", fencingToken: lease.fencingToken }),
    false,
  );
  assert.equal(
    (await manager.requestRelease("a", { reason: "now", gracePeriod: "20ms" })).status,
    "still_held",
  );
  assert.equal(await manager.forceRelease("a", { reason: "now" }), true);
  await other.release();
});

test("revoke does nothing if its signal has already aborted", async (context) => {
  const [manager] = createManager(context);
  const lease = await manager.lock("a").acquire();
  const signal = AbortSignal.abort(new Error("aborted by the test"));
  const revoking = manager.revoke("a", { reason: "now", gracePeriod: "20ms", signal });
  await assert.rejects(revoking, { message: "aborted by the test" });
  await lease.extend("20s");
  assert.equal(await lease.release(), "released");
});

test("forceRelease and revoke require permission", async () => {
  const audit = join(tempDir(), "audit.jsonl");
  const manager = new Manager({ stores: { main: { url: "memory://" } } }, { audit });
  const lease = await manager.lock("a").acquire();
  await assert.rejects(manager.forceRelease("a", { reason: "now" }), UnsupportedError);
  await assert.rejects(
    manager.revoke("a", { reason: "now", gracePeriod: "20ms" }),
    UnsupportedError,
  );
  assert.ok(lease.isHeld);
  await lease.release();
  await manager.close();
});

test("await using closes a manager", async () => {
  const manager = new Manager({ stores: { main: { url: "memory://" } } });
  const lease = await manager.lock("a").acquire();
  {
    await using _ = manager;
  }
  assert.equal(lease.lostReason, "shutdown");
});

test("the configuration can be an object", async () => {
  const manager = new Manager({
    stores: { main: { url: "memory://" }, other: { url: "memory://" } },
    defaults: { store: "main", ttl: 2500, wait: "forever" },
    prefix: { "x:": { store: "other", ttl: "7s", renew: false } },
    name: { s: { kind: "semaphore", capacity: 2 } },
  });
  await manager.lock("a").withLock((lease) => assert.ok(lease.remaining <= 2500));
  await manager.lock("x:1").withLock(async (lease) => {
    assert.ok(lease.remaining > 2500 && lease.remaining <= 7000);
    assert.equal((await manager.list())[0]?.store, "other");
  });
  assert.equal(manager.semaphore("s").capacity, 2);
  await manager.close();
});

test("configuration errors name the problem without secrets", () => {
  const stores = { m: { url: "memory://" } };
  const invalidConfigs: [config: unknown, message: RegExp][] = [
    [{}, /no store/],
    [{ stores, nmae: {} }, /nmae/],
    [{ stores: { m: { url: "nowhere://host" } } }, /store "m"/],
    [{ stores, prefix: { "r:": { store: "n" } } }, /prefix "r:".*no store "n"/],
    [{ stores, name: { s: { kind: "semaphore" } } }, /name "s"/],
    [{ stores, defaults: { ttl: true } }, /number of seconds/],
    [{ stores, defaults: { ttl: -1 } }, /ttl is -1: .* number of milliseconds/],
    [{ stores, defaults: { ttl: 30 } }, /ttl is 30: a number means milliseconds/],
    [{ stores, defaults: { ttl: "30000" } }, /ttl is '30000': expected a number with a unit/],
    [{ stores, defaults: { max_queue: Infinity } }, /max_queue is Infinity/],
    [{ stores, name: { s: { kind: "semaphore", capacity: NaN } } }, /capacity is NaN/],
    [{ stores: { m: "redis://u:canary@host" } }, /the configuration/],
    [{ stores, defaults: { store: "redis://u:canary@host" } }, /no store/],
  ];
  for (const [config, message] of invalidConfigs) {
    assert.throws(
      () => new Manager(config as never),
      (error: unknown) => {
        assert.ok(error instanceof InvalidInputError || error instanceof UnsupportedError);
        assert.match(error.message, message);
        assert.doesNotMatch(error.message, /canary/);
        return true;
      },
    );
  }
  assert.throws(() => new Manager("stores" as never), TypeError);
  const path = join(tempDir(), "locks.toml");
  assert.throws(() => Manager.fromFile(path), StoreFailedError);
  writeFileSync(path, "stores = 1\n");
  assert.throws(() => Manager.fromFile(path), /line 1/);
});

test("a name cannot be used as another lock type", (context) => {
  const [manager] = createManager(context);
  assert.throws(() => manager.lock("workers"), /semaphore/);
  assert.throws(() => manager.rwlock("workers"), InvalidInputError);
  assert.throws(() => manager.semaphore("a"), InvalidInputError);
  assert.throws(() => manager.lock(""), InvalidInputError);
});

test("a client's multi-lock rejects a manager's lock", async (context) => {
  const [manager] = createManager(context);
  await assert.rejects(connect("memory://").acquireAll([manager.lock("a")]), /another client/);
});

test("usage is counted by name", async (context) => {
  const [manager] = createManager(context);
  assert.equal(manager.usage("a"), null);
  const lease = await manager.lock("a").acquire();
  const waiting = manager.lock("a").acquire();
  await eventually(() => manager.usage("a")?.waiting === 1, "the waiter is counted");
  const usage = manager.usage("a");
  assert.equal(usage?.held, 1);
  assert.ok(usage.lastUsed instanceof Date && usage.lastUsed.getTime() > 1.6e12);
  assert.deepEqual(
    manager.listUsage().map(({ name }) => name),
    ["a"],
  );
  await lease.release();
  await (await waiting).release();
  assert.equal(manager.usage("a")?.held, 0);
});

test("health reports the status of each store", async () => {
  const regularFile = join(tempDir(), "file");
  writeFileSync(regularFile, "");
  const manager = new Manager({
    stores: { good: { url: "memory://" }, bad: { url: `sqlite://${regularFile}/locks.db` } },
    defaults: { store: "good" },
  });
  const lease = await manager.lock("a").acquire();
  const [bad, good] = await manager.health();
  assert.deepEqual([bad?.store, good?.store], ["bad", "good"]);
  assert.ok(bad?.error instanceof LockError);
  assert.equal(bad.roundTrip, null);
  assert.ok(good?.roundTrip != null && good.roundTrip >= 0);
  assert.deepEqual([good.held, good.waiting, good.error], [1, 0, null]);
  await lease.release();
  await manager.close();
});
