/** The options and operations that clients and managers share. */

import { type CredentialsProvider, openWithCredentials } from "./credentials.js";
import { withEnclosingLeases } from "./enclosing.js";
import { EventStream } from "./event-stream.js";
import { forwardLogs } from "./logs.js";
import { call, callSync, open, subscribe } from "./messages.js";
import { type MetricsOptions, encodeMetrics } from "./metrics.js";
import type { Handle } from "./native.js";
import { ABORT_KEYS, type AbortOptions, type Duration } from "./options.js";
import { LANGUAGE, PLATFORM_KEYS, type PlatformOptions, applyPlatformOptions } from "./platform.js";
import * as protocol from "./protocol.js";
import type { LockEvent, LockInfo, MetricFamily, RequestReleaseResult, Stats } from "./records.js";
import { type RequestReleaseOptions, encodeReleaseRequest } from "./release-request.js";
import { type RetryPolicy, encodeRetry } from "./retry.js";
import {
  encodeTtl,
  optional,
  requireBoolean,
  requireName,
  requireNonNegative,
  requireOptions,
  requireString,
  requireUint32,
} from "./validate.js";

/** The options of a client or a manager. */
export interface ClientOptions extends PlatformOptions {
  /**
   * The longest chain of waiting owners that deadlock detection follows, from 1 to 10,000. Default
   * 64. Clients that wait for each other should use the same value.
   */
  readonly deadlockSearchDepth?: number | undefined;
  /**
   * The path of an audit log. A JSON line is appended before and after each force release and
   * release request. If the first line cannot be written, the action fails.
   */
  readonly audit?: string | undefined;
  /** The delays between retries, and the settings of the circuit breaker. */
  readonly retry?: RetryPolicy | undefined;
  /** The groups and labels of the metrics, and the periodic report. */
  readonly metrics?: MetricsOptions | undefined;
  /**
   * Supplies the credentials of each new connection to Redis or a SQL database, such as the tokens of
   * a cloud identity. If it fails or takes more than 4 s, the store counts as unavailable. A manager
   * uses it for all of its stores. Other stores and WebAssembly throw `UnsupportedError`. See
   * docs/operations/credentials.md.
   */
  readonly credentials?: CredentialsProvider | undefined;
}

/** The events of a client or a manager, from `events()`. */
export type LockEventStream = EventStream<LockEvent>;

/** The options of `forceRelease`. */
export interface ForceReleaseOptions {
  /** The reason, for the audit log. */
  readonly reason: string;
  /** Releases only the lease with this fencing token. Default: all holders. */
  readonly fencingToken?: number | undefined;
  /**
   * Also deletes a Redis key that leasehold did not write, such as another library's lock. Otherwise
   * such a key is an `InvalidInputError`, because it may hold application data. Default false.
   */
  readonly foreign?: boolean | undefined;
}

/** Selects a page of `list`. */
export interface ListOptions {
  /** The last name of the previous page. */
  readonly after?: string | undefined;
  /** The largest number of locks to return. Default 100. */
  readonly limit?: number | undefined;
}

export function encodePage(
  prefix: string,
  options: ListOptions | undefined,
): Parameters<typeof protocol.listLocks>[0] {
  const { after, limit = 100 } = requireOptions(options, ["after", "limit"]);
  return {
    prefix: requireString("prefix", prefix),
    after: optional(requireString, "after", after),
    limit: requireUint32("limit", limit),
  };
}

/** Opens a client or a manager. Log forwarding starts before `createSpec` is called. */
export function openClient(
  parent: Handle,
  options: ClientOptions | undefined,
  createSpec: (client: protocol.ClientSpec) => protocol.Spec,
): Handle {
  const checked = requireOptions(options, [
    "deadlockSearchDepth",
    "audit",
    "retry",
    "metrics",
    "credentials",
    ...PLATFORM_KEYS,
  ]);
  const { deadlockSearchDepth, audit, retry, credentials } = checked;
  forwardLogs();
  const client = {
    language: LANGUAGE,
    deadlock_search_depth: optional(requireUint32, "deadlockSearchDepth", deadlockSearchDepth),
    audit_file: optional(requireString, "audit", audit),
    retry: encodeRetry(retry),
    metrics: encodeMetrics(checked.metrics),
  };
  const [handle, spec] = [applyPlatformOptions(parent, checked), createSpec(client)];
  return credentials === undefined
    ? open(handle, spec)
    : openWithCredentials(handle, spec, credentials);
}

/** The base class of `Client` and `Manager`. */
export abstract class ClientBase implements AsyncDisposable {
  /** @internal */
  protected readonly handle: Handle;

  /** @internal */
  constructor(handle: Handle) {
    this.handle = handle;
  }

