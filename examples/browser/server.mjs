/**
 * Serves a page on which browser tabs contend for one Redis lock.
 *
 *     make build-wasm && cd examples/browser && npm install
 *     node server.mjs redis://localhost
 *
 * Every visitor can run any command as the URL's Redis user, so the server listens only on loopback.
 * bindings/wasm/README.md explains how to restrict that user.
 */

import { readFile } from "node:fs/promises";
import { createServer } from "node:http";

import { Redis } from "ioredis";

import { restBridge } from "./rest-bridge.mjs";

const [url = "redis://localhost", port = "8080"] = process.argv.slice(2);
const token = crypto.randomUUID();
const bridge = restBridge(new Redis(url), token);
const dist = new URL("..", import.meta.resolve("leasehold-wasm"));

const server = createServer(async (request, response) => {
  const send = (type, body) => response.writeHead(200, { "Content-Type": type }).end(body);
  const script = request.url.match(/^\/leasehold\/(\w[\w/-]*\.js)$/)?.[1];
  try {
    // Another site could otherwise read the token, by pointing its own name at 127.0.0.1.
    if (!/^(127\.0\.0\.1|localhost):\d+$/.test(request.headers.host)) {
      response.writeHead(403).end();
    } else if (request.url === "/redis/pipeline") {
      await bridge(request, response);
    } else if (script !== undefined) {
      send("text/javascript", await readFile(new URL(script, dist)));
    } else {
      const page = await readFile(new URL("index.html", import.meta.url), "utf8");
      send("text/html", page.replace("{{token}}", token));
    }
  } catch {
    response.writeHead(404).end();
  }
});
server.listen(Number(port), "127.0.0.1", () => {
  console.log(`Open http://127.0.0.1:${server.address().port}/ in several tabs.`);
});
