/** The scenario steps of the rate limiter, jobs, the cache and sagas. */

import { LockError, PermanentFailure } from "leasehold";
import type { Client, SagaStep } from "leasehold";

import type { Step } from "./scenario-runner.mjs";

class StepFailure extends Error {}

/** Stands for the user's function: fails with the step's `note`, or returns its `value`. */
function produce({ note, value }: Step): string | undefined {
  if (note !== undefined) {
    throw new StepFailure(note);
  }
  return value;
}

const cache = (client: Client, { lock = "" }: Step) => client.cache<string>(lock, { ttl: "1h" });

const STEPS: Record<string, (client: Client, step: Step) => Promise<unknown>> = {
  async rate(client, { lock = "", capacity = 0, period = 0, algorithm, count, wait }) {
    const limiter = client.rateLimiter(lock, capacity, period, { algorithm });
    const { allowed, remaining } = await (wait === undefined
      ? limiter.tryAcquire(count)
      : limiter.acquire(count, { wait }));
    return allowed ? remaining : "denied";
  },
  async run_once(client, step) {
    const result = await client.runOnce(step.lock ?? "", step.period ?? 0, () => produce(step));
    return result ? "ran" : "skipped";
  },
  async last_run(client, { lock = "" }) {
    return (await client.lastRun(lock))?.status ?? "none";
  },
  async schedule(client, step) {
    let calls = 0;
    const job = client.scheduled(step.lock ?? "", { cron: step.cron, every: step.period }, () => {
      if (++calls === step.count) {
        void job.stop();
      }
      produce(step);
    });
    await job.done;
    return calls === step.count ? "ok" : `${calls} calls`;
  },
  async cached(client, step) {
    return (await cache(client, step).getOrCompute("k", () => produce(step))) ?? "absent";
  },
  async write_through(client, step) {
    return (await cache(client, step).writeThrough("k", () => produce(step))) ?? "absent";
  },
  async invalidate(client, step) {
    await cache(client, step).invalidate("k");
    return "ok";
  },
  async saga(client, { lock = "", locks = [], who = "", note }) {
    const log: string[] = [];
    const createStep = (name: string): SagaStep => ({
      name,
      locks: [name],
      action() {
        log.push(name);
        if (name === note) {
          throw new PermanentFailure(name);
        }
      },
      compensate: () => log.push(`undo ${name}`),
    });
    const { state } = await client.saga(lock, locks.map(createStep)).run(who, null);
    return [...log, state];
  },
};

/** Returns the result of a step, or the code of its error. */
export async function runRecipeStep(client: Client, step: Step): Promise<unknown> {
  const run = STEPS[step.do];
  if (run === undefined) {
    throw new Error(`unknown step: ${step.do}`);
  }
  return run(client, step).catch((error: unknown) => {
    if (error instanceof StepFailure) {
      return "failed";
    }
    return error instanceof LockError ? error.code : String(error);
  });
}
