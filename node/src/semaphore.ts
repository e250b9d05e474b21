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
   * Returns a lock for `count` permits, from 1 to the capacity. Requests are granted in arrival
   * order, so a large request blocks smaller ones behind it.
   */
  permits(count = 1): Lock {
    const permits = requireUint32("permits", count);
    return new Lock(this.#handle, this.name, { permits, capacity: this.capacity });
  }

  /**
   * Changes the capacity, even while permits are held, and returns the version of the change.
   *
   * Holders keep their permits. A waiter that needs more than the new capacity is rejected. Clients
   * still configured with the old capacity use the new one. The store forgets the old value after
   * 12 to 24 hours without use.
   *
   * Rejects with `InvalidInputError` if the current capacity differs from `this.capacity`. It is safe
   * to retry after a `StoreUnavailableError`.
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
