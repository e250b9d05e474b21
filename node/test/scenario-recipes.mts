/** The scenario steps of the rate limiter, jobs, the cache and sagas. */

import { setTimeout as sleep } from "node:timers/promises";

import { LockError, PermanentFailure } from "leasehold";
import type { Client, Codec, SagaStep } from "leasehold";

import { waitForAbort } from "./helpers.mjs";
import type { Step } from "./scenario-runner.mjs";

class StepFailure extends Error {}

/** Stands for the user's function: fails with the step's `note`, or returns its `value`. */
function produce({ note, value }: Step): string | undefined {
  if (note !== undefined) {
    throw new StepFailure(note);
  }
  return value;
}

function codec(step: Step): Codec<unknown> {
  let allowed = step.do === "saga" && step.function === "undecodable" ? 1 : 0;
  const failIf = (behaviour: string, value: unknown, bad: string) => {
    if (step.function === behaviour && value === bad && --allowed < 0) {
      throw new StepFailure(bad);
    }
    return value;
  };
  return {
    encode: (value) => Buffer.from(JSON.stringify(failIf("unencodable", value, "new"))),
    decode: (bytes) => failIf("undecodable", JSON.parse(Buffer.from(bytes).toString()), "old"),
  };
}

const cache = (client: Client, step: Step) =>
  client.cache(step.lock ?? "", { ttl: "1h", codec: codec(step) });

const limiter = (client: Client, { lock = "", capacity = 0, period, algorithm }: Step) =>
  client.rateLimiter(lock, capacity, `${period}ms`, { algorithm });

async function rate(client: Client, step: Step): Promise<unknown> {
  const { count, wait } = step;
  const { allowed, remaining } = await (wait === undefined
    ? limiter(client, step).decide(count, { peek: step.do === "peek" })
    : limiter(client, step).acquire(count, { wait }));
  return allowed ? remaining : "denied";
}

async function saga(client: Client, step: Step): Promise<unknown> {
  const log: string[] = [];
  const createStep = (name: string): SagaStep => ({
    name,
    locks: [name],
    timeout: step.function === "late" ? "2s" : undefined,
    async action({ signal }) {
      if (step.function === "late") {
        await waitForAbort(signal);
        await sleep(50);
      }
      log.push(name);
      if (name === step.note) {
        throw new PermanentFailure(name);
      } else if (step.function === "takes_own_lock") {
        await client.acquire(name);
      }
      return "new";
    },
    compensate: () => log.push(`undo ${name}`),
  });
  const sagas = client.saga(step.lock ?? "", step.locks?.map(createStep) ?? [], {
    codec: codec(step),
  });
  const statuses =
    step.do === "recover" ? await sagas.recover() : [await sagas.run(step.who ?? "", "old")];
  return [...log, ...statuses.map((status) => status.state)];
}

const STEPS: Record<string, (client: Client, step: Step) => Promise<unknown>> = {
  rate,
  peek: rate,
  async reset(client, step) {
    await limiter(client, step).reset();
    return "ok";
  },
  async run_once(client, step) {
    const { lock = "", period = 0 } = step;
    const ran = await client.runOnce(lock, period, async () => {
      if (step.function === "takes_own_lock") {
        await client.withLock("other", () => client.acquire(lock));
      }
      produce(step);
    });
    return ran ? "ran" : "skipped";
  },
  async last_run(client, { lock = "" }) {
    return (await client.lastRun(lock))?.status ?? "none";
  },
  async schedule(client, step) {
    let calls = 0;
    const options = { cron: step.cron, every: step.period && `${step.period}ms` };
    const job = client.scheduled(step.lock ?? "", options, async ({ signal }) => {
      if (++calls === step.count && step.function === "cancels") {
        job.cancel();
        await waitForAbort(signal);
      } else if (calls === step.count) {
        await job.stop();
        await sleep(50, undefined, { signal });
      }
      produce(step);
    });
    await job.done;
    return calls === step.count ? "ok" : `${calls} calls`;
  },
  async cached(client, step) {
    const load = (loader: () => unknown) => cache(client, step).getOrCompute("k", loader);
    const isRecursive = step.function === "takes_own_lock";
    return (await load(() => (isRecursive ? load(() => 0) : produce(step)))) ?? "absent";
  },
  async write_through(client, step) {
    return (await cache(client, step).writeThrough("k", () => produce(step))) ?? "absent";
  },
  async invalidate(client, step) {
    await cache(client, step).invalidate("k");
    return "ok";
  },
  saga,
  recover: saga,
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
