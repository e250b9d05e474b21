/** A client's retry policy, and its encoding. */

import type { Duration } from "./options.js";
import type { RetrySpec } from "./protocol.js";
import { encodeDuration, optional, requireOptions, requireUint32 } from "./validate.js";

/** How a client retries failed requests, and when its circuit breaker opens. */
export interface RetryPolicy {
  /** The delay before the first retry, which then doubles. Default 50 ms. */
  readonly initialDelay?: Duration | undefined;
  /** The longest delay between retries. Default 500 ms. */
  readonly maxDelay?: Duration | undefined;
  /** The number of probe intervals without a successful ping that opens the breaker. Default 3. */
  readonly breakerThreshold?: number | undefined;
  /** How often a store that has stopped responding is pinged. Default 1 s. */
  readonly probeInterval?: Duration | undefined;
}

const KEYS = ["initialDelay", "maxDelay", "breakerThreshold", "probeInterval"];

export function encodeRetry(policy: RetryPolicy | undefined): RetrySpec {
  const { initialDelay, maxDelay, breakerThreshold, probeInterval } = requireOptions(policy, KEYS);
  return {
    initial_delay: optional(encodeDuration, "retry.initialDelay", initialDelay),
    max_delay: optional(encodeDuration, "retry.maxDelay", maxDelay),
    breaker_threshold: optional(requireUint32, "retry.breakerThreshold", breakerThreshold),
    probe_interval: optional(encodeDuration, "retry.probeInterval", probeInterval),
  };
}
