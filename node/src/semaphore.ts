/** The counting semaphore. */

import { Lock } from "./lock.js";
import { call } from "./messages.js";
import type { Handle } from "./native.js";
import * as protocol from "./protocol.js";
import { requireName, requireUint32 } from "./validate.js";

/**
 * A semaphore whose permits are held by leases, from `client.semaphore(name, capacity)`.
 *
 * While it has holders or waiters, a request with a different capacity is an `InvalidInputError`.
 * Use `resize` to change the capacity.
 */
export class Semaphore {
  /** The semaphore's name. */
  readonly name: string;
  /** The total number of permits. */
  readonly capacity: number;
  readonly #handle: Handle;

  /** @internal */
  constructor(handle: Handle, name: string, capacity: number) {
    this.#handle = handle;
    this.name = name;
    this.capacity = requireUint32("capacity", capacity);
  }

  /**
   * Returns a lock for permits that are granted and released together. Requests are granted in
   * arrival order, so a large request blocks smaller ones behind it.
   *
   * @param count - From 1 to the capacity. Otherwise, acquiring rejects with `InvalidInputError`.
   * @example
   * ```js
   * await client.semaphore("exports", 10).permits(3).withLock(() => console.log("three of ten"));
   * ```
   */
  permits(count = 1): Lock {
    const permits = requireUint32("permits", count);
    return new Lock(this.#handle, this.name, { permits, capacity: this.capacity });
  }

  /**
   * Changes the capacity, even while permits are held.
   *
   * Holders keep their permits. A waiter that needs more than the new capacity is rejected. Clients
   * still configured with the old capacity use the new one. The store forgets the old value after
   * 12 to 24 hours without use.
   *
   * @param newCapacity - The new number of permits.
   * @returns The version of the change.
   * @throws `InvalidInputError` if the current capacity differs from `this.capacity`.
   * @throws `StoreUnavailableError` if the change may have been applied. Retrying is safe.
   * @example
   * ```js
   * await client.semaphore("exports", 10).resize(20);
   * ```
   */
  async resize(newCapacity: number): Promise<number> {
    const request = protocol.resize({
      name: requireName(this.name),
      capacity: this.capacity,
      new_capacity: requireUint32("newCapacity", newCapacity),
    });
    return call(this.#handle, request, this.name);
  }
}
