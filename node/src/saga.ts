/** Sagas. */

import { type Codec, decodeValue, encodeValue, requireCodec } from "./codec.js";
import type { LeaseHandle } from "./lease-handle.js";
import { Lease } from "./lease.js";
import { acquire, call, callSync, open, tryAcquire } from "./messages.js";
import { MultiLease } from "./multi-lock.js";
import type { Handle } from "./native.js";
import { ABORT_KEYS, type AbortOptions, type Duration } from "./options.js";
import { reportFailure, runAndReport, thrown } from "./outcome.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type * as records from "./records.js";
import { runUnder } from "./enclosing.js";
import type { Callback, RunContext } from "./scope.js";
import {
  encodeDuration,
  encodePeriod,
  encodeTtl,
  optional,
  requireBoolean,
  requireCallback,
  requireOptions,
  requireString,
  requireStrings,
  requireUint32,
  typeError,
} from "./validate.js";

/** How often an action or a compensation is attempted. The delay doubles after each attempt. */
export interface SagaRetry {
  /** Default 3 for an action, and 10 for a compensation. */
  readonly maxAttempts?: number | undefined;
  /** Default 100 ms. */
  readonly initialDelay?: Duration | undefined;
  /** Default 10 s. */
  readonly maxDelay?: Duration | undefined;
}

/** One step of a saga whose input has the type `I`. */
export interface SagaStep<I = unknown> {
  /** Unique within the saga. */
  readonly name: string;
  /** Does the step's work, and returns its result. It may be repeated, so it must be idempotent. */
  readonly action: Callback<SagaContext<I>, unknown>;
  /** Undoes the action. It also runs if the action failed, so there may be nothing to undo. */
  readonly compensate?: Callback<SagaContext<I>, unknown> | undefined;
  /** The names of the locks that the step needs, or a function that derives them from the input. */
  readonly locks?: readonly string[] | ((input: I) => readonly string[]) | undefined;
  /** Releases the locks after the action, instead of at the end of the saga. Default false. */
  readonly releaseEarly?: boolean | undefined;
  /**
   * When an attempt's `signal` aborts. Default 60 s. The saga still waits for the callback to end. An
   * action that then returns instead of throwing is compensated, and is not repeated.
   */
  readonly timeout?: Duration | undefined;
  /** How long an attempt waits for its locks. Default 60 s. */
  readonly lockWait?: Duration | undefined;
  /** The retry policy of the action. */
  readonly retry?: SagaRetry | undefined;
  /** The retry policy of the compensation. */
  readonly compensationRetry?: SagaRetry | undefined;
}

/** The options of `client.saga`. */
export interface SagaOptions {
  /** The ttl of all leases. Default 30 s. */
  readonly ttl?: Duration | undefined;
  /** How long a completed or compensated saga is kept. Default 24 hours. */
  readonly retention?: Duration | undefined;
  /** Encodes the input and the results. Default: JSON in UTF-8. */
  readonly codec?: Codec<unknown> | undefined;
}

/** The decoded values of a saga. */
export interface SagaValues<I> {
  /** The input with which the saga was started. */
  readonly input: I;
  /** The results of the actions that succeeded, by the step's name. */
  readonly results: Readonly<Record<string, unknown>>;
}

/** One attempt of a step's action or compensation. */
export interface SagaContext<I = unknown>
  extends Omit<records.SagaContext, "input" | "results">, SagaValues<I>, RunContext<MultiLease> {}

/** A snapshot of one saga. If its values cannot be decoded, reading them throws the codec's error. */
export interface SagaStatus<I = unknown>
  extends Omit<records.SagaStatus, "input" | "results">, SagaValues<I> {}

/**
 * The definition of a saga, from `client.saga(name, steps)`. See docs/recipes/saga.md.
 *
 * A step's failure is reported in the returned status. A call that runs steps rejects with
 * `InvalidInputError`, `LockLostError`, a store error or the reason of its `signal`. A saga that had
 * started can then be resumed.
 *
 * @example
 * ```js
 * const orders = client.saga("order", [{ name: "charge", action() {}, compensate() {} }]);
 * const { state } = await orders.run("order-42", { item: "sku:7" });
 * ```
 */
