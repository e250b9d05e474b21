/** Scheduled jobs. */

import { addAbortCallback, removeAbortCallback } from "./abort.js";
import { isUnder, runOutside } from "./enclosing.js";
import type { LeaseHandle } from "./lease-handle.js";
import { Lease } from "./lease.js";
import { callSync, open, tryAcquire } from "./messages.js";
import type { Handle } from "./native.js";
import type { AbortOptions, Duration } from "./options.js";
import { runAndReport, thrown } from "./outcome.js";
import { INSPECT, emitWarning } from "./platform.js";
import * as protocol from "./protocol.js";
import { type Callback, type RunContext, runWithLease } from "./scope.js";
import {
  encodePeriod,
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

/** The options of `client.scheduled`. Give either `cron` or `every`. The `signal` cancels the job. */
export interface JobOptions extends RunOnceOptions {
  /** Five fields, six with leading seconds, or an alias such as `@daily`. */
  readonly cron?: string | undefined;
  /** The time zone of `cron`: a name (not in WebAssembly), an offset or a POSIX rule. Default UTC. */
  readonly timezone?: string | undefined;
  /** The period between ticks, counted from the Unix epoch. */
  readonly every?: Duration | undefined;
  /** Which missed ticks run. Default `"skip"`. See docs/recipes/job.md. */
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
export type JobCallback = Callback<Tick, unknown>;

const RUN_ONCE_KEYS = ["maxRunTime", "ttl", "signal"];
const JOB_KEYS = ["cron", "timezone", "every", "missed", "grace", ...RUN_ONCE_KEYS];

/**
 * A running schedule, from `client.scheduled`. It keeps the process alive until it ends.
 *
 * @example
 * ```js
 * const job = client.scheduled("report", { cron: "0 2 * * *" }, (tick) => console.log(tick));
 * await job.stop();
 * ```
 */
export class Job implements AsyncDisposable {
  /** The job's name, which is also the name of its lock. */
  readonly name: string;
  /**
   * Resolves when the job was stopped or its client was closed. Rejects if the schedule cannot
   * continue, for example with `UnsupportedError`. A failed run does not reject it.
   */
  readonly done: Promise<void>;
  readonly #handle: Handle;
  /** The runs in progress, by their leases. */
  readonly #runs = new Map<LeaseHandle, Promise<unknown>>();

  /** @internal */
  constructor(client: Handle, name: string, options: JobOptions, callback: JobCallback) {
    const checked = requireOptions(options, JOB_KEYS);
    requireCallback(callback);
    this.name = name;
    this.#handle = openJob(client, name, checked);
    this.done = runOutside(() => this.#runUntilAborted(callback, checked.signal));
  }

  /**
   * Ends the schedule, lets a run in progress finish, and waits for `done`.
   *
   * Inside the job's callback it resolves at once, because the run would wait for itself. In a
   * browser, which cannot identify the caller, it does so during any run: await `done` instead.
   *
   * @example
   * ```js
   * const job = client.scheduled("report", { cron: "0 2 * * *" }, console.log);
   * setTimeout(() => job.cancel(), 20_000).unref(); // gives a run 20 s to finish
   * await job.stop();
   * ```
   */
  stop(): Promise<void> {
    callSync(this.#handle, protocol.jobStop());
    const mayBeInside = [...this.#runs.keys()].some((lease) => isUnder(lease) !== false);
    return mayBeInside ? Promise.resolve() : this.done;
  }

  /**
   * Ends the schedule, and aborts the `signal` of a run in progress. The lock stays held until the
   * callback has ended, which `stop()` or `done` waits for.
   */
  cancel(): void {
    callSync(this.#handle, protocol.jobCancel());
  }

  /** Calls `stop()` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** @internal */
  [INSPECT](): string {
    return `<Job ${JSON.stringify(this.name)}>`;
  }

  async #runUntilAborted(callback: JobCallback, signal: AbortSignal | undefined): Promise<void> {
    const cancel = (): void => this.cancel();
    if (signal?.aborted) {
      return cancel();
    }
    signal && addAbortCallback(signal, cancel);
    try {
      await this.#run(callback);
    } finally {
      signal && removeAbortCallback(signal, cancel);
    }
  }

  async #run(callback: JobCallback): Promise<void> {
    const next = () => tryAcquire(this.#handle, protocol.jobNextTick(), this.name, undefined);
    for (let native: LeaseHandle | null; (native = await next());) {
      const lease = new Lease(this.name, native);
      // The run starts in a later microtask, so that it is registered when the callback calls `stop`.
      const run = Promise.resolve()
        .then(() => runTick(lease, undefined, callback))
        .catch((error) => this.#warn(lease, error))
        .finally(() => this.#runs.delete(lease.native));
      this.#runs.set(native, run);
      // A promise cannot be cancelled, and `maxRunTime` must get the schedule past one that hangs.
      await Promise.race([run, new Promise((resolve) => lease.onLost(resolve))]);
    }
    await Promise.all(this.#runs.values());
  }

  #warn(lease: Lease, error: unknown): void {
    if (lease.lostReason !== "shutdown") {
      const { type_name, message } = thrown(error);
      const text = `a run of job ${JSON.stringify(this.name)} failed: ${type_name}: ${message}`;
      emitWarning("LEASEHOLD_JOB_FAILED", text);
    }
  }
}

export async function runOnce(
  client: Handle,
  name: string,
  period: Duration,
  options: RunOnceOptions | undefined,
  callback: JobCallback,
): Promise<boolean> {
  const checked = requireOptions(options, RUN_ONCE_KEYS);
  const job = openJob(client, name, { ...checked, every: period }, "the period");
  const native = await tryAcquire(job, protocol.jobTryTick(), name, checked.signal);
  if (native !== null) {
    await runTick(new Lease(name, native), checked.signal, callback);
  }
  return native !== null;
}

function openJob(client: Handle, name: string, options: JobOptions, period = "every"): Handle {
  const spec = protocol.openJob({
    name: requireString("the job name", name),
    cron: optional(requireString, "cron", options.cron),
    timezone: optional(requireString, "timezone", options.timezone),
    every: optional(encodePeriod, period, options.every),
    missed: optional(requireString, "missed", options.missed),
    grace: optional(encodePeriod, "grace", options.grace),
    max_run_time: optional(encodePeriod, "maxRunTime", options.maxRunTime),
    ttl: optional(encodeTtl, "ttl", options.ttl),
  });
  return open(client, spec, name);
}

/** Runs `callback`, reports its outcome, and releases the tick's lease. */
function runTick(lease: Lease, signal: AbortSignal | undefined, callback: JobCallback) {
  return runWithLease(lease, { signal }, () => {
    const scheduledAt = callSync(lease.native.handle(), protocol.jobDescribeTick(), lease.name);
    return runAndReport(lease, signal, (context) => callback({ ...context, scheduledAt }));
  });
}
