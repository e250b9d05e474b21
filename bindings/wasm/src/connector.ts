/**
 * Adapts a user's transport to native/transport.rs.
 *
 * The module may hold a mutex when it calls out. The connection's methods therefore run in a
 * microtask, where they can neither re-enter the module nor throw through it.
 */

import type { Task } from "./host.js";
import { InvalidInputError, ShutDownError } from "./shared/errors.js";
import type { RedisCommand, RedisListener, RedisTransport } from "./transports/transport.js";

let captureContext = (): (() => void) => () => {};

/** Sets a function that is called for each new connection. It returns a check to run before sending. */
export function setContextCheck(capture: () => () => void): void {
  captureContext = capture;
}

export function requireTransport(value: unknown): RedisTransport {
  if (typeof (value as Partial<RedisTransport> | null)?.open !== "function") {
    // The value is not shown, because a Redis client contains its password.
    throw new InvalidInputError(
      'expected "memory://" or a Redis transport: use restTransport({ url, token }), ' +
        "ioredisTransport(redis) or nodeRedisTransport(redis)",
    );
  }
  return value as RedisTransport;
}

export function createConnector(source: RedisTransport | ((url: string) => RedisTransport)) {
  if (typeof source !== "function") {
    requireTransport(source);
  }
  return {
    connect(url: string, prefix: string, database: number) {
      const transport = typeof source === "function" ? requireTransport(source(url)) : source;
      // Ignoring either side would lock other keys than the caller's other clients do.
      requireSame("prefix", prefix, transport.prefix || prefix);
      requireSame("database", database, transport.database ?? 0);
      return connect(transport);
    },
  };
}

function requireSame(what: string, inUrl: unknown, inTransport: unknown): void {
  if (inUrl !== inTransport) {
    throw new InvalidInputError(
      `the URL has ${what} ${JSON.stringify(inUrl)}, but the transport has ` +
        `${JSON.stringify(inTransport)}; give both the same, or pass the transport instead of a URL`,
    );
  }
}

function connect(transport: RedisTransport) {
  const checkContext = captureContext();
  const connection = transport.open();
  const canSubscribe = typeof connection.subscribe === "function";
  let closed = false;
  const later = (action: () => unknown): void => {
    // Without a subscription, each waiter's heartbeat still finds its grant.
    Promise.resolve()
      .then(action)
      .catch(() => {});
  };
  return {
    send(commands: RedisCommand[]): Task {
      const abort = new AbortController();
      let cancel!: (value?: unknown) => void;
      const result = new Promise((resolve, reject) => {
        cancel = resolve;
        const send = () => {
          if (closed) {
            throw new ShutDownError("the client is closed");
          }
          checkContext();
          return connection.send(commands, abort.signal);
        };
        Promise.resolve().then(send).then(resolve, reject);
      });
      return {
        result,
        cancel() {
          cancel();
          later(() => abort.abort());
        },
      };
    },
    subscribe(channel: string, listener: RedisListener): boolean {
      later(() => connection.subscribe?.(channel, listener));
      return canSubscribe;
    },
    close(): void {
      if (!closed) {
        closed = true;
        later(() => connection.close?.());
      }
    },
  };
}