export class Saga<I = unknown> {
  /** The definition's name. */
  readonly name: string;
  readonly #handle: Handle;
  readonly #steps: readonly SagaStep<I>[];
  readonly #codec: Codec<unknown>;

  /** @internal */
  constructor(client: Handle, name: string, steps: readonly SagaStep<I>[], options?: SagaOptions) {
    const { ttl, retention, codec } = requireOptions(options, ["ttl", "retention", "codec"]);
    if (!Array.isArray(steps)) {
      throw typeError("steps", steps, "an array");
    }
    const spec = protocol.openSaga({
      name: requireString("the saga name", name),
      steps: steps.map(encodeStep),
      ttl: optional(encodeTtl, "ttl", ttl),
      retention: optional(encodePeriod, "retention", retention),
    });
    this.#codec = requireCodec(codec);
    this.#handle = open(client, spec, name);
    this.#steps = [...steps];
    this.name = name;
  }

  /**
   * Runs a saga until it is completed, compensated or failed. If `id` exists, it continues that
   * saga or returns its outcome.
   *
   * @param id - 1 to 256 bytes.
   * @param input - What every step receives. Encoded, it and the results have at most 32 KiB.
   * @throws {@link InvalidInputError} if the id exists with another input or other steps, or has
   * values that the codec cannot decode.
   * @throws {@link LockLostError} if this process has lost the right to run the saga.
   * @example
   * ```js
   * const orders = client.saga("order", [{ name: "charge", action() {} }]);
   * const status = await orders.run("order-42", { item: "sku:7" });
   * ```
   */
  async run(id: string, input: I, options?: AbortOptions): Promise<SagaStatus<I>> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const message = protocol.startSaga({
      ...encodeId(id),
      input: encodeValue(this.#codec, input).bytes,
      locks: this.#steps.map(({ name, locks = [] }) => ({
        step: name,
        names: requireStrings("locks", typeof locks === "function" ? locks(input) : locks),
      })),
    });
    return (await this.#drive(await acquire(this.#handle, message, this.name, signal), signal))!;
  }

  /** Continues a saga that was interrupted. Returns null if another caller is running it. */
  async resume(id: string, options?: AbortOptions): Promise<SagaStatus<I> | null> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const run = await tryAcquire(
      this.#handle,
      protocol.resumeSaga(encodeId(id)),
      this.name,
      signal,
    );
    return run && this.#drive(run, signal);
  }

  /** Continues a failed saga, starting with the compensation that failed. */
  async retry(id: string, options?: AbortOptions): Promise<SagaStatus<I>> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const run = await acquire(this.#handle, protocol.retrySaga(encodeId(id)), this.name, signal);
    return (await this.#drive(run, signal))!;
  }

  /**
   * Resumes each unfinished saga that is not being run. Call it at startup and periodically.
   *
   * @returns The sagas that it has finished. One that cannot be continued is logged and skipped.
   */
  async recover(options?: AbortOptions): Promise<SagaStatus<I>[]> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const recovery = open(this.#handle, protocol.openSagaRecovery(), this.name);
    const next = () => tryAcquire(recovery, protocol.nextRecoveredSaga(), this.name, signal);
    const statuses = [];
    for (let run; (run = await next());) {
      statuses.push(await this.#drive(run, signal));
    }
    return statuses.filter((status) => status !== null);
  }

  /** Returns the status of a saga, or null if it does not exist or has expired. */
  async status(id: string, options?: AbortOptions): Promise<SagaStatus<I> | null> {
    const status = await this.#call(protocol.getSagaStatus(encodeId(id)), options);
    return status && this.#status(status);
  }

  /** Returns all sagas of this name that are still kept, sorted by id. */
  async list(options?: AbortOptions): Promise<SagaStatus<I>[]> {
    return (await this.#call(protocol.listSagas(), options)).map((it) => this.#status(it));
  }

  /** @internal */
  [INSPECT](): string {
    return `<Saga ${JSON.stringify(this.name)}>`;
  }

  /** Returns null only for a saga that a recovery has skipped. */
  async #drive(native: LeaseHandle, signal: AbortSignal | undefined) {
    const lease = new Lease(this.name, native);
    const next = () => tryAcquire(native.handle(), protocol.nextSagaTask(), this.name, signal);
    try {
      for (let task; (task = await next());) {
        const leases = new MultiLease(task);
        // The next request fails if the run cannot continue.
        await runUnder(task, () => this.#attempt(leases, signal)).catch(() => undefined);
        await leases.release().catch(() => undefined);
      }
      const outcome = callSync(native.handle(), protocol.getSagaOutcome(), this.name);
      return outcome && this.#status(outcome);
    } finally {
      await lease.release().catch(() => undefined);
    }
  }

  async #attempt(leases: MultiLease, signal: AbortSignal | undefined): Promise<void> {
    const details = callSync(leases.native.handle(), protocol.describeSagaTask(), this.name);
    let values: SagaValues<I>;
    try {
      values = this.#decode(details);
    } catch (error) {
      return reportFailure(leases, protocol.reportUndecodable({ error: thrown(error) }), error);
    }
    const step = this.#steps.find(({ name }) => name === details.step)!;
    const run = (context: RunContext<MultiLease>) =>
      step[details.isCompensation ? "compensate" : "action"]!({
        ...details,
        ...values,
        ...context,
      });
    const encode = (value: unknown) => encodeValue(this.#codec, value).bytes;
    return runAndReport(leases, signal, run, details.isCompensation ? undefined : encode);
  }

  #call<T>(request: protocol.Request<T>, options: AbortOptions | undefined): Promise<T> {
    return call(this.#handle, request, this.name, requireOptions(options, ABORT_KEYS).signal);
  }

  /** One unreadable saga must not fail a listing. */
  #status(record: records.SagaStatus): SagaStatus<I> {
    try {
      return { ...record, ...this.#decode(record) };
    } catch (error) {
      const unreadable = {
        enumerable: false,
        get() {
          throw error;
        },
      };
      const status = { ...record } as unknown as SagaStatus<I>;
      return Object.defineProperties(status, { input: unreadable, results: unreadable });
    }
  }

  #decode({ input, results }: records.SagaStatus | records.SagaContext): SagaValues<I> {
    const entries = results.map(({ step, value }) => [step, decodeValue(this.#codec, value)]);
    return { input: decodeValue(this.#codec, input) as I, results: Object.fromEntries(entries) };
  }
}

const STEP_KEYS = [
  "name",
  "action",
  "compensate",
  "locks",
  "releaseEarly",
  "timeout",
  "lockWait",
  "retry",
  "compensationRetry",
];

function encodeStep<I>(step: SagaStep<I>): protocol.SagaStepSpec {
  const { name, action, compensate } = requireOptions(step, STEP_KEYS);
  requireCallback(action);
  return {
    name: requireString("the step name", name),
    has_compensation: compensate !== undefined && Boolean(requireCallback(compensate)),
    release_early: optional(requireBoolean, "releaseEarly", step.releaseEarly),
    timeout: optional(encodeTtl, "timeout", step.timeout),
    lock_wait: optional(encodeTtl, "lockWait", step.lockWait),
    retry: encodeRetry(step.retry),
    compensation_retry: encodeRetry(step.compensationRetry),
  };
}

function encodeRetry(options: SagaRetry | undefined): protocol.SagaRetrySpec {
  const retry = requireOptions(options, ["maxAttempts", "initialDelay", "maxDelay"]);
  return {
    max_attempts: optional(requireUint32, "maxAttempts", retry.maxAttempts),
    initial_delay: optional(encodeDuration, "initialDelay", retry.initialDelay),
    max_delay: optional(encodeDuration, "maxDelay", retry.maxDelay),
  };
}

function encodeId(id: string): { id: string } {
  return { id: requireString("the saga id", id) };
}
