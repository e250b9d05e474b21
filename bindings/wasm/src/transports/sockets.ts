/**
 * The connection logic that the ioredis and node-redis transports share.
 *
 * They copy the settings of the application's client instead of using its socket. That client may
 * repeat commands after a reconnect, and a blocking command on it would delay renewals.
 */

import { elapsedMillis, sleep } from "../host.js";
import type { RedisCommand, RedisConnection, RedisListener, RedisReply } from "./transport.js";

declare const Buffer: { from(bytes: Uint8Array): Uint8Array };

/** A socket counts as dead if a request is given up after this much silence. */
const MAX_SILENCE_MS = 1500;
const MIN_RESUBSCRIBE_DELAY_MS = 100;
const MAX_RESUBSCRIBE_DELAY_MS = 10_000;

/** One connection of a client library. It never reconnects, and does not keep the process alive. */
export interface Socket {
  /** Returns the reply, with strings as buffers. Rejects for an error reply or a lost connection. */
  call(command: RedisCommand): Promise<RedisReply>;
  subscribe(channel: string, onMessage: (payload: string) => void): Promise<unknown>;
  destroy(): void;
}

/** Opens a socket, which calls `onClose` when it is lost or destroyed. */
export type OpenSocket = (onClose: () => void) => Socket;

/** One socket for commands and one for the subscription. Each is replaced when it is lost. */
export class Sockets implements RedisConnection {
  readonly #open: OpenSocket;
  #commands: Socket | undefined;
  #subscriber: Socket | undefined;
  #lastReplyAt = 0;
  #closed = false;

  constructor(open: OpenSocket) {
    this.#open = open;
  }

  async send(commands: readonly RedisCommand[], signal: AbortSignal): Promise<RedisReply[]> {
    const socket = (this.#commands ??= this.#openForCommands());
    const sentAt = elapsedMillis();
    signal.onabort = () => {
      if (elapsedMillis() - Math.max(sentAt, this.#lastReplyAt) >= MAX_SILENCE_MS) {
        this.#discard(socket);
      }
    };
    const replies = await Promise.all(
      commands.map((command) => socket.call(command.map(toArgument)).catch(toErrorReply)),
    );
    this.#lastReplyAt = elapsedMillis();
    // The host name may lead to a new primary by now.
    if (replies.some((reply) => Object(reply).error?.includes("READONLY"))) {
      this.#discard(socket);
    }
    return replies;
  }

  async subscribe(channel: string, listener: RedisListener): Promise<void> {
    let delay = MIN_RESUBSCRIBE_DELAY_MS;
    while (!this.#closed) {
      await new Promise<void>((onClose) => {
        const socket = (this.#subscriber = this.#open(onClose));
        const onSubscribed = (): void => {
          delay = MIN_RESUBSCRIBE_DELAY_MS;
          listener.onSubscribed();
        };
        socket
          .subscribe(channel, (payload) => listener.onMessage(payload))
          .then(onSubscribed, () => socket.destroy());
      });
      await sleep(delay).result;
      delay = Math.min(2 * delay, MAX_RESUBSCRIBE_DELAY_MS);
    }
  }

  close(): void {
    this.#closed = true;
    this.#commands?.destroy();
    this.#subscriber?.destroy();
  }

  #openForCommands(): Socket {
    const socket = this.#open(() => this.#forget(socket));
    return socket;
  }

  #discard(socket: Socket): void {
    this.#forget(socket);
    socket.destroy();
  }

  #forget(socket: Socket): void {
    if (this.#commands === socket) {
      this.#commands = undefined;
    }
  }
}

/** Formats an address for `RedisTransport.host`. */
export function formatHost(host = "localhost", port = 6379): string {
  return `${host.includes(":") && !host.startsWith("[") ? `[${host}]` : host}:${port}`;
}

function toArgument(argument: string | Uint8Array): string | Uint8Array {
  return typeof argument === "string" ? argument : Buffer.from(argument);
}

/** An error reply starts with its code. Class names cannot be used, because bundlers minify them. */
function toErrorReply(error: Error & { code?: string }): RedisReply {
  if (error.code === undefined && /^[A-Z_]{3,}( |$)/.test(error.message)) {
    return { error: error.message };
  }
  throw error;
}
