/** The interface between leasehold and a Redis client. */

/** A command's name and arguments. An argument is a `Uint8Array` only if it is not valid UTF-8. */
export type RedisCommand = readonly (string | Uint8Array)[];

/** A RESP2 reply. `{ error }` is an error reply, with its code: `"NOSCRIPT No matching script"`. */
export type RedisReply =
  null | number | string | Uint8Array | readonly RedisReply[] | { readonly error: string };

/** A way to reach one Redis server. Multiple clients may share it. */
export interface RedisTransport {
  /** The server's host and port, for messages. */
  readonly host?: string | undefined;
  /** The database that its connections select. Default 0. */
  readonly database?: number | undefined;
  /** See `TransportOptions`. */
  readonly prefix?: string | undefined;
  /** Creates the connection of one client. It should connect on first use. */
  open(): RedisConnection;
}

/** One client's connection. It must reconnect by itself. */
export interface RedisConnection {
  /**
   * Sends `commands` in order, and returns one reply for each. `signal` aborts when the replies are
   * no longer needed.
   *
   * It must not repeat a command, because leasehold decides what is safe to retry. A rejection means
   * that the commands may have been executed, and is reported as `StoreUnavailableError`. If nothing
   * was sent and a retry is futile, reject with `StoreFailedError` or `UnsupportedError`.
   */
  send(commands: readonly RedisCommand[], signal: AbortSignal): Promise<readonly RedisReply[]>;
  /** Stays subscribed to `channel` until `close`. Without this method, waiters poll. */
  subscribe?(channel: string, listener: RedisListener): void;
  /** Called when the client is closed. */
  close?(): void;
}

/** Receives the messages of a subscription. */
export interface RedisListener {
  onMessage(payload: string): void;
  /** Must be called whenever the subscription is established, because messages may have been lost. */
  onSubscribed(): void;
}

/** The options of the included transports. */
export interface TransportOptions {
  /** The text before each lock's name in its key, like `?prefix=` in a Redis URL. Default: none. */
  readonly prefix?: string | undefined;
}
