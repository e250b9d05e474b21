/** The shared cache. */

import { type Codec, decodeValue, encodeValue, requireCodec } from "./codec.js";
import { runOutside } from "./enclosing.js";
import type { LeaseHandle } from "./lease-handle.js";
import { Lease } from "./lease.js";
import { acquire, call, open, tryAcquire } from "./messages.js";
import type { Handle } from "./native.js";
import { ABORT_KEYS, type AbortOptions, type Duration } from "./options.js";
import { runAndReport, thrown } from "./outcome.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import { type Callback, type RunContext, runWithLease } from "./scope.js";
import {
  encodeDuration,
  encodePeriod,
  encodeTtl,
  optional,
  requireBoolean,
  requireCallback,
  requireOptions,
  requireString,
  requireUint32,
  typeError,
} from "./validate.js";

/** The options of `client.cache`. */
export interface CacheOptions<T = unknown> {
  /** How long a value is fresh. */
  readonly ttl: Duration;
  /** How long after its ttl a value is still served, while it is reloaded. Default 0. */
  readonly staleWhileRevalidate?: Duration | undefined;
  /** How long an absent value is fresh. Zero does not cache it. Default: the `ttl`. */
  readonly absentTtl?: Duration | undefined;
  /** How many entries this object keeps in memory. Default 0. */
  readonly localCapacity?: number | undefined;
  /** How long an entry stays in memory at most. Default 5 s. */
  readonly localTtl?: Duration | undefined;
  /** The ttl of a loader's lease, after which a dead loader is replaced. Default 30 s. */
  readonly leaseTtl?: Duration | undefined;
  /** The time after which a loader or writer loses its lease. Default: no limit. */
  readonly loadTimeout?: Duration | undefined;
  /** The longest time to wait for another loader or writer. Default: no limit. */
  readonly wait?: Duration | undefined;
  /** Whether a read during an outage runs its loader instead of failing. Default false. */
  readonly failOpen?: boolean | undefined;
  /** Default: JSON in UTF-8. An encoded value has at most 60 KiB. */
  readonly codec?: Codec<T> | undefined;
}

/** Produces a key's value under its lease. Null or undefined means that the source has none. */
export type CacheLoader<T> = Callback<RunContext, T | null | undefined>;

const KEYS = [
  "ttl",
  "staleWhileRevalidate",
  "absentTtl",
  "localCapacity",
  "localTtl",
  "leaseTtl",
  "loadTimeout",
  "wait",
  "failOpen",
  "codec",
];

/**
 * A cache that all clients of a store share, from `client.cache(name, { ttl })`. Keep this object,
 * because it owns the local tier. See docs/recipes/cache.md.
 *
 * @example
 * ```js
 * const users = client.cache("users", { ttl: "5m" });
 * const user = await users.getOrCompute("42", () => ({ name: "Ada" }));
 * await users.invalidate("42");
 * ```
 */
export class Cache<T = unknown> {
  /** The cache's name. */
  readonly name: string;
  readonly #handle: Handle;
  readonly #codec: Codec<T>;

  /** @internal */
  constructor(client: Handle, name: string, options: CacheOptions<T>) {
    const { ttl, staleWhileRevalidate, codec } = requireOptions(options, KEYS);
    const spec = protocol.cacheOpen({
      name: requireString("the cache name", name),
      ttl: encodePeriod("ttl", ttl),
      stale_while_revalidate: optional(encodePeriod, "staleWhileRevalidate", staleWhileRevalidate),
      absent_ttl: optional(encodePeriod, "absentTtl", options.absentTtl),
      local_capacity: optional(requireUint32, "localCapacity", options.localCapacity),
      local_ttl: optional(encodeTtl, "localTtl", options.localTtl),
      lease_ttl: optional(encodeTtl, "leaseTtl", options.leaseTtl),
      load_timeout: optional(encodeTtl, "loadTimeout", options.loadTimeout),
      wait: optional(encodeDuration, "wait", options.wait),
      fail_open: optional(requireBoolean, "failOpen", options.failOpen),
    });
    this.#codec = requireCodec(codec);
    this.#handle = open(client, spec, name);
    this.name = name;
  }

