/** The transports under test, each to the same real Redis. */

import { once } from "node:events";
import { type RequestListener, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";

import { Redis } from "ioredis";
import { ioredisTransport, nodeRedisTransport, restTransport } from "leasehold-wasm";
import type { RedisTransport } from "leasehold-wasm";
import { createClient } from "redis";

import { REPO_ROOT, type Store, noRedis, redis } from "./helpers.mjs";

const { restBridge } = await import(join(REPO_ROOT, "examples/browser/rest-bridge.mjs"));

export const TOKEN = "secret-token";

/** Starts an HTTP server that does not keep the process alive, and returns its URL. */
export async function serve(handler: RequestListener): Promise<string> {
  const server = createServer(handler).on("connection", (socket) => socket.unref());
  // Otherwise the server may close an idle connection just as a request is sent on it.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts a REST bridge to the Redis at `url`, and returns its URL. */
export function startBridge(url: string): Promise<string> {
  const upstream = new Redis(url, { lazyConnect: true, maxRetriesPerRequest: 0 });
  upstream.on("error", () => {}).on("connect", () => upstream.stream.unref());
  // The server is stopped when the tests end, and the reconnect timer would keep the process alive.
  upstream.options.retryStrategy = null;
  upstream.on("end", () => (upstream.status = "wait"));
  return serve(restBridge(upstream, TOKEN));
}

/** The bridges to the server's two addresses: direct, and through the fault proxy. */
const bridges = new Map<string, string>();
for (const url of redis ? [redis.direct, redis.url] : []) {
  bridges.set(new URL(url).port, await startBridge(url));
}

export function bridgeOf(url: string): string {
  return bridges.get(new URL(url).port) ?? "http://127.0.0.1:1";
}

const server = (url: string): string => url.split("?")[0] ?? "";

/** Each function creates a transport to the server of a Redis URL. */
export const TRANSPORTS = {
  ioredis: (url) => ioredisTransport(new Redis(server(url), { lazyConnect: true })),
  "node-redis": (url) => nodeRedisTransport(createClient({ url: server(url) })),
  rest: (url) => restTransport({ url: bridgeOf(url), token: TOKEN }),
} satisfies Record<string, (url: string) => RedisTransport>;

export const REDIS: Store = {
  name: "redis",
  skip: noRedis,
  url: () => `${redis?.direct}?prefix=${crypto.randomUUID()}:`,
};
