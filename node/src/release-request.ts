/** Cooperative requests to release a lock. */

import type { EventStream } from "./event-stream.js";
import type { AbortOptions, Duration } from "./options.js";
import type { ReleaseRequestSpec } from "./protocol.js";
import type { ReleaseRequest } from "./records.js";
import {
  encodeTtl,
  optional,
  requireName,
  requireNonNegative,
  requireOptions,
  requireString,
} from "./validate.js";

/**
 * The release requests for a lease, from `lease.releaseRequests()`. It includes earlier requests
 * whose grace period has not ended. Reading it rejects with `UnsupportedError` if the store does
 * not support release requests.
 */
export type ReleaseRequestStream = EventStream<ReleaseRequest>;

/** The options of a release request. After an abort, it stays in effect for its grace period. */
export interface RequestReleaseOptions extends AbortOptions {
  /** The reason that the holder receives, at most 256 bytes. */
  readonly reason: string;
  /** How long the holder has to release the lock, from 10 ms to 365 days. */
  readonly gracePeriod: Duration;
  /** Sends the request only to the lease with this fencing token. Default: all holders. */
  readonly fencingToken?: number | undefined;
}

const KEYS = ["reason", "gracePeriod", "fencingToken", "signal"];

export function encodeReleaseRequest(
  name: string,
  options: RequestReleaseOptions,
): ReleaseRequestSpec {
  const { reason, gracePeriod, fencingToken } = requireOptions(options, KEYS);
  return {
    name: requireName(name),
    reason: requireString("reason", reason),
    grace_period: encodeTtl("gracePeriod", gracePeriod),
    fencing_token: optional(requireNonNegative, "fencingToken", fencingToken),
  };
}