  /**
   * Returns a key's value, or null if it is absent. On a miss, one caller runs its loader and the
   * others wait. A stale value is returned at once, and is reloaded in the background, in the
   * caller's async context. A value that cannot be decoded is loaded again.
   *
   * @param key - At most 1,000 bytes, together with the cache's name.
   * @param loader - Returns the value. Its error rejects the call, and is not cached.
   * @throws TypeError if the loader's value would change in JSON, as a `Date` or a `Map` would.
   * @throws {@link LoadFailedError} if the loader of another call of this client fails.
   * @throws {@link DeadlockError} if the caller is the key's own loader or writer.
   * @throws {@link LockLostError} if the loader's lease was lost, for example at `loadTimeout`.
   * @example
   * ```js
   * const users = client.cache("users", { ttl: "5m" });
   * const user = await users.getOrCompute("42", () => ({ name: "Ada" }));
   * ```
   */
  async getOrCompute(
    key: string,
    loader: CacheLoader<T>,
    options?: AbortOptions,
  ): Promise<T | null> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    return this.#getOrCompute(this.#handle, key, requireCallback(loader), signal);
  }

  /**
   * Removes a key's value, runs `writer` to update the source, and caches and returns its result.
   * Readers wait meanwhile. If the writer fails or returns nothing, the key is left invalidated.
   *
   * @throws The errors of `getOrCompute`.
   * @example
   * ```js
   * const users = client.cache("users", { ttl: "5m" });
   * await users.writeThrough("42", () => ({ name: "Grace" }));
   * ```
   */
  async writeThrough(
    key: string,
    writer: CacheLoader<T>,
    options?: AbortOptions,
  ): Promise<T | null> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    requireCallback(writer);
    const message = protocol.cacheBeginWrite(encodeKey(key));
    const lease = await acquire(this.#handle, message, this.name, signal);
    return this.#produce(lease, writer, signal);
  }

  /**
   * Returns a function that caches the results of `load`. It never gets the result of another wrapped
   * function: if two use the same key, each replaces the other's value, and a warning is logged.
   *
   * @param key - Computes the key from the arguments.
   * @example
   * ```js
   * const users = client.cache("users", { ttl: "5m" });
   * const name = users.wrap((id) => "Ada", (id) => `name:${id}`);
   * ```
   */
  wrap<A extends unknown[]>(
    load: (...args: A) => ReturnType<CacheLoader<T>>,
    key: (...args: A) => string,
  ): (...args: A) => Promise<T | null> {
    [load, key].forEach(requireCallback);
    const handle = open(this.#handle, identify(this.name, load, key), this.name);
    return async (...args) => this.#getOrCompute(handle, key(...args), () => load(...args));
  }

  /**
   * Returns a key's value even if it is stale, null if it is absent, or undefined on a miss.
   *
   * @throws The codec's error, if the value cannot be decoded.
   */
  async get(key: string, options?: AbortOptions): Promise<T | null | undefined> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const entry = await call(this.#handle, protocol.cacheGet(encodeKey(key)), this.name, signal);
    return entry === null ? undefined : decodeValue(this.#codec, entry.value);
  }

  /**
   * Caches a value, or with null its absence. A load in progress cannot overwrite it.
   *
   * @throws TypeError if the value is undefined, or would change in JSON.
   */
  async set(key: string, value: T | null): Promise<void> {
    if (value === undefined) {
      throw typeError("the value", value, "a value, or null if the source has none");
    }
    const fields = { ...encodeKey(key), value: encodeValue(this.#codec, value).bytes };
    await call(this.#handle, protocol.cacheSet(fields), this.name);
  }

  /** Removes a key's value. The result of a load in progress is not cached. */
  async invalidate(key: string): Promise<void> {
    await call(this.#handle, protocol.cacheInvalidate(encodeKey(key)), this.name);
  }

  /** @internal */
  [INSPECT](): string {
    return `<Cache ${JSON.stringify(this.name)}>`;
  }

  async #getOrCompute(
    cache: Handle,
    key: string,
    loader: CacheLoader<T>,
    signal?: AbortSignal,
  ): Promise<T | null> {
    let entry = await call(cache, protocol.cacheGet(encodeKey(key)), this.name, signal);
    for (;;) {
      let load = {};
      try {
        if (entry !== null) {
          const value = decodeValue(this.#codec, entry.value);
          if (entry.stale) {
            // The core logs a failed refresh.
            runOutside(() => this.#refresh(cache, key, loader)).catch(() => undefined);
          }
          return value;
        }
      } catch (error) {
        load = { undecodable: entry?.value, error: thrown(error) };
      }
      const miss = open(cache, protocol.cacheOpenMiss({ key }), this.name);
      const lease = await tryAcquire(miss, protocol.cacheBeginLoad(load), this.name, signal);
      if (lease !== null) {
        return this.#produce(lease, loader, signal);
      }
      entry = await call(miss, protocol.cacheLoaded(), this.name);
    }
  }

  async #refresh(cache: Handle, key: string, loader: CacheLoader<T>): Promise<void> {
    const lease = await tryAcquire(
      cache,
      protocol.cacheBeginRefresh({ key }),
      this.name,
      undefined,
    );
    if (lease !== null) {
      await this.#produce(lease, loader, undefined);
    }
  }

  async #produce(
    native: LeaseHandle,
    loader: CacheLoader<T>,
    signal: AbortSignal | undefined,
  ): Promise<T | null> {
    let result: T | null = null;
    const encode = (value: T | null | undefined) => {
      const { bytes, decoded } = encodeValue(this.#codec, value);
      result = decoded;
      return bytes;
    };
    const lease = new Lease(this.name, native);
    await runWithLease(lease, { signal }, () => runAndReport(lease, signal, loader, encode));
    return result;
  }
}

/** How many bound functions each cache has wrapped under each name. */
const boundFunctions = new Map<string, number>();

/** Tells functions apart in the same way in every process. */
function identify(cache: string, load: Function, key: Function): protocol.Spec {
  let source = `${load}${key}`;
  if (load.name.startsWith("bound ")) {
    // Neither its code nor its object is visible, so the order of wrapping stands for them.
    const id = JSON.stringify([cache, load.name]);
    boundFunctions.set(id, (boundFunctions.get(id) ?? 0) + 1);
    source += `#${boundFunctions.get(id)}`;
  }
  return protocol.cacheForFunction({
    name: load.name.toWellFormed(),
    source: source.toWellFormed(),
  });
}

function encodeKey(key: string): { key: string } {
  return { key: requireString("the key", key) };
}
