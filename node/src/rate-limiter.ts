/** The rate limiter. */

import { call, open } from "./messages.js";
import type { Handle } from "./native.js";
import { ABORT_KEYS, WAIT_KEYS } from "./options.js";
import type { AbortOptions, Duration, WaitOptions } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type { RateDecision } from "./records.js";
import {
  encodeDuration,
  encodePeriod,
  optional,
  requireBoolean,
  requireOptions,
  requirePositive,
  requireString,
} from "./validate.js";

/** The options of `client.rateLimiter`. */
export interface RateLimiterOptions {
  /** Default `"sliding_window"`. See docs/recipes/rate-limiter.md. */
  readonly algorithm?: "sliding_window" | "token_bucket" | undefined;
  /** How many permits a token bucket holds. Default: the limit. */
  readonly burst?: number | undefined;
  /** Whether calls are allowed during an outage instead of failing. Default false. */
  readonly failOpen?: boolean | undefined;
}

/** The options of `limiter.decide`. */
export interface DecideOptions extends AbortOptions {
  /** Takes no permits. Default false. */
  readonly peek?: boolean | undefined;
}

const KEYS = ["algorithm", "burst", "failOpen"];

/**
 * A limit that all clients of a store share, from `client.rateLimiter(name, limit, window)`.
 *
 * @example
 * ```js
 * const limiter = client.rateLimiter("api:alice", 100, "1m");
 * if (!(await limiter.tryAcquire())) console.log("too many requests");
 * ```
 */
export class RateLimiter {
  /** The limiter's name. */
  readonly name: string;
  readonly #handle: Handle;

  /** @internal */
  constructor(
    client: Handle,
    name: string,
    limit: number,
    window: Duration,
    options?: RateLimiterOptions,
  ) {
    const { algorithm, burst, failOpen } = requireOptions(options, KEYS);
    const spec = protocol.openRateLimiter({
      name: requireString("the limiter name", name),
      limit: requirePositive("limit", limit),
      window: encodePeriod("window", window),
      algorithm: optional(requireString, "algorithm", algorithm),
      burst: optional(requirePositive, "burst", burst),
      fail_open: optional(requireBoolean, "failOpen", failOpen),
    });
    this.#handle = open(client, spec, name);
    this.name = name;
  }

  /**
   * Takes `weight` permits if all are available, and returns whether it has.
   *
   * @param weight - From 1 to the limit, or to a token bucket's burst.
   * @throws {@link InvalidInputError} if the weight could never be allowed.
   * @throws {@link StoreUnavailableError} in an outage, unless the limiter fails open.
   */
  async tryAcquire(weight = 1, options?: AbortOptions): Promise<boolean> {
    return (await this.decide(weight, requireOptions(options, ABORT_KEYS))).allowed;
  }

  /**
   * Like `tryAcquire`, but also returns the remaining permits and when to retry.
   *
   * @example
   * ```js
   * const limiter = client.rateLimiter("api:alice", 100, "1m");
   * const { allowed, retryAfter } = await limiter.decide();
   * ```
   */
  async decide(weight = 1, options?: DecideOptions): Promise<RateDecision> {
    const { peek, signal } = requireOptions(options, ["peek", "signal"]);
    const fields = { weight: requirePositive("weight", weight) };
    const request = optional(requireBoolean, "peek", peek)
      ? protocol.rateLimiterPeek(fields)
      : protocol.rateLimiterTryAcquire(fields);
    return call(this.#handle, request, this.name, signal);
  }

  /**
   * Waits until it has taken `weight` permits. Rejects like `tryAcquire`.
   *
   * @throws {@link LockTimeoutError} as soon as they cannot be available within the `wait`.
   * @example
   * ```js
   * const limiter = client.rateLimiter("api:alice", 100, "1m");
   * await limiter.acquire(10, { wait: "5s" });
   * ```
   */
  async acquire(weight = 1, options?: WaitOptions): Promise<RateDecision> {
    const { wait, signal } = requireOptions(options, WAIT_KEYS);
    const request = protocol.rateLimiterAcquire({
      weight: requirePositive("weight", weight),
      wait: optional(encodeDuration, "wait", wait),
    });
    return call(this.#handle, request, this.name, signal);
  }

  /** Like `tryAcquire`, but takes nothing. For the details, call `decide` with `peek: true`. */
  async peek(weight = 1, options?: AbortOptions): Promise<boolean> {
    return (await this.decide(weight, { ...requireOptions(options, ABORT_KEYS), peek: true }))
      .allowed;
  }

  /** Frees all permits, for example after a successful login. It never fails open. */
  async reset(): Promise<void> {
    await call(this.#handle, protocol.rateLimiterReset(), this.name);
  }

  /** @internal */
  [INSPECT](): string {
    return `<RateLimiter ${JSON.stringify(this.name)}>`;
  }
}
