/** Scheduled jobs. */

import { forwardAbort } from "./abort.js";
import { Lease } from "./lease.js";
import { call, callSync, open, tryAcquire } from "./messages.js";
import type { Handle } from "./native.js";
import type { AbortOptions, Duration } from "./options.js";
import { INSPECT, emitWarning } from "./platform.js";
import * as protocol from "./protocol.js";
import {
  errorText,
  isInside,
  runInside,
  runWithContext,
  runWithLease,
  untilLost,
} from "./scope.js";
import type { Callback, RunContext, TryResult } from "./scope.js";
import {
  encodeDuration,
  encodeTtl,
  optional,
  requireCallback,
  requireOptions,
  requireString,
} from "./validate.js";

/** The options of `client.runOnce`. The `signal` also aborts `tick.signal`. */
export interface RunOnceOptions extends AbortOptions {
  /** The time after which a run loses its lease. Default: no limit. */
  readonly maxRunTime?: Duration | undefined;
  /** The ttl of a run's lease, which bounds how long a crash delays later ticks. Default 30 s. */
  readonly ttl?: Duration | undefined;
}

/** The options of `client.scheduled`. Give either `cron` or `every`. The `signal` stops the job. */
export interface JobOptions extends RunOnceOptions {
  /** Five fields, six with leading seconds, or an alias such as `@daily`. */
  readonly cron?: string | undefined;
  /** The time zone of `cron`: a name (not in WebAssembly), an offset or a POSIX rule. Default UTC. */
  readonly timezone?: string | undefined;
  /** The period between ticks, counted from the Unix epoch. */
  readonly every?: Duration | undefined;
  /** Which missed ticks run. Default `"skip"`. See docs/job.md. */
  readonly missed?: "skip" | "latest" | "all" | undefined;
  /** How late a tick may start under `"skip"`. Default 1 minute. */
  readonly grace?: Duration | undefined;
}

/** One run of a job. */
export interface Tick extends RunContext {
  /** The time of the tick, which identifies the run. */
  readonly scheduledAt: Date;
}

/** A function that runs for a tick. */
export type JobCallback<T = unknown> = Callback<Tick, T>;

const RUN_ONCE_KEYS = ["maxRunTime", "ttl", "signal"];
const JOB_KEYS = ["cron", "timezone", "every", "missed", "grace", ...RUN_ONCE_KEYS];

/** A running schedule, from `client.scheduled`. It keeps the process alive until it ends. */
export class Job implements AsyncDisposable {
  /** The job's name, which is also the name of its lock. */
  readonly name: string;
  /**
   * Resolves when the job was stopped or its client was closed. Rejects if the schedule cannot
   * continue, for example with `UnsupportedError`. A failed run does not reject it.
   */
  readonly done: Promise<void>;
  readonly #stopped = new AbortController();

  /** @internal */
  constructor(client: Handle, name: string, options: JobOptions, callback: JobCallback) {
    const checked = requireOptions(options, JOB_KEYS);
    this.name = name;
    this.done = this.#run(openJob(client, name, checked), requireCallback(callback), checked);
  }

  /**
   * Ends the schedule, aborts the `signal` of a run in progress, and waits for `done`.
   *
   * Inside the job's callback it resolves at once, because the run would wait for itself. In
   * WebAssembly, which cannot identify the caller, it always does: await `done` to wait for the run.
   */
  stop(): Promise<void> {
    this.#stopped.abort();
    return isInside(this, this.name) === false ? this.done : Promise.resolve();
  }

  /** Calls `stop()` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** @internal */
  [INSPECT](): string {
    return `<Job ${JSON.stringify(this.name)}>`;
  }

  async #run(job: Handle, callback: JobCallback, options: AbortOptions): Promise<void> {
    const [{ name }, { signal }] = [this, this.#stopped];
    // Node's own functions wrap the reason in an `AbortError`.
    const isStop = (error: unknown): boolean =>
      signal.aborted && (error === signal.reason || Object(error).cause === signal.reason);
    const warn = (error: unknown): void => {
      if (!isStop(error)) {
        const message = `a run of job ${JSON.stringify(name)} failed: ${errorText(error)}`;
        emitWarning("LEASEHOLD_JOB_FAILED", message);
      }
    };
    const run = (tick: Tick) => runInside(this, name, async () => callback(tick));
    const stopForwarding = forwardAbort(options.signal, this.#stopped);
    try {
      for (let native; (native = await tryAcquire(job, protocol.jobNextTick(), name, signal));) {
        const lease = new Lease(name, native);
        await untilLost(lease, runTick(lease, native.handle(), signal, run).catch(warn));
      }
    } catch (error) {
      if (!isStop(error)) {
        throw error;
      }
    } finally {
      stopForwarding();
    }
  }
}

export async function runOnce<T>(
  client: Handle,
  name: string,
  period: Duration,
  options: RunOnceOptions | undefined,
  callback: JobCallback<T>,
): Promise<TryResult<T>> {
  const checked = requireOptions(options, RUN_ONCE_KEYS);
  const job = openJob(client, name, { ...checked, every: period });
  const native = await tryAcquire(job, protocol.jobTryTick(), name, checked.signal);
  if (native === null) {
    return null;
  }
  const value = await runTick(new Lease(name, native), native.handle(), checked.signal, callback);
  return { value };
}

function openJob(client: Handle, name: string, options: JobOptions): Handle {
  const spec = protocol.openJob({
    name: requireString("the job name", name),
    cron: optional(requireString, "cron", options.cron),
    timezone: optional(requireString, "timezone", options.timezone),
    every: optional(encodeDuration, "every", options.every),
    missed: optional(requireString, "missed", options.missed),
    grace: optional(encodeDuration, "grace", options.grace),
    max_run_time: optional(encodeTtl, "maxRunTime", options.maxRunTime),
    ttl: optional(encodeTtl, "ttl", options.ttl),
  });
  return open(client, spec, name);
}

/** Runs `callback`, records its outcome, and releases the tick's lease. */
function runTick<T>(
  lease: Lease,
  tick: Handle,
  signal: AbortSignal | undefined,
  callback: JobCallback<T>,
): Promise<T> {
  return runWithLease(lease, { signal }, async () => {
    const scheduledAt = callSync(tick, protocol.jobDescribeTick(), lease.name);
    let result: T;
    try {
      result = await runWithContext(lease, signal, (it) => callback({ ...it, scheduledAt }));
    } catch (error) {
      await call(tick, protocol.jobReport({ error: errorText(error) })).catch(() => undefined);
      throw error;
    }
    await call(tick, protocol.jobReport({}), lease.name);
    return result;
  });
}
