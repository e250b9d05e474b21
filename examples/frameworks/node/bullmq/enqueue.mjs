/** Adds two jobs for one account and one job for another. */

import { Queue } from "bullmq";

const { REDIS_URL = "redis://localhost", WORK_MS = 3000 } = process.env;

const queue = new Queue("sync", { connection: { url: REDIS_URL } });
for (const account of ["ada", "ada", "grace"]) {
  const options = { attempts: 3, backoff: { type: "exponential", delay: 1000 } };
  await queue.add("sync", { account, workMs: Number(WORK_MS) }, options);
}
await queue.close();
