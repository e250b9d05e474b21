/** A BullMQ worker that runs one job per account at a time. See docs/integrations/bullmq.md. */

import { setTimeout as sleep } from "node:timers/promises";

import { DelayedError, Worker } from "bullmq";
import { connect } from "leasehold";

const { REDIS_URL = "redis://localhost", CONCURRENCY = 4 } = process.env;

const client = connect(REDIS_URL);
await client.ping(); // fail at startup if the URL is wrong

async function processJob(job, token) {
  const name = `account:${job.data.account}`;
  const result = await client.tryWithLock(name, { ttl: "10s" }, (lease) => syncAccount(job, lease));
  if (result) return result.value;

  // Free this slot for another job. The jitter spreads out the jobs of one account.
  console.log(`job ${job.id} delayed: ${name} is busy`);
  await job.moveToDelayed(Date.now() + 500 + Math.round(Math.random() * 1000), token);
  throw new DelayedError();
}

/** Replace this with your work. Pass on `signal`, and send `fencingToken` with each write. */
async function syncAccount(job, { fencingToken, signal }) {
  console.log(`job ${job.id} started with fencing token ${fencingToken}`);
  await sleep(job.data.workMs, null, { signal });
  return { fencingToken };
}

const worker = new Worker("sync", processJob, {
  connection: { url: REDIS_URL },
  concurrency: Number(CONCURRENCY),
});
worker.on("completed", (job) => console.log(`job ${job.id} completed`));
worker.on("failed", (job, error) => console.log(`job ${job?.id} failed: ${error}`));
worker.on("error", console.error);

for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, async () => {
    await worker.close(); // waits for the running jobs
    await client.close();
  });
}
