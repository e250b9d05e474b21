/** Creates clients. */

import { requireTransport } from "./connector.js";
import type { ClientOptions } from "./shared/client-base.js";
import type { Client } from "./shared/client.js";
import { connect as connectToUrl } from "./shared/connect.js";
import type { RedisTransport } from "./transports/transport.js";

/**
 * Creates a client of Redis, or of `memory://name` (shared within this module) or `memory://`.
 *
 *     await using client = connect(ioredisTransport(redis));
 *
 * The client connects on first use; call `ping()` to check the store. On Cloudflare Workers, create
 * it inside the request handler. To pass URL parameters such as `dialect`, give a Redis URL and the
 * `transport` option.
 *
 * Throws `InvalidInputError` if `store` is neither a transport nor a valid URL. With any other store
 * URL, the first call fails with `UnsupportedError`.
 */
export function connect(store: RedisTransport | string, options?: ClientOptions): Client {
  if (typeof store === "string") {
    return connectToUrl(store, options);
  }
  const { host = "transport", database = 0, prefix } = requireTransport(store);
  const query = prefix ? `?prefix=${encodeURIComponent(prefix)}` : "";
  return connectToUrl(`redis://${host}/${database}${query}`, { ...options, transport: store });
}
