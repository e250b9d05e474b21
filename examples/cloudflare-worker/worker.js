/** A Cloudflare Worker that handles one request at a time for each path, across all locations. */

import { LockTimeoutError, connect, restTransport } from "leasehold-wasm";

export default {
  fetch(request, env, ctx) {
    const response = respond(request, env);
    // Without this, a visitor's disconnect would cancel the handler before it has released the lock.
    ctx.waitUntil(response);
    return response;
  },
};

async function respond(request, env) {
  // Each request needs its own client, because Workers cancel a request's timers when it ends.
  const client = connect(restTransport({ url: env.REDIS_REST_URL, token: env.REDIS_REST_TOKEN }));
  const name = `path:${new URL(request.url).pathname}`;
  try {
    return await client.withLock(name, { ttl: "30s", wait: "10s" }, async (lease) => {
      // Do the work here. Pass `lease.signal` to `fetch`, and the fencing token to the resource.
      return Response.json({ lock: name, fencingToken: lease.fencingToken });
    });
  } catch (error) {
    if (error instanceof LockTimeoutError) {
      return new Response(error.message, { status: 409 });
    }
    throw error;
  } finally {
    // After a timeout, this waits until the attempt has left the queue.
    await client.close();
  }
}
