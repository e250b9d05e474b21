/** bullmq/worker.mjs, in real processes. */

import assert from "node:assert/strict";

import { Queue } from "bullmq";

import { FOREVER, redisTest } from "./helpers.mjs";

function openQueue({ url, defer }) {
  const queue = new Queue("sync", { connection: { url } });
  defer(() => queue.close());
  return queue;
}

/** Starts a worker with one slot, so that a job that blocked it would stop all others. */
function startWorker({ run, url }) {
  return run("bullmq/worker.mjs", { REDIS_URL: url, CONCURRENCY: 1 });
}

redisTest("a job for a busy account is delayed, and frees its slot", async (fixture) => {
  const queue = openQueue(fixture);
  await queue.add("sync", { account: "ada", workMs: FOREVER });
  const first = startWorker(fixture);
  await first.printed(/job 1 started/);

  await queue.add("sync", { account: "ada", workMs: 0 });
  await queue.add("sync", { account: "grace", workMs: 0 });
  const second = startWorker(fixture);
  await second.printed(/job 3 completed/);
  assert.match(second.output.stdout, /job 2 delayed/);
  assert.doesNotMatch(second.output.stdout, /job 2 started/);

  // The lock of a crashed worker expires. Job 2 has one attempt, so the delays must not use it up.
  first.child.kill("SIGKILL");
  await second.printed(/job 2 completed/);
});

redisTest("a loss aborts the work, and the retry has a higher token", async (fixture) => {
  await openQueue(fixture).add("sync", { account: "ada", workMs: FOREVER }, { attempts: 2 });
  const worker = startWorker(fixture);
  await worker.printed(/job 1 started/);
  const lostToken = (await fixture.client.inspect("account:ada")).holders[0].fencingToken;
  assert.ok(await fixture.client.forceRelease("account:ada", { reason: "test" }));
  const retried = /job 1 failed: LockLostError.*job 1 started with fencing token (\d+)\n/s;
  const [, token] = await worker.printed(retried);
  assert.ok(Number(token) > lostToken);
});

redisTest("SIGTERM lets the running job finish and release its lock", async (fixture) => {
  await fixture.run("bullmq/enqueue.mjs", { REDIS_URL: fixture.url, WORK_MS: 1000 }).succeeded();
  const worker = startWorker(fixture);
  await worker.printed(/job 1 started/);
  worker.child.kill("SIGTERM");
  await worker.succeeded();
  const queue = openQueue(fixture);
  assert.equal(await queue.getJobState("1"), "completed");
  assert.equal(await fixture.client.isLocked("account:ada"), false);
});
