/** Handing a lease to another process. testkit/scenarios covers the store's side. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { describe, test } from "node:test";

import { LockLostError, UnsupportedError, connect } from "leasehold";

import { TEST_TIMEOUT, SHARED_STORES, collectGarbage } from "./helpers.mjs";

const PYTHON = process.env["LEASEHOLD_PYTHON"];

test("withLock can detach, and withResumed releases", async () => {
  await using client = connect("memory://");
  const { ticket, token, signal } = await client.withLock("a", async (lease) => {
    return { signal: lease.signal, token: lease.fencingToken, ticket: await lease.detach() };
  });
  assert.ok(await client.isLocked("a"));
  const resumed = await client.withResumed(ticket, (lease) => [lease.name, lease.fencingToken]);
  assert.deepEqual(resumed, ["a", token]);
  assert.ok(!(await client.isLocked("a")) && !signal.aborted);
  await assert.rejects(
    client.withResumed(ticket, () => assert.fail("the callback must not run")),
    LockLostError,
  );
});

test("a signal that has already aborted does not use up the ticket", async () => {
  await using client = connect("memory://");
  const ticket = await (await client.acquire("a")).detach();
  const signal = AbortSignal.abort(new Error("stop"));
  await assert.rejects(client.resume(ticket, { signal }), /stop/);
  await using lease = await client.resume(ticket);
  assert.ok(lease.isHeld);
});

test("a rejected detach leaves the lease held and reporting its loss", async () => {
  const client = connect("memory://");
  const lease = await client.acquire("a", { minHold: "10s" });
  await assert.rejects(lease.detach(), UnsupportedError);
  assert.ok(lease.isHeld);
  await client.close();
  assert.ok(lease.signal.aborted);
});

test("a detached lease causes no warning when it is collected", async () => {
  await using client = connect("memory://");
  const warnings: string[] = [];
  const listener = ({ message }: Error): unknown => warnings.push(message);
  process.on("warning", listener);
  await (async () => void (await (await client.acquire("detached")).detach()))();
  await (async () => void (await client.acquire("leaked")))();
  while (warnings.length === 0) {
    await collectGarbage();
  }
  await collectGarbage();
  process.off("warning", listener);
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), /"leaked"/);
});

for (const store of SHARED_STORES) {
  describe(store.name, { skip: store.skip }, () => {
    const skip = PYTHON === undefined && "LEASEHOLD_PYTHON is not set";
    test("a ticket from Python is resumed", { skip }, async () => {
      const url = store.url();
      const program = [
        "import sys, leasehold",
        "lease = leasehold.connect(sys.argv[1]).lock('job').acquire()",
        "print(lease.fencing_token, lease.detach())",
      ].join("\n");
      const output = execFileSync(PYTHON ?? "", ["-c", program, url], { timeout: TEST_TIMEOUT });
      const [token, ticket = ""] = String(output).trim().split(" ");
      await using client = connect(url);
      assert.equal(await client.tryAcquire("job"), null);
      await client.withResumed(ticket, (lease) => {
        assert.deepEqual([lease.name, lease.fencingToken], ["job", Number(token)]);
      });
      assert.ok(!(await client.isLocked("job")));
    });
  });
}
