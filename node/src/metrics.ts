/** The options of a client's metrics, and their encoding. */

import type { Duration } from "./options.js";
import type { MetricsSpec } from "./protocol.js";
import {
  encodeTtl,
  optional,
  requireBoolean,
  requireOptions,
  requirePlainObject,
  requireString,
  typeError,
} from "./validate.js";

/** The options of a client's metrics and statistics. */
export interface MetricsOptions {
  /** Whether metrics and statistics are collected. Default true. */
  readonly enabled?: boolean | undefined;
  /**
   * Up to 50 prefixes, or patterns with `*`. The first that matches a lock's name is its label
   * `group`. By default, that is the part of the name up to its first colon.
   */
  readonly groups?: readonly string[] | undefined;
  /** Labels that are added to every series. */
  readonly labels?: Readonly<Record<string, string>> | undefined;
  /** How often the statistics are logged at the level `info`. Default: never. */
  readonly reportInterval?: Duration | undefined;
}

const KEYS = ["enabled", "groups", "labels", "reportInterval"];

export function encodeMetrics(options: MetricsOptions | undefined): MetricsSpec {
  const { enabled, groups = [], labels = {}, reportInterval } = requireOptions(options, KEYS);
  if (!Array.isArray(groups)) {
    throw typeError("metrics.groups", groups, "an array of strings");
  }
  requirePlainObject("metrics.labels", labels);
  return {
    enabled: optional(requireBoolean, "metrics.enabled", enabled),
    groups: groups.map((group) => requireString("a group of metrics.groups", group)),
    labels: Object.entries(labels).map(([name, value]) => ({
      name,
      value: requireString(`metrics.labels.${name}`, value),
    })),
    report_interval: optional(encodeTtl, "metrics.reportInterval", reportInterval),
  };
}
