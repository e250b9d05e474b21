/** Redis through node-redis. */

import { InvalidInputError, UnsupportedError } from "../shared/errors.js";
import { optional, requireOptions, requireString } from "../shared/validate.js";
import { type Socket, Sockets, formatHost } from "./sockets.js";
import type { RedisTransport, TransportOptions } from "./transport.js";

declare const Buffer: unknown;

/** The parts of a node-redis client that are used. The package does not depend on node-redis. */
export interface NodeRedisClient {
  readonly options?: { socket?: object; database?: number; keyPrefix?: unknown } | undefined;
  duplicate(overrides: object): any;
}

/** The RESP type of a bulk string. */
const BULK_STRING = "$".charCodeAt(0);

/**
 * Reaches Redis with the settings of a node-redis client, which need not be connected. Each
 * leasehold client opens two connections of its own, for commands and for notifications. `prefix`
 * defaults to the client's `keyPrefix`.
 *
 *     const client = connect(nodeRedisTransport(createClient({ url: "redis://localhost" })));
 *
 * Throws `UnsupportedError` for a cluster, and `InvalidInputError` for any other value.
 */
export function nodeRedisTransport(
  redis: NodeRedisClient,
  options?: TransportOptions,
): RedisTransport {
  if (typeof redis?.duplicate !== "function" || !("isOpen" in redis)) {
    throw new InvalidInputError("nodeRedisTransport needs a client from node-redis's createClient");
  }
  if ("masters" in redis) {
    throw new UnsupportedError("this version has no Redis Cluster");
  }
  const { host, port }: { host?: string; port?: number } = redis.options?.socket ?? {};
  const { prefix = redis.options?.keyPrefix } = requireOptions(options, ["prefix"]);
  return {
    database: redis.options?.database,
    host: formatHost(host, port),
    prefix: optional(requireString, "prefix", prefix as string | undefined),
    open: () => new Sockets((onClose) => openSocket(redis, onClose)),
  };
}

function openSocket(redis: NodeRedisClient, onClose: () => void): Socket {
  const copy = redis.duplicate({ socket: { ...redis.options?.socket, reconnectStrategy: false } });
  const destroy = (): void => {
    if (copy.isOpen) {
      // Version 4 has only `disconnect`.
      Promise.resolve(copy.destroy ? copy.destroy() : copy.disconnect()).catch(() => {});
    }
    onClose();
  };
  copy.on("error", () => queueMicrotask(destroy));
  copy.unref();
  const connected: Promise<unknown> = copy.connect();
  connected.catch(destroy);
  const options = { typeMapping: { [BULK_STRING]: Buffer } };
  return {
    call: (command) => connected.then(() => copy.sendCommand(command, options)),
    subscribe: (channel, onMessage) => connected.then(() => copy.subscribe(channel, onMessage)),
    destroy,
  };
}
