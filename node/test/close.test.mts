/** How `close` learns which leases a caller runs under. The core's tests cover what follows. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { LockLostError, ShutDownError, connect } from "leasehold";

import { TEST_TIMEOUT, waitForWaiters } from "./helpers.mjs";

test("running work may take nested locks, but other calls are rejected", async () => {
  const client = connect("memory://");
  let resume!: () => void;
  const resumed = new Promise<void>((resolve) => (resume = resolve));
  let running!: Promise<boolean>;
  await new Promise<void>((entered) => {
    running = client.withLock("a", async (lease) => {
      entered();
      await resumed;
      return client.withLock("nested", () => lease.isHeld);
    });
  });
  const waiter = assert.rejects(client.acquire("a"), ShutDownError);
  await waitForWaiters(client, "a");
  const closed = client.close(TEST_TIMEOUT);
  await waiter;
  await assert.rejects(client.acquire("new"), ShutDownError);
  resume();
  assert.deepEqual([await running, await closed], [true, true]);
});

test("the caller's own leases are not waited for", async () => {
  const client = connect("memory://");
  const work = client.withLock("outer", () => client.withLock("inner", () => client.close("1h")));
  await assert.rejects(work, LockLostError);
});

test("a saga's step keeps its lock until it returns", async () => {
  const [client, other] = [connect("memory://close-saga"), connect("memory://close-saga")];
  let wasLocked = false;
  const action = async (): Promise<void> => {
    await client.close(0);
    // There is no event for a release that does not happen.
    await sleep(100);
    wasLocked = await other.isLocked("stock");
  };
  await assert.rejects(
    client.saga("order", [{ name: "a", locks: ["stock"], action }]).run("1", {}),
  );
  assert.deepEqual([wasLocked, await other.isLocked("stock")], [true, false]);
});
