/** The service registry. */

import { table } from "./dispatcher.js";
import { EventStream } from "./event-stream.js";
import { Lease } from "./lease.js";
import { acquire, call, callSync, subscribe } from "./messages.js";
import type { Handle } from "./native.js";
import { ABORT_KEYS, WAIT_KEYS } from "./options.js";
import type { AbortOptions, Duration, WaitOptions } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type * as records from "./records.js";
import {
  encodeDuration,
  encodeTtl,
  optional,
  requireOptions,
  requirePlainObject,
  requireString,
} from "./validate.js";

/** What an instance publishes about itself, such as its address. */
export type ServiceMetadata = Readonly<Record<string, string>>;

/** The options of `register`. The `wait` applies if another instance has the same id. */
export interface RegisterOptions extends WaitOptions {
  /** The instance's id, without a slash. Default: random. */
  readonly id?: string | undefined;
  /** Default: empty. */
  readonly metadata?: ServiceMetadata | undefined;
  /** How long a crashed instance stays listed. Default 30 s. */
  readonly ttl?: Duration | undefined;
}

/** A live instance of a service. */
export interface ServiceInstance extends Omit<records.ServiceInstance, "metadata"> {
  /** The metadata that it published last. */
  readonly metadata: ServiceMetadata;
}

/** The stream of a service's lists of instances, from `service.watch()`. */
export type ServiceWatcher = EventStream<ServiceInstance[]>;

/** The instances of one service, from `client.service(name)`. See docs/recipes/registry.md. */
export class Service {
  /** The service's name. */
  readonly name: string;
  readonly #client: Handle;

  /** @internal */
  constructor(client: Handle, name: string) {
    this.#client = client;
    this.name = requireString("the service name", name);
  }

  /**
   * Lists an instance until its lease is released or lost.
   *
   * @param options - The instance's id, metadata and ttl.
   * @returns The instance's lease.
   * @throws The errors of `client.acquire`.
   * @example
   * ```js
   * const api = client.service("api");
   * const registration = await api.register({ metadata: { address: "10.0.0.7:80" } });
   * assert.equal((await api.instances()).length, 1);
   * await registration.release();
   * ```
   */
  async register(options?: RegisterOptions): Promise<Registration> {
    const keys = ["id", "metadata", "ttl", ...WAIT_KEYS];
    const { id, metadata = {}, ttl, wait, signal } = requireOptions(options, keys);
    const message = protocol.serviceRegister({
      name: this.name,
      id: optional(requireString, "id", id),
      metadata: encodeMetadata(metadata),
      ttl: optional(encodeTtl, "ttl", ttl),
      wait: optional(encodeDuration, "wait", wait),
    });
    const lease = await acquire(this.#client, message, this.name, signal);
    return new Registration(table.name(lease.id), lease);
  }

  /** Returns the live instances, sorted by id. */
  async instances(options?: AbortOptions): Promise<ServiceInstance[]> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const request = protocol.serviceList({ name: this.name });
    return (await call(this.#client, request, this.name, signal)).map(decodeInstance);
  }

  /**
   * Returns the live instances, and then the whole list after each change. Changes may be merged.
   *
   * @param options - A signal that ends the stream with its reason.
   * @example
   * ```js
   * for await (const instances of client.service("api").watch()) {
   *   if (instances.length === 0) break;
   * }
   * ```
   */
  watch(options?: AbortOptions): ServiceWatcher {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const topic = protocol.serviceChanges({ name: this.name });
    const convert = (value: unknown, bytes: Uint8Array) =>
      topic.convert(value, bytes).map(decodeInstance);
    return new EventStream(subscribe(this.#client, topic, this.name), convert, this.name, signal);
  }

  /** @internal */
  [INSPECT](): string {
    return `<Service ${JSON.stringify(this.name)}>`;
  }
}

/** The lease of an instance. Releasing it deregisters. After a loss, register again. */
export class Registration extends Lease {
  /** The instance's id. */
  get id(): string {
    return callSync(this.native.handle(), protocol.serviceInstanceId(), this.name);
  }

  /**
   * Replaces all metadata.
   *
   * @param metadata - The new keys and values.
   * @throws `LockLostError` if the lease has ended.
   * @example
   * ```js
   * const registration = await client.service("api").register();
   * await registration.setMetadata({ state: "draining" });
   * await registration.release();
   * ```
   */
  async setMetadata(metadata: ServiceMetadata): Promise<void> {
    const request = protocol.serviceSetMetadata({ metadata: encodeMetadata(metadata) });
    await call(this.native.handle(), request, this.name);
  }
}

function encodeMetadata(metadata: ServiceMetadata): protocol.ServiceMetadataInput[] {
  requirePlainObject("metadata", metadata);
  return Object.entries(metadata).map(([key, value]) => ({
    key: requireString("the metadata key", key),
    value: requireString(`metadata.${key}`, value),
  }));
}

function decodeInstance(instance: records.ServiceInstance): ServiceInstance {
  const entries = instance.metadata.map(({ key, value }) => [key, value]);
  return { ...instance, metadata: Object.fromEntries(entries) };
}
