/** The shared cache. */

import { type Codec, encodeValue, requireCodec } from "./codec.js";
import { DeadlockError } from "./errors.js";
import { Lease } from "./lease.js";
import { acquire, call, open, tryAcquire } from "./messages.js";
import type { Handle, LeaseHandle } from "./native.js";
import { ABORT_KEYS, type AbortOptions, type Duration } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import {
  errorText,
  isInside,
  runInside,
  runOutside,
  runWithContext,
  runWithLease,
} from "./scope.js";
import type { Callback, RunContext } from "./scope.js";
import {
  encodeDuration,
  encodeTtl,
  optional,
  requireBoolean,
  requireCallback,
  requireOptions,
  requireString,
  requireUint32,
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
 * because it owns the local tier. See docs/cache.md.
 */
export class Cache<T = unknown> {
  /** The cache's name. */
  readonly name: string;
  readonly #client: Handle;
  readonly #handle: Handle;
  readonly #codec: Codec<T>;

  /** @internal */
  constructor(client: Handle, name: string, options: CacheOptions<T>) {
    const { ttl, staleWhileRevalidate, codec } = requireOptions(options, KEYS);
    const spec = protocol.cacheOpen({
      name: requireString("the cache name", name),
      ttl: encodeTtl("ttl", ttl),
      stale_while_revalidate: optional(
        encodeDuration,
        "staleWhileRevalidate",
        staleWhileRevalidate,
      ),
      absent_ttl: optional(encodeTtl, "absentTtl", options.absentTtl),
      local_capacity: optional(requireUint32, "localCapacity", options.localCapacity),
      local_ttl: optional(encodeTtl, "localTtl", options.localTtl),
      lease_ttl: optional(encodeTtl, "leaseTtl", options.leaseTtl),
      load_timeout: optional(encodeTtl, "loadTimeout", options.loadTimeout),
      wait: optional(encodeDuration, "wait", options.wait),
      fail_open: optional(requireBoolean, "failOpen", options.failOpen),
    });
    this.#codec = requireCodec(codec);
    this.#client = client;
    this.#handle = open(client, spec, name);
    this.name = name;
  }

  /**
   * Returns a key's value, or null if it is absent. On a miss, one caller runs its loader and the
   * others wait. A stale value is returned at once, and is reloaded in the background.
   *
   * Rejects with the loader's error, which is not cached, with `LoadFailedError` if the loader of
   * another call of this client fails, with `DeadlockError` if called by the key's own loader or
   * writer, or like `client.withLock`.
   */
  async getOrCompute(
    key: string,
    loader: CacheLoader<T>,
    options?: AbortOptions,
  ): Promise<T | null> {
    const [fields, { signal }] = [encodeKey(key), requireOptions(options, ABORT_KEYS)];
    requireCallback(loader);
    const entry = await call(this.#handle, protocol.cacheGet(fields), this.name, signal);
    if (entry !== null) {
      if (entry.stale) {
        // The core logs a failed refresh.
        runOutside(() => this.#refresh(key, loader)).catch(() => undefined);
      }
      return this.#decode(entry.value);
    }
    this.#rejectRecursion(key);
    const miss = open(this.#handle, protocol.cacheOpenMiss(fields), this.name);
    const lease = await tryAcquire(miss, protocol.cacheBeginLoad(), this.name, signal);
    if (lease !== null) {
      return this.#produce(lease, key, loader, signal);
    }
    return this.#decode((await call(miss, protocol.cacheLoaded(), this.name)).value);
  }

  /**
   * Removes a key's value, runs `writer` to update the source, and caches and returns its result.
   * Readers wait meanwhile. Rejects like `getOrCompute`, and then leaves the key invalidated.
   */
  async writeThrough(
    key: string,
    writer: CacheLoader<T>,
    options?: AbortOptions,
  ): Promise<T | null> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    requireCallback(writer);
    const message = protocol.cacheBeginWrite(encodeKey(key));
    this.#rejectRecursion(key);
    const lease = await acquire(this.#handle, message, this.name, signal);
    return this.#produce(lease, key, writer, signal);
  }

  /** Returns a function that caches the results of `load`, under the key that `key` computes. */
  wrap<A extends unknown[]>(
    load: (...args: A) => ReturnType<CacheLoader<T>>,
    key: (...args: A) => string,
  ): (...args: A) => Promise<T | null> {
    [load, key].forEach(requireCallback);
    return async (...args) => this.getOrCompute(key(...args), () => load(...args));
  }

  /** Returns a key's value even if it is stale, null if it is absent, or undefined on a miss. */
  async get(key: string, options?: AbortOptions): Promise<T | null | undefined> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const entry = await call(this.#handle, protocol.cacheGet(encodeKey(key)), this.name, signal);
    return entry === null ? undefined : this.#decode(entry.value);
  }

  /** Caches a value, or its absence. A load in progress cannot overwrite it. */
  async set(key: string, value: T | null): Promise<void> {
    const fields = { ...encodeKey(key), value: encodeValue(this.#codec, value) };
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

  async #refresh(key: string, loader: CacheLoader<T>): Promise<void> {
    const message = protocol.cacheBeginRefresh({ key });
    const lease = await tryAcquire(this.#handle, message, this.name, undefined);
    if (lease !== null) {
      await this.#produce(lease, key, loader, undefined);
    }
  }

  #describe(key: string): string {
    return `key ${JSON.stringify(key)} in cache ${JSON.stringify(this.name)}`;
  }

  #rejectRecursion(key: string): void {
    if (isInside(this.#client, this.#describe(key))) {
      throw new DeadlockError(
        `the loader or writer of ${this.#describe(key)} would wait for itself: ` +
          "use the source directly, not getOrCompute or writeThrough",
      );
    }
  }

  #produce(
    native: LeaseHandle,
    key: string,
    loader: CacheLoader<T>,
    signal: AbortSignal | undefined,
  ): Promise<T | null> {
    return runWithLease(new Lease(this.name, native), { signal }, async (lease) => {
      try {
        const load = () => runWithContext(lease, signal, loader);
        const result = await runInside(this.#client, this.#describe(key), load);
        const value = encodeValue(this.#codec, result);
        await call(native.handle(), protocol.cacheStore({ value }), this.name);
        // Decoding makes a miss return the same as a hit, for example a string for a `Date`.
        return this.#decode(value === undefined ? null : Uint8Array.from(value));
      } catch (error) {
        // The other callers must not fail because this one was aborted.
        if (signal?.aborted !== true) {
          const request = protocol.cacheFail({ error: errorText(error) });
          await call(native.handle(), request).catch(() => undefined);
        }
        throw error;
      }
    });
  }

  #decode(bytes: Uint8Array | null): T | null {
    return bytes === null ? null : this.#codec.decode(bytes);
  }
}

function encodeKey(key: string): { key: string } {
  return { key: requireString("the key", key) };
}
