/** Redis over HTTP, in the protocol of Upstash: https://upstash.com/docs/redis/features/restapi */

import { InvalidInputError, StoreFailedError, UnsupportedError } from "../shared/errors.js";
import { optional, requireOptions, requireString } from "../shared/validate.js";
import { decodeBase64 } from "./base64.js";
import type { RedisCommand, RedisReply, RedisTransport, TransportOptions } from "./transport.js";

/** The options of `restTransport`. */
export interface RestOptions extends TransportOptions {
  /** The endpoint, such as `https://name.upstash.io`. In a browser it may be a relative URL. */
  readonly url: string;
  /** The bearer token. Default: no `Authorization` header. */
  readonly token?: string | undefined;
  /** Sends the requests, for example through a service binding. Default: the global `fetch`. */
  readonly fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
}

/**
 * Reaches Redis through an Upstash-style REST endpoint. There is no pub/sub, so a waiter polls:
 * after 100 ms at first, and once a second after 2 s. Waiters are still served in arrival order.
 *
 *     const client = connect(restTransport({ url: env.REDIS_REST_URL, token: env.REDIS_REST_TOKEN }));
 *
 * Throws `InvalidInputError` for an invalid URL or token.
 */
export function restTransport(options: RestOptions): RedisTransport {
  const checked = requireOptions(options, ["url", "token", "prefix", "fetch"]);
  const endpoint = pipelineUrl(requireString("url", checked.url));
  const headers = createHeaders(checked.token);
  const request = checked.fetch ?? ((url, init) => fetch(url, init));

  async function send(commands: readonly RedisCommand[], signal: AbortSignal) {
    if (!commands.every((command) => command.every((it) => typeof it === "string"))) {
      throw new UnsupportedError("the REST protocol cannot send a value that is not UTF-8 text");
    }
    const body = JSON.stringify(commands);
    // Some frameworks cache `fetch`, and a cached grant would be a false one.
    const init = { method: "POST", headers, body, signal, cache: "no-store" } as const;
    return parseResponse(endpoint.host, await request(endpoint.href, init));
  }

  const prefix = optional(requireString, "prefix", checked.prefix);
  return { host: endpoint.host, prefix, open: () => ({ send }) };
}

function pipelineUrl(text: string): URL {
  const base = globalThis.location?.href;
  const url = URL.canParse(text, base) ? new URL(text, base) : undefined;
  if (!url?.protocol.match(/^https?:$/) || url.username !== "" || url.password !== "") {
    throw new InvalidInputError(
      "url must be an http:// or https:// URL without credentials; pass those as `token`",
    );
  }
  url.pathname = url.pathname.replace(/\/*$/, "/pipeline");
  return url;
}

function createHeaders(token: string | undefined): Record<string, string> {
  // Replies are requested in base64, because another language may have stored arbitrary bytes.
  const headers = { "Content-Type": "application/json", "Upstash-Encoding": "base64" };
  if (token === undefined) {
    return headers;
  }
  // The error of `fetch` for an invalid header would quote the token.
  if (typeof token !== "string" || !/^[!-~]+$/.test(token)) {
    throw new InvalidInputError("token must be printable ASCII, without spaces or line breaks");
  }
  return { ...headers, Authorization: `Bearer ${token}` };
}

/** Error messages never quote the body, because a proxy may echo the request's headers. */
async function parseResponse(host: string, response: Response): Promise<RedisReply[]> {
  const { ok, status } = response;
  const text = await response.text();
  if (!ok) {
    const advice = status === 401 || status === 403 ? ": check the token" : "";
    const rejected = status >= 400 && status < 500 && status !== 408 && status !== 429;
    throw new (rejected ? StoreFailedError : Error)(
      `${host} responded with HTTP ${status}${advice}`,
    );
  }
  try {
    const items: { result?: unknown; error?: string }[] = JSON.parse(text);
    return items.map(({ result, error }) => (error ? { error } : decodeReply(result)));
  } catch {
    throw new Error(`the response of ${host} is not in the REST protocol of Upstash`);
  }
}

function decodeReply(value: unknown): RedisReply {
  if (typeof value === "string" && value !== "OK") {
    return decodeBase64(value);
  }
  return Array.isArray(value) ? value.map(decodeReply) : (value as RedisReply);
}
