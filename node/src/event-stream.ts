/** Reads the events of a native subscription. */

import { callIsolated, throwIfAborted } from "./abort.js";
import { awaitDone, onDone, table } from "./dispatcher.js";
import { type Converter, cancelIfAborted, decode, takeResponse } from "./messages.js";
import type { Operation, Subscription } from "./native.js";
import { emitWarning } from "./platform.js";

/** A stream of events for `for await`. It keeps the process alive while `next()` is pending. */
export class EventStream<T> implements AsyncIterableIterator<T>, AsyncDisposable {
  readonly #subscription: Subscription;
  readonly #convert: Converter<T>;
  readonly #lock: string | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #closed = new AbortController();

  /** @internal */
  constructor(
    subscription: Subscription,
    convert: Converter<T>,
    lock: string | undefined,
    signal: AbortSignal | undefined,
  ) {
    this.#subscription = subscription;
    this.#convert = convert;
    this.#lock = lock;
    this.#signal = signal;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Waits for the next event. After a store error it can be called again, and loses no event. */
  async next(): Promise<IteratorResult<T, undefined>> {
    const [signal, closed] = [this.#signal, this.#closed.signal];
    while (!closed.aborted) {
      throwIfAborted(signal);
      const ready = table.ready(this.#subscription);
      await awaitDone(ready, signal === undefined ? [closed] : [signal, closed]);
      if (closed.aborted) {
        table.cancel(ready);
        break;
      }
      cancelIfAborted(ready, signal);
      if (!hasEvent(ready, this.#lock)) {
        break;
      }
      // Another reader of the subscription may have taken the event.
      const event = this.#subscription.tryNext();
      if (event !== null) {
        return { done: false, value: decode(event, this.#convert) };
      }
    }
    return { done: true, value: undefined };
  }

  /** Ends the stream, including any pending `next()`. */
  async return(): Promise<IteratorResult<T, undefined>> {
    this.#closed.abort();
    return { done: true, value: undefined };
  }

  /** Ends the stream at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

/** Returns the result of `Subscription.ready`, which is false at the end of the stream. */
function hasEvent(ready: Operation, lock?: string): boolean {
  return takeResponse(ready, lock).json === "true";
}

/**
 * Calls `listener` with each event until the stream ends, without keeping the process alive. A
 * failure ends it with a process warning, in which `what` names the events. At exit, `flush`
 * delivers the events that are waiting.
 */
export function forwardEvents(
  what: string,
  subscription: Subscription,
  listener: Converter<void>,
): { flush(): void } {
  let ready: Operation;
  const deliver = (): boolean => {
    const event = subscription.tryNext();
    if (event !== null) {
      callIsolated(() => decode(event, listener));
    }
    return event !== null;
  };
  const listen = (): void => {
    const awaited = (ready = table.ready(subscription));
    // Not a promise, because Cloudflare Workers drop its continuation when the request ends.
    onDone(awaited, () => {
      try {
        if (hasEvent(awaited)) {
          deliver();
          listen();
        }
      } catch (error) {
        const { message } = error as Error;
        emitWarning("LEASEHOLD_LISTENER_FAILED", `stopped listening for ${what}: ${message}`);
      }
    });
  };
  listen();
  const flush = (): void => {
    do {
      // While it is pending, another call of `ready` would queue behind it.
      table.cancel(ready);
      ready = table.ready(subscription);
    } while (deliver());
  };
  return { flush };
}
