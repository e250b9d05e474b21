/** The read-write lock. */

import { Lock } from "./lock.js";
import type { Handle } from "./native.js";

/**
 * A lock for many readers or one writer, from `client.rwlock(name)`.
 *
 * Neither side starves. A new reader queues behind a waiting writer, and all waiting readers are
 * granted together when a writer releases.
 *
 * @example
 * ```js
 * const prices = client.rwlock("prices");
 * await prices.read().withLock(async () => {
 *   assert.equal(await prices.write().tryAcquire(), null);
 * });
 * ```
 */
export class RwLock {
  /** The lock's name. */
  readonly name: string;
  readonly #handle: Handle;

  /** @internal */
  constructor(handle: Handle, name: string) {
    this.#handle = handle;
    this.name = name;
  }

  /** Returns the read lock, which readers share. */
  read(): Lock {
    return new Lock(this.#handle, this.name, { shared: true });
  }

  /** Returns the write lock. It is the same lock as `client.lock(name)`. */
  write(): Lock {
    return new Lock(this.#handle, this.name);
  }
}
