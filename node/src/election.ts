/** Leader election. */

import { EventStream } from "./event-stream.js";
import { Lease } from "./lease.js";
import { call, subscribe, tryAcquire } from "./messages.js";
import type { Handle } from "./native.js";
import { ABORT_KEYS, LOCK_KEYS, TRY_KEYS, encodeLock } from "./options.js";
import type { AbortOptions, LockOptions, TryOptions } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type { Leader, ReleaseStatus } from "./records.js";
import { forbidUsing, runWithLease, splitArguments } from "./scope.js";
import type { Callback, ScopeArguments } from "./scope.js";
import { encodeBytes, requireName, requireOptions } from "./validate.js";

/** The value that a leader publishes, at most 60 KiB. A string is encoded as UTF-8. */
export type LeaderValue = string | Uint8Array;

/** The options of `tryCampaign`. */
export interface TryCampaignOptions extends TryOptions {
  /** The value to publish as leader. Default: empty. */
  readonly value?: LeaderValue | undefined;
}

/** The options of `campaign`. */
export interface CampaignOptions extends LockOptions, TryCampaignOptions {}

/** A function that runs while this process is the leader. */
export type LeaderCallback<T> = Callback<Leadership, T>;

/** The stream of an election's leaders, from `election.observe()`. Null means that there is none. */
export type LeaderObserver = EventStream<Leader | null>;

/**
 * An election with at most one leader at a time, from `client.election(name)`.
 *
 * @example
 * ```js
 * const election = client.election("primary");
 * await election.withLeadership({ value: "10.0.0.7:5432" }, async () => {
 *   const leader = await election.leader();
 *   assert.equal(new TextDecoder().decode(leader.value), "10.0.0.7:5432");
 * });
 * ```
 */
export class Election {
  /** The election's name, which is also the name of the leader's lock. */
  readonly name: string;
  readonly #client: Handle;

  /** @internal */
  constructor(client: Handle, name: string) {
    this.#client = client;
    this.name = name;
  }

  /**
   * Waits to become the leader.
   *
   * @param options - The `value` to publish, and the options of a lock.
   * @returns The leadership, which the caller must resign.
   * @throws The errors of `client.acquire`.
   * @example
   * ```js
   * const leadership = await client.election("primary").campaign({ value: "web-1", ttl: "10s" });
   * await leadership.resign();
   * ```
   */
  campaign(options?: CampaignOptions): Promise<Leadership> {
    return this.#campaign(options, false) as Promise<Leadership>;
  }

  /**
   * Becomes the leader if there is none.
   *
   * @param options - The `value` to publish, and the options of a lock.
   * @returns The leadership, or null if there is a leader.
   * @example
   * ```js
   * const leadership = await client.election("primary").tryCampaign();
   * await leadership?.resign();
   * ```
   */
  async tryCampaign(options?: TryCampaignOptions): Promise<Leadership | null> {
    const leadership = await this.#campaign(options, true);
    return leadership && forbidUsing(leadership);
  }

  /** Campaigns, runs `callback` as the leader, and resigns, with the default options. */
  withLeadership<T>(callback: LeaderCallback<T>): Promise<T>;
  /**
   * Campaigns, runs `callback` as the leader, and resigns.
   *
   * @param options - The `value` to publish, and the options of a lock.
   * @param callback - Receives the leadership, whose `signal` aborts if it is lost.
   * @returns The callback's result.
   * @throws The errors of `client.withLock`.
   * @example
   * ```js
   * await client.election("primary").withLeadership(({ signal }) => sleep(10, null, { signal }));
   * ```
   */
  withLeadership<T>(options: CampaignOptions | undefined, callback: LeaderCallback<T>): Promise<T>;
  async withLeadership<T>(...args: ScopeArguments<CampaignOptions, Leadership, T>): Promise<T> {
    const [options, callback] = splitArguments(args);
    return runWithLease(await this.campaign(options), options, callback);
  }

  /** Returns the current leader, or null. Use `TextDecoder` to read a value that is text. */
  async leader(options?: AbortOptions): Promise<Leader | null> {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const request = protocol.getLeader({ name: requireName(this.name) });
    return call(this.#client, request, this.name, signal);
  }

  /**
   * Returns the current leader, and then each change of the leader or its value. Rapid changes may be
   * merged, but fencing tokens never decrease.
   *
   * A resignation is reported immediately. A crash or force release is reported when the lease would
   * have expired, or when there is a new leader. An outage of more than 15 s rejects.
   *
   * @param options - A signal that ends the stream with its reason.
   * @example
   * ```js
   * for await (const leader of client.election("primary").observe()) {
   *   if (leader === null) break;
   * }
   * ```
   */
  observe(options?: AbortOptions): LeaderObserver {
    const { signal } = requireOptions(options, ABORT_KEYS);
    const topic = protocol.leaderChanges({ name: requireName(this.name) });
    const subscription = subscribe(this.#client, topic, this.name);
    return new EventStream(subscription, topic.convert, this.name, signal);
  }

  /** @internal */
  [INSPECT](): string {
    return `<Election ${JSON.stringify(this.name)}>`;
  }

  async #campaign(
    options: CampaignOptions | undefined,
    tryOnly: boolean,
  ): Promise<Leadership | null> {
    const keys = [...(tryOnly ? TRY_KEYS : LOCK_KEYS), "value"];
    const { value = "", ...lock } = requireOptions(options, keys);
    const message = protocol.campaign({
      lock: encodeLock(this.name, lock),
      value: encodeBytes("value", value),
      try_only: tryOnly,
    });
    const lease = await tryAcquire(this.#client, message, this.name, lock.signal);
    return lease && new Leadership(this.name, lease);
  }
}

/** The lease of an election's leader. `await using` resigns at the end of the block. */
export class Leadership extends Lease {
  /** Whether this process is still the leader. It equals `isHeld`. */
  get isLeader(): boolean {
    return this.isHeld;
  }

  /**
   * Publishes a new value. After a store error the leadership continues, with either the old or the
   * new value.
   *
   * @param value - At most 60 KiB. A string is encoded as UTF-8.
   * @throws `LockLostError` if the leadership has ended.
   * @example
   * ```js
   * await client.election("primary").withLeadership((leadership) => leadership.proclaim("ready"));
   * ```
   */
  async proclaim(value: LeaderValue): Promise<void> {
    const request = protocol.proclaim({ value: encodeBytes("value", value) });
    await call(this.native.handle(), request, this.name);
  }

  /** Ends the leadership and notifies observers. It equals `release`. */
  resign(): Promise<ReleaseStatus> {
    return this.release();
  }
}
