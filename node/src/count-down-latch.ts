/** The countdown latch. */

import { call, open } from "./messages.js";
import type { Handle } from "./native.js";
import { type Duration, WAIT_KEYS, type WaitOptions } from "./options.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import {
  encodeDuration,
  optional,
  requireNonNegative,
  requireOptions,
  requireString,
} from "./validate.js";

/** The options of `client.countDownLatch`. */
export interface CountDownLatchOptions {
  /** How long the store keeps an open latch, at least 1 minute. Default 1 hour. */
  readonly retention?: Duration | undefined;
}

/**
 * A latch that opens once its count reaches zero, from `client.countDownLatch(name, count)`. It stays
 * open for its retention, after which its name can be reused.
 *
 * Keep this object to count down more than once. The store records each object so that retries are
 * idempotent, and has room for about 2,000 of them per latch.
 */
export class CountDownLatch {
  /** The latch's name. */
  readonly name: string;
  readonly #handle: Handle;

  /** @internal */
  constructor(client: Handle, name: string, count: number, options?: CountDownLatchOptions) {
    const { retention } = requireOptions(options, ["retention"]);
    const spec = protocol.openLatch({
      name: requireString("the latch name", name),
      count: requireNonNegative("count", count),
      retention: optional(encodeDuration, "retention", retention),
    });
    this.#handle = open(client, spec, name);
    this.name = name;
  }

  /**
   * Lowers the count, but not below zero.
   *
   * @param count - How much to subtract, at least 1.
   * @returns The remaining count.
   * @throws `InvalidInputError` if `count` is zero, or if the name has a different initial count or
   *   type.
   * @example
   * ```js
   * assert.equal(await client.countDownLatch("ready:run-17", 5).countDown(2), 3);
   * ```
   */
  async countDown(count = 1): Promise<number> {
    const request = protocol.countDown({ count: requireNonNegative("count", count) });
    return call(this.#handle, request, this.name);
  }

  /** Returns the remaining count, which is zero once the latch is open. */
  count(): Promise<number> {
    return call(this.#handle, protocol.latchCount(), this.name);
  }

  /**
   * Waits until the latch is open, and returns true.
   *
   * @param options - The longest `wait`, in milliseconds, and a signal that cancels it.
   * @throws `LockTimeoutError` if the wait expires.
   * @example
   * ```js
   * const ready = client.countDownLatch("ready:run-17", 1);
   * await Promise.all([ready.wait({ wait: "1m" }), ready.countDown()]);
   * ```
   */
  async wait(options?: WaitOptions): Promise<true> {
    const { wait, signal } = requireOptions(options, WAIT_KEYS);
    const request = protocol.awaitLatch({ wait: optional(encodeDuration, "wait", wait) });
    await call(this.#handle, request, this.name, signal);
    return true;
  }

  /** @internal */
  [INSPECT](): string {
    return `<CountDownLatch ${JSON.stringify(this.name)}>`;
  }
}
