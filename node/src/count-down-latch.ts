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
   * Counts down by `count`, but not below zero, and returns the remaining count. Rejects with
   * `InvalidInputError` if `count` is zero, or if the name has a different initial count or type.
   */
  async countDown(count = 1): Promise<number> {
    const request = protocol.countDown({ count: requireNonNegative("count", count) });
    return call(this.#handle, request, this.name);
  }

  /** Returns the remaining count, which is zero once the latch is open. */
  count(): Promise<number> {
    return call(this.#handle, protocol.latchCount(), this.name);
  }

  /** Waits until the latch is open. Rejects with `LockTimeoutError` if the `wait` expires. */
  async wait(options?: WaitOptions): Promise<void> {
    const { wait, signal } = requireOptions(options, WAIT_KEYS);
    const request = protocol.awaitLatch({ wait: optional(encodeDuration, "wait", wait) });
    await call(this.#handle, request, this.name, signal);
  }

  /** @internal */
  [INSPECT](): string {
    return `<CountDownLatch ${JSON.stringify(this.name)}>`;
  }
}
