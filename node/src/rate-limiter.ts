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
  optional,
  requireBoolean,
  requireOptions,
  requirePositive,
  requireString,
} from "./validate.js";

/** The options of `client.rateLimiter`. */
export interface RateLimiterOptions {
  /** Default `"sliding_window"`. See docs/rate-limiter.md. */
  readonly algorithm?: "sliding_window" | "token_bucket" | undefined;
  /** How many permits a token bucket holds. Default: the limit. */
  readonly burst?: number | undefined;
  /** Whether calls are allowed during an outage instead of failing. Default false. */
  readonly failOpen?: boolean | undefined;
}

const KEYS = ["algorithm", "burst", "failOpen"];

/** A limit that all clients of a store share, from `client.rateLimiter(name, limit, window)`. */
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
      window: encodeDuration("window", window),
      algorithm: optional(requireString, "algorithm", algorithm),
      burst: optional(requirePositive, "burst", burst),
      fail_open: optional(requireBoolean, "failOpen", failOpen),
    });
    this.#handle = open(client, spec, name);
    this.name = name;
  }

  /**
   * Takes `weight` permits if all are available. Test `.allowed` in the result, because a denied
   * decision is also truthy. Rejects with `InvalidInputError` if the weight could never be allowed,
   * or with any store error.
   */
  async tryAcquire(weight = 1, options?: AbortOptions): Promise<RateDecision> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const request = protocol.rateLimiterTryAcquire({ weight: requirePositive("weight", weight) });
    return call(this.#handle, request, this.name, signal);
  }

  /**
   * Waits until it has taken `weight` permits. Rejects like `tryAcquire`, and with
   * `LockTimeoutError` as soon as they cannot be available within the `wait`.
   */
  async acquire(weight = 1, options?: WaitOptions): Promise<RateDecision> {
    const { wait, signal } = requireOptions(options, WAIT_KEYS);
    const request = protocol.rateLimiterAcquire({
      weight: requirePositive("weight", weight),
      wait: optional(encodeDuration, "wait", wait),
    });
    return call(this.#handle, request, this.name, signal);
  }

  /** @internal */
  [INSPECT](): string {
    return `<RateLimiter ${JSON.stringify(this.name)}>`;
  }
}