  /**
   * Returns a snapshot of a lock's holders and waiters.
   *
   * @param name - The lock's name.
   * @throws `StoreUnavailableError` if the store does not respond in time.
   * @example
   * ```js
   * const { holders } = await client.withLock("report", () => client.inspect("report"));
   * console.log(holders[0].client.host);
   * ```
   */
  async inspect(name: string): Promise<LockInfo> {
    return call(this.handle, protocol.inspect({ name: requireName(name) }), name);
  }

  /**
   * Returns whether a lock has a holder. The result may be stale, so use it only for diagnostics.
   *
   * @param name - The lock's name.
   * @example
   * ```js
   * assert.equal(await client.isLocked("report"), false);
   * ```
   */
  async isLocked(name: string): Promise<boolean> {
    return (await this.inspect(name)).holderCount > 0;
  }

  /**
   * Ends a lock's leases without their holders' cooperation.
   *
   * A holder learns of the loss at its next renewal, and until then only fencing stops its writes.
   *
   * @param name - The lock's name.
   * @param options - The reason, and which leases to end.
   * @returns Whether there was such a lease.
   * @throws `InvalidInputError` for a Redis key that leasehold did not write, unless `foreign` is
   *   set.
   * @throws `UnsupportedError` if this is a manager, and `permissions.force_release` is not set.
   * @example
   * ```js
   * const lease = await client.acquire("report");
   * assert.ok(await client.forceRelease("report", { reason: "its host is gone" }));
   * assert.equal(await lease.release(), "lost");
   * ```
   */
  async forceRelease(name: string, options: ForceReleaseOptions): Promise<boolean> {
    const keys = ["reason", "fencingToken", "foreign"];
    const { reason, fencingToken, foreign = false } = requireOptions(options, keys);
    const request = protocol.forceRelease({
      name: requireName(name),
      reason: requireString("reason", reason),
      fencing_token: optional(requireNonNegative, "fencingToken", fencingToken),
      foreign: requireBoolean("foreign", foreign),
    });
    return call(this.handle, request, name);
  }

  /**
   * Asks up to 100 holders of a lock to release it, and waits for them for at most the grace period.
   * Holders receive the request through `lease.onReleaseRequested` or `lease.releaseRequests`, and may
   * ignore it. To get the lock next, start acquiring it before this call.
   *
   * @param name - The lock's name.
   * @param options - The reason and the grace period.
   * @returns The outcome. Test its `status`.
   * @example
   * ```js
   * const { status } = await client.requestRelease("report", { reason: "deploy", gracePeriod: "5s" });
   * assert.equal(status, "not_held");
   * ```
   */
  async requestRelease(
    name: string,
    options: RequestReleaseOptions,
  ): Promise<RequestReleaseResult> {
    const request = encodeReleaseRequest(name, options);
    return call(this.handle, protocol.requestRelease({ request }), name, options.signal);
  }

  /**
   * Subscribes to the events from now on, for `for await`. The stream ends when the client is closed.
   *
   * A subscriber never delays a lock. If it is more than 1,024 events behind, it misses the oldest,
   * and `dropped` of its next event has their number.
   *
   * @param options - A signal that ends the stream with its reason.
   * @example
   * ```js
   * const events = client.events();
   * await client.withLock("report", () => {});
   * for await (const { kind } of events) {
   *   if (kind === "released") break;
   * }
   * ```
   */
  events(options?: AbortOptions): LockEventStream {
    const [{ signal }, topic] = [requireOptions(options, ABORT_KEYS), protocol.lockEvents()];
    return new EventStream(subscribe(this.handle, topic), topic.convert, undefined, signal);
  }

  /** Returns the metrics in the Prometheus text format. See docs/operations/metrics.md. */
  metricsText(): string {
    return callSync(this.handle, protocol.metricsText());
  }

  /** Returns the counts and percentiles of all locks together, and of the hottest ones. */
  stats(): Stats {
    return callSync(this.handle, protocol.getStats());
  }

  /** @internal */
  collectMetrics(): readonly MetricFamily[] {
    return callSync(this.handle, protocol.collectMetrics());
  }

  /**
   * Closes the client after running work has finished. See docs/how-to/shut-down.md.
   *
   * Jobs start no more runs, waiters and new acquires fail with `ShutDownError`, and leaders are
   * told to stop. Work that holds a lease goes on, and may take further locks. The leases of the
   * `withLock` callbacks that enclose this call are not waited for.
   *
   * A lease that remains is then reported as lost (`shutdown`) and no longer renewed. Its lock is
   * freed when its holder releases it, or else when it expires.
   *
   * @param timeout - How long to wait for running work, in milliseconds. Default 1 s.
   * @returns Whether every lease was released in time.
   * @example
   * ```js
   * assert.ok(await client.close("20s"));
   * ```
   */
  async close(timeout: Duration = 1000): Promise<boolean> {
    const request = protocol.close({ timeout: encodeTtl("timeout", timeout) });
    return call(withEnclosingLeases(this.handle), request);
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
