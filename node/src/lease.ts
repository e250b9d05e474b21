/** One grant of one lock. */

import { table } from "./dispatcher.js";
import { UnsupportedError, fromNativeError } from "./errors.js";
import { EventStream, forwardEvents } from "./event-stream.js";
import { LeaseBase } from "./lease-base.js";
import { call, callSync, subscribe } from "./messages.js";
import type { Subscription } from "./native.js";
import { ABORT_KEYS, type AbortOptions } from "./options.js";
import { type Owner, decodeOwner } from "./owner.js";
import { INSPECT, bindContext } from "./platform.js";
import * as protocol from "./protocol.js";
import type { LeaseDetails, LockMode, ReleaseRequest } from "./records.js";
import type { ReleaseRequestStream } from "./release-request.js";
import { requireCallback, requireOptions } from "./validate.js";

/**
 * One grant of a lock, from its acquisition until it is released or lost.
 *
 * `await using lease = …` releases it at the end of the block. Garbage collection never releases a
 * lease: an unreachable one stays held and renewed, and causes a process warning.
 *
 * @example
 * ```js
 * await client.withLock("invoice:42", async (lease) => {
 *   console.log(lease.name, lease.fencingToken, lease.isHeld);
 *   await sleep(10, null, { signal: lease.signal }); // aborts if the lease is lost
 * });
 * ```
 */
export class Lease extends LeaseBase {
  #releaseRequests: Subscription | undefined;

  /**
   * A number that is greater than the token of every earlier grant of this lock, and at most 2^53 -
   * 1. Send it with each write, so that the resource can reject a stale holder. Do not write with
   * the token of permits. `upgrade()` changes it.
   *
   * @throws `UnsupportedError` if the lease is a reader's, is `degraded`, or is from ShedLock's
   *   table.
   */
  get fencingToken(): number {
    try {
      return table.fencingToken(this.native.id);
    } catch (error) {
      throw fromNativeError(error, this.name);
    }
  }

  /**
   * Whether the lease was granted without the store, under `onUnavailable: "local"`. It then excludes
   * only this client's leases, has no fencing token, and is lost when the store returns.
   */
  get degraded(): boolean {
    return this.#details().degraded;
  }

  /** How the lock is held. */
  get mode(): LockMode {
    return this.#details().mode;
  }

  /** For a read lease, at least the previous writer's fencing token, and below the next one's. */
  get epoch(): number | undefined {
    return this.#details().epoch ?? undefined;
  }

  /** The owner with which the lock was acquired, if any. */
  get owner(): Owner | undefined {
    const { owner } = this.#details();
    return owner === null ? undefined : decodeOwner(owner);
  }

  /**
   * Returns the requests that `client.requestRelease` sends to this lease, until the lease ends. The
   * holder decides whether to comply. If a lease has several listeners, each request goes to one.
   *
   * @param options - A signal that ends the stream with its reason.
   */
  releaseRequests(options?: AbortOptions): ReleaseRequestStream {
    const { signal } = requireOptions(options, ABORT_KEYS);
    return new EventStream(this.#subscription(), protocol.toReleaseRequest, this.name, signal);
  }

  /**
   * Calls `callback` with each release request until the lease ends. Listening adds one read of the
   * store per renewal, and does not keep the process alive.
   *
   * @param callback - Receives the request, with its reason and grace period.
   * @example
   * ```js
   * const stop = new AbortController();
   * await client.withLock("report", async (lease) => {
   *   lease.onReleaseRequested(() => stop.abort());
   *   await sleep(10, null, { signal: stop.signal });
   * });
   * ```
   */
  onReleaseRequested(callback: (request: ReleaseRequest) => void): void {
    const listener = bindContext(requireCallback(callback));
    // Reading the signal keeps the lease reachable until it ends.
    void this.signal;
    forwardEvents("release requests", this.#subscription(), (request, bytes) =>
      listener(protocol.toReleaseRequest(request, bytes)),
    );
  }

  /**
   * Turns a write lease into a read lease, with no other writer in between. Its fencing token
   * becomes its `epoch`.
   *
   * After a store error it is a read lease that may block other readers until it is released or
   * downgraded again.
   *
   * @throws `InvalidInputError` if the lease holds permits.
   * @throws `LockLostError` if the lease has ended.
   * @example
   * ```js
   * await client.rwlock("prices").write().withLock((lease) => lease.downgrade());
   * ```
   */
  async downgrade(): Promise<void> {
    await call(this.native.handle(), protocol.downgrade(), this.name);
  }

  /**
   * Turns the only read lease into a write lease, with a new fencing token. After an error it
   * remains a read lease.
   *
   * @throws `DeadlockError` if there are other readers.
   * @throws `LockLostError` if the lease has ended.
   * @throws `UnsupportedError` if the store cannot upgrade a lease.
   * @example
   * ```js
   * await client.rwlock("prices").read().withLock((lease) => lease.upgrade());
   * ```
   */
  async upgrade(): Promise<void> {
    await call(this.native.handle(), protocol.upgrade(), this.name);
  }

  /**
   * Ends this lease without releasing the lock, which stays held for one ttl, without renewals.
   * After a store error the lock is released.
   *
   * @returns A single-use ticket for `client.resume`, in any process or language.
   * @throws `LockLostError` if the lease has ended.
   * @throws `UnsupportedError` if the lease is re-entered, is not `fair`, has a pending `minHold`,
   *   or is in a store that cannot transfer leases. It then stays held.
   * @example
   * ```js
   * const lease = await client.acquire("export:7", { ttl: "10m" });
   * const message = { ticket: await lease.detach() };
   * ```
   */
  async detach(): Promise<string> {
    try {
      return await call(this.native.handle(), protocol.detach(), this.name);
    } finally {
      if (!this.isHeld) {
        this.markEnded();
      }
    }
  }

  /** @internal */
  [INSPECT](): string {
    let token = "";
    try {
      token = `, fencing token ${this.fencingToken}`;
    } catch (error) {
      if (!(error instanceof UnsupportedError)) {
        throw error;
      }
    }
    const name = JSON.stringify(this.name);
    return `<${this.constructor.name} of ${name}${token}, ${this.describeState()}>`;
  }

  #details(): LeaseDetails {
    return callSync(this.native.handle(), protocol.describeLease(), this.name);
  }

  #subscription(): Subscription {
    this.#releaseRequests ??= subscribe(
      this.native.handle(),
      protocol.releaseRequests(),
      this.name,
    );
    return this.#releaseRequests;
  }
}
