/**
 * What a JavaScript holder observes if Redis or the network fails.
 *
 * The watchdog runs on its own thread, so a blocked event loop does not lose the lock. If the lease
 * is lost while the loop is blocked, the next check of `isHeld` reports it.
 */

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { afterEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { LockLostError, StoreUnavailableError, connect } from "leasehold";
import type { Client, Lease } from "leasehold";

import {
  PACKAGE_DIR,
  TEST_TIMEOUT,
  blockEventLoop,
  noRedis,
  waitForWaiters,
  redis,
} from "./helpers.mjs";

/** For leases whose expiry the test waits for. */
const SHORT_TTL = 1000;
/** For leases that must survive. It tolerates a stall of two thirds of this time. */
const LONG_TTL = 3000;

/** Waits until the lease is lost. The timer keeps the process alive. */
async function waitForLoss(lease: Lease): Promise<LockLostError> {
  await sleep(TEST_TIMEOUT, null, { signal: lease.signal }).catch(() => null);
  assert.ok(lease.signal.aborted, "the loss must be reported");
  assert.ok(lease.signal.reason instanceof LockLostError);
  return lease.signal.reason;
}

describe("redis", { skip: noRedis }, () => {
  const redisTest = (
    name: string,
    body: (client: Client, other: Client) => Promise<void>,
  ): void => {
    test(name, async () => {
      const client = connect(redis!.url);
      // This client bypasses the fault proxy.
      const other = connect(redis!.direct);
      await body(client, other);
      await redis?.command("heal");
      await redis?.command("plug");
      await client.close();
      await other.close();
    });
  };
  const control = async (command: string): Promise<void> => void (await redis?.command(command));

  afterEach(async () => {
    for (const command of ["heal", "plug", "wake", "admin FLUSHALL"]) {
      await control(command);
    }
  });

  redisTest("a partitioned holder loses its lease before the next grant", async (client, other) => {
    const lease = await client.acquire("a", { ttl: SHORT_TTL });
    const reasons: string[] = [];
    lease.onLost((reason) => reasons.push(reason));
    const waiter = other.acquire("a", { wait: TEST_TIMEOUT }).then((nextLease) => {
      // Mutual exclusion: the old lease must be invalid by the time the next one is granted.
      assert.ok(!lease.isHeld);
      return nextLease;
    });
    await waitForWaiters(other, "a");
    await control("black-hole");
    assert.ok(lease.remaining <= SHORT_TTL);
    const error = await waitForLoss(lease);
    assert.deepEqual(
      [error.code, error.reason, error.lock],
      ["LOCK_LOST", "store_unreachable", "a"],
    );
    assert.ok(!lease.isHeld);
    assert.deepEqual(reasons, ["store_unreachable"]);
    const nextLease = await waiter;
    assert.ok(nextLease.fencingToken > lease.fencingToken);
    await control("heal");
    assert.equal(await lease.release(), "lost");
    assert.equal(await nextLease.release(), "released");
  });

  redisTest("a partition aborts the callback through the lease's signal", async (client) => {
    let aborted = true;
    const body = async (lease: Lease): Promise<void> => {
      await control("black-hole");
      await sleep(TEST_TIMEOUT, null, { signal: lease.signal });
      aborted = false;
    };
    await assert.rejects(client.withLock("a", { ttl: SHORT_TTL }, body), (error: unknown) => {
      // sleep() wraps the signal's reason in an AbortError, and withLock unwraps it.
      assert.ok(error instanceof LockLostError);
      assert.equal(error.reason, "store_unreachable");
      return true;
    });
    assert.ok(aborted);
  });

  redisTest("a blocked event loop keeps its lock", async (client, other) => {
    const lease = await client.acquire("a", { ttl: LONG_TTL });
    const { signal } = lease;
    blockEventLoop(2 * LONG_TTL);
    assert.ok(lease.isHeld, lease.lostReason);
    assert.equal((await other.inspect("a")).holders[0]?.fencingToken, lease.fencingToken);
    // Callbacks that were delayed by the blocked loop must not report a loss either.
    await sleep(50);
    assert.ok(lease.isHeld && !signal.aborted);
    assert.equal(await lease.release(), "released");
  });

  redisTest("leases granted while the event loop is blocked are renewed", async (client, other) => {
    // Opens the connection before the event loop is blocked.
    await (await client.acquire("warm", { ttl: LONG_TTL })).release();
    const first = await other.acquire("b");
    const waiting = client.acquire("b", { ttl: LONG_TTL });
    await waitForWaiters(other, "b");
    const names = ["b", "a", "c", "d", "e", "f"];
    const acquiring = names.slice(1).map((name) => client.acquire(name, { ttl: LONG_TTL }));
    const released = first.release();
    // execFileSync blocks the event loop while the grants arrive. The child process inspects the
    // locks after any lease that was not renewed has expired.
    const inspectScript = `
      import { connect } from "leasehold";
      const client = connect(${JSON.stringify(redis?.direct)});
      await new Promise((resolve) => setTimeout(resolve, ${2 * LONG_TTL}));
      const locks = await Promise.all(${JSON.stringify(names)}.map((name) => client.inspect(name)));
      console.log(JSON.stringify(locks.map((lock) => lock.holders[0]?.fencingToken)));
    `;
    const seen = execFileSync(process.execPath, ["--input-type=module", "--eval", inspectScript], {
      cwd: import.meta.dirname,
    });
    assert.equal(await released, "released");
    const leases = await Promise.all([waiting, ...acquiring]);
    // Different tokens would mean that the leases expired undelivered and were acquired again.
    assert.deepEqual(
      leases.map((lease) => lease.fencingToken),
      JSON.parse(seen.toString()),
    );
    assert.ok(leases.every((lease) => lease.isHeld));
  });

  redisTest("a loss is visible before the blocked event loop resumes", async (client) => {
    const lease = await client.acquire("a", { ttl: SHORT_TTL });
    const { signal } = lease;
    await control("black-hole");
    blockEventLoop(3 * SHORT_TTL);
    assert.ok(!lease.isHeld, "isHeld must check the clock");
    assert.ok(!signal.aborted, "the event loop has not run yet");
    assert.throws(() => lease.signal.throwIfAborted(), LockLostError);
    assert.ok(signal.aborted, "reading lease.signal must abort the existing signal");
  });

  redisTest("wait and signal end an acquire during a partition", async (client, other) => {
    const first = await other.acquire("a");
    await client.ping();
    await control("black-hole");
    await assert.rejects(client.acquire("a", { wait: 200 }), /./);
    const signal = AbortSignal.timeout(200);
    await assert.rejects(client.acquire("a", { signal }), { name: "TimeoutError" });
    await control("heal");
    await first.release();
    await waitForWaiters(other, "a", 0);
    await other.withLock("a", { wait: TEST_TIMEOUT }, (lease) => assert.ok(lease.isHeld));
  });

  redisTest("a release during a partition continues in the background", async (client, other) => {
    const lease = await client.acquire("a", { ttl: "1h" });
    await control("black-hole");
    assert.equal(await lease.release(), "pending");
    assert.ok(!lease.isHeld);
    await control("heal");
    await other.withLock("a", { wait: TEST_TIMEOUT }, (next) =>
      assert.ok(next.fencingToken > lease.fencingToken),
    );
  });

  redisTest("a paused server ends only leases with a short ttl", async (client) => {
    const long = await client.acquire("long", { ttl: "60s" });
    const short = await client.acquire("short", { ttl: SHORT_TTL });
    await control("pause");
    assert.equal((await waitForLoss(short)).reason, "store_unreachable");
    await control("wake");
    assert.ok(long.isHeld);
    assert.equal(await short.release(), "lost");
    await client.withLock("short", { wait: TEST_TIMEOUT }, ({ fencingToken }) =>
      assert.ok(fencingToken > short.fencingToken),
    );
  });

  redisTest("a process with workers exits although the server is unresponsive", async () => {
    const worker = `
      const { parentPort, threadId, workerData } = require("node:worker_threads");
      const client = require(${JSON.stringify(PACKAGE_DIR)}).connect(workerData);
      client.acquire("a" + threadId, { ttl: "1h" }).then(() => parentPort.postMessage("held"));
      setInterval(() => {}, 1000);
    `;
    const program = `
      import { once } from "node:events";
      import { Worker } from "node:worker_threads";
      const options = { eval: true, execArgv: [], workerData: ${JSON.stringify(redis?.url)} };
      const workers = Array.from({ length: 5 }, () => new Worker(${JSON.stringify(worker)}, options));
      await Promise.all(workers.map((worker) => once(worker, "message")));
      console.log("held");
      process.stdin.once("data", () => process.exit(3));
    `;
    const child = spawn(process.execPath, ["--input-type=module", "--eval", program], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    await once(child.stdout, "data");
    await control("black-hole");
    child.stdin.write("end");
    assert.deepEqual(await once(child, "exit"), [3, null]);
  });

  redisTest("a restart without data loses the lease, and tokens still increase", async (client) => {
    const lease = await client.acquire("a", { ttl: 3 * SHORT_TTL });
    await control("restart");
    assert.match((await waitForLoss(lease)).reason ?? "", /^(expired|superseded)$/);
    await client.withLock("a", { wait: TEST_TIMEOUT }, ({ fencingToken }) =>
      assert.ok(fencingToken > lease.fencingToken),
    );
  });

  test("a connection error names the server but not the password", async () => {
    await control("unplug");
    const client = connect(redis!.url.replace("://", "://locks:c4n4ry@"));
    await assert.rejects(client.acquire("a"), (error: unknown) => {
      assert.ok(error instanceof StoreUnavailableError);
      assert.match(error.message, /127\.0\.0\.1/);
      assert.doesNotMatch(`${error.stack} ${error.cause} ${client.url}`, /c4n4ry/);
      return true;
    });
  });
});
