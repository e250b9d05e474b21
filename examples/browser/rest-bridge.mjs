/** A minimal REST endpoint for Redis in the protocol of Upstash, for this example and the tests. */

import { json } from "node:stream/consumers";

/** Returns a `node:http` handler that runs pipelines on an ioredis client. */
export function restBridge(redis, token) {
  return async (request, response) => {
    if (request.headers.authorization !== `Bearer ${token}`) {
      return void response.writeHead(401).end();
    }
    const encoding = request.headers["upstash-encoding"] === "base64" ? "base64" : "utf8";
    const encode = (reply) => {
      if (Buffer.isBuffer(reply)) {
        return String(reply) === "OK" ? "OK" : reply.toString(encoding);
      }
      return Array.isArray(reply) ? reply.map(encode) : reply;
    };
    const run = (command) =>
      redis.callBuffer(...command).then(
        (reply) => ({ result: encode(reply) }),
        (error) => (error.name === "ReplyError" ? { error: error.message } : Promise.reject(error)),
      );
    try {
      response.end(JSON.stringify(await Promise.all((await json(request)).map(run))));
    } catch {
      response.writeHead(502).end();
    }
  };
}
