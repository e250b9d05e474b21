/** A manager's configuration as an object. The keys are those of the TOML file in docs/how-to/manager.md. */

import { InvalidInputError } from "./errors.js";
import type { Duration, OnUnavailable } from "./options.js";
import { encodeDuration, encodeTtl, requirePlainObject, typeError } from "./validate.js";

/**
 * The settings for a name, for a prefix, or for the defaults. See `LockOptions` for their meaning. A
 * numeric duration is in milliseconds here, but in seconds in TOML.
 */
export interface LockConfig {
  /** The store's name in the configuration. */
  readonly store?: string;
  /** The lock type. Default `"exclusive"`. */
  readonly kind?: "exclusive" | "rwlock" | "semaphore";
  /** The number of permits of a semaphore. */
  readonly capacity?: number;
  readonly ttl?: Duration;
  /** A duration, `"forever"` or `"none"`. */
  readonly wait?: Duration;
  readonly renew?: boolean;
  readonly max_hold?: Duration;
  readonly min_hold?: Duration;
  readonly priority?: number;
  readonly deadlock_priority?: number;
  readonly max_queue?: number;
  readonly fair?: boolean;
  /** `"local"` is not allowed in the defaults. */
  readonly on_unavailable?: OnUnavailable;
  readonly note?: string;
}

/** Maps lock names to stores and settings. */
export interface Config {
  /** The stores, by the names that the settings use. */
  readonly stores: Readonly<Record<string, { readonly url: string }>>;
  /** Lists of stores over which names are spread. A list's name can be used like a store's. */
  readonly shards?: Readonly<Record<string, readonly string[]>>;
  /** The settings that apply unless a name or prefix overrides them. */
  readonly defaults?: LockConfig;
  /** The settings for exact names. */
  readonly name?: Readonly<Record<string, LockConfig>>;
  /** The settings for name prefixes. The longest matching prefix applies. */
  readonly prefix?: Readonly<Record<string, LockConfig>>;
  /** The administrative actions that this manager may perform. */
  readonly permissions?: { readonly force_release?: boolean };
  /** Overrides the fields of the `retry` option. See `RetryPolicy`. */
  readonly retry?: {
    readonly initial_delay?: Duration;
    readonly max_delay?: Duration;
    readonly breaker_threshold?: number;
    readonly probe_interval?: Duration;
  };
  /** Overrides the fields of the `metrics` option. See `MetricsOptions`. */
  readonly metrics?: {
    readonly enabled?: boolean;
    readonly groups?: readonly string[];
    readonly labels?: Readonly<Record<string, string>>;
    readonly report_interval?: Duration;
  };
}

const DURATION_ENCODERS = new Map([
  ["ttl", encodeTtl],
  ["wait", encodeDuration],
  ["max_hold", encodeTtl],
  ["min_hold", encodeTtl],
  ["initial_delay", encodeDuration],
  ["max_delay", encodeDuration],
  ["probe_interval", encodeDuration],
  ["report_interval", encodeTtl],
]);

export function encodeConfig(config: Config): string {
  if (typeof config !== "object" || config === null) {
    throw typeError("the configuration", config, "an object");
  }
  return JSON.stringify(config, function (this: unknown, key, value: unknown) {
    // A label may have the name of an option.
    if (this === config.metrics?.labels) {
      return value;
    }
    const encode = DURATION_ENCODERS.get(key);
    if (encode !== undefined && (typeof value === "number" || typeof value === "string")) {
      return encode(key, value);
    }
    // JSON would leave out a function, and the entries of a `Map`.
    if (Object(value) === value && !Array.isArray(value)) {
      return requirePlainObject(key || "the configuration", value as object);
    }
    // JSON would turn it into null, which selects the default.
    if (typeof value === "number" && !Number.isFinite(value)) {
      throw new InvalidInputError(`${key} is ${value}: expected a finite number`);
    }
    return value;
  });
}
