/**
 * Distributed locks with leases and fencing tokens, in WebAssembly. The API is that of the Node
 * package, but Redis is reached through a transport.
 *
 *     import { connect, restTransport } from "leasehold-wasm";
 *
 *     await using client = connect(restTransport({ url, token }));
 *     await client.withLock("invoice:42", { ttl: "30s", wait: "5s" }, async (lease) => {
 *       await save(row, { token: lease.fencingToken, signal: lease.signal });
 *     });
 *
 * @module leasehold-wasm
 */

export * from "./shared/index.js";
export { connect } from "./connect.js";
export { onLog } from "./platform.js";
export { ioredisTransport } from "./transports/ioredis.js";
export { nodeRedisTransport } from "./transports/node-redis.js";
export { type RestOptions, restTransport } from "./transports/rest.js";
export type {
  RedisCommand,
  RedisConnection,
  RedisListener,
  RedisReply,
  RedisTransport,
  TransportOptions,
} from "./transports/transport.js";
