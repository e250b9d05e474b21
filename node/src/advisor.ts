/** Recommendations for a store and its settings. */

import { ROOT, callSync } from "./messages.js";
import type { Duration } from "./options.js";
import * as protocol from "./protocol.js";
import type { Advice } from "./records.js";
import {
  encodeDuration,
  optional,
  requireBoolean,
  requireOptions,
  requireString,
  requireStrings,
  requireUint32,
} from "./validate.js";

/** What an application needs from its locks. See docs/advisor.md. */
export interface Requirements {
  /** The peak number of acquires per second. Default 100. */
  readonly concurrency?: number | undefined;
  /** Default `"session"`, in which fencing tokens stop a stale holder. */
  readonly consistency?: "eventual" | "session" | "strong" | undefined;
  /** Default `"normal"`. */
  readonly criticality?: "normal" | "important" | "mission-critical" | undefined;
  /** Where the clients run. Default `"single-dc"`. */
  readonly geography?: "single-host" | "single-dc" | "multi-dc" | "global" | undefined;
  /** The target for the 99th percentile of an uncontended acquire. Default: none. */
  readonly latency?: Duration | undefined;
  /** The downtime that a failed server may cause. Default `"acceptable"`. */
  readonly failureTolerance?: "acceptable" | "minimal" | "zero-downtime" | undefined;
  /** Default: none. */
  readonly compliance?: readonly ("sox" | "pci-dss" | "gdpr")[] | undefined;
  /** The budget. Default `"medium"`. */
  readonly cost?: "low" | "medium" | "high" | undefined;
  /** How many callers may hold one lock together. Default 1. */
  readonly holders?: number | undefined;
  /** Whether most callers only read the resource. Default false. */
  readonly readMostly?: boolean | undefined;
}

const KEYS = [
  "concurrency",
  "consistency",
  "criticality",
  "geography",
  "latency",
  "failureTolerance",
  "compliance",
  "cost",
  "holders",
  "readMostly",
];

/**
 * Recommends a store and its settings, without I/O.
 *
 * @param requirements - What the application needs.
 * @throws `InvalidInputError` if a value is invalid.
 * @example
 * ```js
 * console.log(advise({ concurrency: 5000, consistency: "strong" }).text);
 * ```
 */
export function advise(requirements?: Requirements): Advice {
  const checked = requireOptions(requirements, KEYS);
  const request = protocol.advise({
    concurrency: optional(requireUint32, "concurrency", checked.concurrency),
    consistency: optional(requireString, "consistency", checked.consistency),
    criticality: optional(requireString, "criticality", checked.criticality),
    geography: optional(requireString, "geography", checked.geography),
    latency: optional(encodeDuration, "latency", checked.latency),
    failure_tolerance: optional(requireString, "failureTolerance", checked.failureTolerance),
    compliance: requireStrings("compliance", checked.compliance ?? []),
    cost: optional(requireString, "cost", checked.cost),
    holders: optional(requireUint32, "holders", checked.holders),
    read_mostly: optional(requireBoolean, "readMostly", checked.readMostly),
  });
  return callSync(ROOT, request);
}
