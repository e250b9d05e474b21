/** Redis through ioredis. */

import { InvalidInputError, UnsupportedError } from "../shared/errors.js";
import { optional, requireOptions, requireString } from "../shared/validate.js";
import { type Socket, Sockets, formatHost } from "./sockets.js";
import type { RedisTransport, TransportOptions } from "./transport.js";

/** The parts of an ioredis client that are used. The package does not depend on ioredis. */
export interface IoredisClient {
  readonly isCluster: boolean;
  readonly options: {
    host?: string | undefined;
    port?: number | undefined;
    db?: number | undefined;
    keyPrefix?: string | undefined;
  };
  duplicate(overrides: object): any;
}

const OVERRIDES = {
  retryStrategy: null,
  reconnectOnError: null,
  lazyConnect: false,
  enableOfflineQueue: true,
  enableAutoPipelining: false,
  stringNumbers: false,
  // It would apply to a script's keys, but not to the names in its arguments.
  keyPrefix: "",
};

/**
 * Reaches Redis with the settings of an ioredis client. Each leasehold client opens two connections
 * of its own, for commands and for notifications. `prefix` defaults to the client's `keyPrefix`.
 *
 *     const client = connect(ioredisTransport(new Redis("redis://localhost")));
 *
 * Throws `UnsupportedError` for a `Cluster`, and `InvalidInputError` for any other value.
 */
export function ioredisTransport(redis: IoredisClient, options?: TransportOptions): RedisTransport {
  if (typeof redis?.isCluster !== "boolean") {
    throw new InvalidInputError("ioredisTransport needs an ioredis client, such as new Redis(url)");
  }
  if (redis.isCluster) {
    throw new UnsupportedError("this version has no Redis Cluster");
  }
  const { host, port, db, keyPrefix } = redis.options;
  const { prefix = keyPrefix } = requireOptions(options, ["prefix"]);
  return {
    host: formatHost(host, port),
    database: db,
    prefix: optional(requireString, "prefix", prefix),
    open: () => new Sockets((onClose) => openSocket(redis, onClose)),
  };
}

function openSocket(redis: IoredisClient, onClose: () => void): Socket {
  const copy = redis.duplicate(OVERRIDES);
  // A command is rejected with "Connection is closed", and only the event has the reason.
  let failure: unknown;
  copy.on("error", (error: unknown) => (failure ??= error));
  copy.on("connect", () => copy.stream.unref());
  copy.on("end", onClose);
  // If its own SELECT fails, ioredis continues in database 0.
  const { db } = redis.options;
  const selected: Promise<unknown> = db ? copy.select(db) : Promise.resolve();
  selected.catch(() => copy.status === "end" || copy.disconnect());
  return {
    call: (command) =>
      selected
        .then(() => copy.callBuffer(...command))
        .catch((error: unknown) => Promise.reject(failure ?? error)),
    subscribe: (channel, onMessage) =>
      copy.on("message", (_: string, payload: string) => onMessage(payload)).subscribe(channel),
    destroy() {
      // Disconnecting twice would leave a timer that keeps the process alive.
      if (copy.status !== "end") {
        copy.disconnect();
      }
    },
  };
}
