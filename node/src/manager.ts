/** Named locks from a configuration. */

import { ClientBase, encodePage, openClient } from "./client-base.js";
import type { ClientOptions, ListOptions } from "./client-base.js";
import { type Config, encodeConfig } from "./config.js";
import { Lock } from "./lock.js";
import { ROOT, call, callSync, open } from "./messages.js";
import type { Handle } from "./native.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type {
  HolderInfo,
  LockUsage,
  RequestReleaseResult,
  StoreHealth,
  StoreLockInfo,
} from "./records.js";
import { type RequestReleaseOptions, encodeReleaseRequest } from "./release-request.js";
import { RwLock } from "./rwlock.js";
import { Semaphore } from "./semaphore.js";
import { requireName, requireString } from "./validate.js";

/** An encoded configuration, which the factory methods pass to the constructor. */
class ConfigSource implements Config {
  readonly stores = {};

  constructor(
    readonly format: protocol.ConfigFormat,
    readonly text: string,
  ) {}
}

/**
 * Provides locks by name. One configuration specifies each name's store, type and options. A store
 * is opened on first use. Options that are passed when acquiring override the configuration.
 *
 * @example
 * ```js
 * const manager = new Manager({
 *   stores: { main: { url: "memory://" } },
 *   defaults: { store: "main", ttl: "30s" },
 *   prefix: { "report:": { wait: "5s" } },
 *   name: { workers: { kind: "semaphore", capacity: 10 } },
 * });
 * await manager.lock("report:2031").withLock((lease) => console.log(lease.fencingToken));
 * await manager.close();
 * ```
 */
export class Manager extends ClientBase {
  /**
   * Creates a manager.
   *
   * @param config - The keys of docs/how-to/manager.md. A numeric duration is in milliseconds.
   * @param options - The options for all of its stores.
   * @throws `InvalidInputError` if the configuration is invalid.
   */
  constructor(config: Config, options?: ClientOptions) {
    const { format, text } =
      config instanceof ConfigSource ? config : new ConfigSource("json", encodeConfig(config));
    super(
      openClient(ROOT, options, (client) => protocol.openManager({ format, config: text, client })),
    );
  }

  /**
   * Creates a manager from TOML text.
   *
   * @param toml - The configuration, in which a numeric duration is in seconds.
   * @param options - The options for all of its stores.
   * @throws `InvalidInputError` if the configuration is invalid.
   * @example
   * ```js
   * await Manager.fromToml('stores.main.url = "memory://"').close();
   * ```
   */
  static fromToml(toml: string, options?: ClientOptions): Manager {
    return new Manager(new ConfigSource("toml", requireString("the configuration", toml)), options);
  }

  /**
   * Creates a manager from a TOML file.
   *
   * @param path - The file, in which a numeric duration is in seconds.
   * @param options - The options for all of its stores.
   * @throws `StoreFailedError` if the file cannot be read.
   * @throws `InvalidInputError` if the configuration is invalid.
   */
  static fromFile(path: string, options?: ClientOptions): Manager {
    return new Manager(new ConfigSource("file", requireString("the path", path)), options);
  }

  /**
   * Returns an exclusive lock with the configured store and options.
   *
   * @param name - The lock's name.
   * @throws `InvalidInputError` if the name has no store, or another type.
   * @example
   * ```js
   * await manager.lock("report:2031").withLock({ wait: "5s" }, () => console.log("held"));
   * ```
   */
  lock(name: string): Lock {
    return new Lock(this.#open(name, "exclusive"), name);
  }

  /** Returns a read-write lock. Throws like `lock`. */
  rwlock(name: string): RwLock {
    return new RwLock(this.#open(name, "rwlock"), name);
  }

  /** Returns a semaphore with the configured capacity. Throws like `lock`. */
  semaphore(name: string): Semaphore {
    const handle = this.#open(name, "semaphore");
    return new Semaphore(handle, name, callSync(handle, protocol.managedCapacity()));
  }

  /** Returns one holder of a lock, or null if it is free. `inspect` returns all holders. */
  async holder(name: string): Promise<HolderInfo | null> {
    return call(this.handle, protocol.getHolder({ name: requireName(name) }), name);
  }

  /**
   * Returns a page of the locks that start with `prefix` and have holders or waiters, by name, from
   * all stores. A lock is omitted if the configuration routes its name to another store.
   */
  async list(prefix = "", options?: ListOptions): Promise<readonly StoreLockInfo[]> {
    return call(this.handle, protocol.listManagedLocks(encodePage(prefix, options)));
  }

  /**
   * Requests a release, and force-releases the leases that remain after the grace period, unless
   * `signal` has aborted.
   *
   * @param name - The lock's name.
   * @param options - The reason and the grace period.
   * @returns The outcome. Test its `status`.
   * @throws `UnsupportedError` unless `permissions.force_release` is set.
   * @example
   * ```js
   * await manager.revoke("report:2031", { reason: "overdue", gracePeriod: "5s" });
   * ```
   */
  async revoke(name: string, options: RequestReleaseOptions): Promise<RequestReleaseResult> {
    const request = encodeReleaseRequest(name, options);
    return call(this.handle, protocol.revoke({ request }), name, options.signal);
  }

  /**
   * Checks all stores concurrently. A failure, such as 5 s of silence, is part of a store's result.
   *
   * @example
   * ```js
   * for (const { store, error } of await manager.health()) console.log(store, error ?? "healthy");
   * ```
   */
  health(): Promise<readonly StoreHealth[]> {
    return call(this.handle, protocol.checkHealth());
  }

  /** Returns this manager's use of a lock, or null if it is not in use. */
  usage(name: string): LockUsage | null {
    return callSync(this.handle, protocol.getUsage({ name: requireName(name) }), name);
  }

  /** Returns this manager's use of each lock that is in use, by name. */
  listUsage(): readonly LockUsage[] {
    return callSync(this.handle, protocol.listUsage());
  }

  /** @internal */
  [INSPECT](): string {
    return `<Manager of ${this.listUsage().length} names in use>`;
  }

  #open(name: string, type: protocol.LockType): Handle {
    const spec = protocol.openManagedLock({ name: requireName(name), lock_type: type });
    return open(this.handle, spec, name);
  }
}
