/** A server that finishes the work under its locks on SIGTERM. See docs/how-to/shut-down.md. */

import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "leasehold";

const { LEASEHOLD_URL = "redis://localhost", PORT = 3000, WORK_MS = 3000 } = process.env;
const { CLOSE_TIMEOUT = "20s" } = process.env;
const client = connect(LEASEHOLD_URL);

/** Replace this with your work. */
async function write(name, { signal }) {
  console.log(`writing ${name}`);
  await sleep(Number(WORK_MS), null, { signal });
  console.log(`wrote ${name}`);
}

const server = createServer(async (req, res) => {
  try {
    await client.withLock("report", { ttl: "10m" }, (lease) => write("report", lease));
    res.end();
  } catch (error) {
    res.writeHead(503).end(error.code);
  }
});
server.listen(PORT, () => console.log(`listening on port ${server.address().port}`));

// Background work, for which the server does not wait.
client
  .withLock("index", { ttl: "10m" }, (lease) => write("index", lease))
  .catch((error) => console.log(`the index failed: ${error.code}`));

async function shutDown() {
  console.log("shutting down");
  await once(server.close(), "close"); // the requests in flight finish
  const finished = await client.close(CLOSE_TIMEOUT); // and then the background work
  process.exit(finished ? 0 : 1);
}
process.once("SIGTERM", shutDown);
process.once("SIGINT", shutDown);
