/** An Express 5 server with a lock per invoice and a rate limit. See docs/integrations/express.md. */

import { finished } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";

import express from "express";
import { connect } from "leasehold";

const { LEASEHOLD_URL = "redis://localhost?prefix=myapp:locks:", PORT = 3000 } = process.env;
const { LOCK_WAIT = "5s", WORK_MS = 3000 } = process.env;

const client = connect(LEASEHOLD_URL);
await client.ping(); // fail at startup if the URL is wrong
const app = express();

app.post("/invoices/:id/send", async (req, res) => {
  const { id } = req.params;
  const options = { ttl: "10s", wait: LOCK_WAIT, onUnavailable: "fail", signal: closeSignal(res) };
  const result = await client.withLock(`invoice:${id}`, options, (lease) => sendInvoice(id, lease));
  res.json(result);
});

/** Replace this with your work. Pass on `signal`, and send `fencingToken` with each write. */
async function sendInvoice(id, { fencingToken, signal }) {
  console.log(`sending invoice ${id}`);
  await sleep(Number(WORK_MS), null, { signal });
  console.log(`sent invoice ${id}`);
  return { id, fencingToken };
}

/** Returns a signal that aborts when the response ends or the HTTP client disconnects. */
function closeSignal(res) {
  const controller = new AbortController();
  // Unlike a "close" listener, this also reports a disconnect during an earlier middleware.
  finished(res, () => controller.abort());
  return controller.signal;
}

/** Allows each IP address `limit` requests per `window`, across all server processes. */
function rateLimit(name, limit, window) {
  return async (req, res, next) => {
    const limiter = client.rateLimiter(`${name}:${req.ip}`, limit, window);
    const decision = await limiter.decide();
    if (decision.allowed) return next();
    res.set("Retry-After", String(Math.ceil(decision.retryAfter / 1000)));
    res.status(429).json({ error: "RATE_LIMITED" });
  };
}

app.get("/search", rateLimit("search", 5, "1m"), (req, res) => res.json({ results: [] }));

const STATUS = { LOCK_TIMEOUT: 409, QUEUE_FULL: 503, STORE_UNAVAILABLE: 503, LOCK_LOST: 503 };

app.use((error, req, res, next) => {
  const { name, code } = error;
  if (name === "AbortError" && res.destroyed) return; // the HTTP client has disconnected
  if (code in STATUS) return res.status(STATUS[code]).json({ error: code });
  next(error);
});

const server = app.listen(PORT, (error) => {
  if (error) throw error;
  console.log(`listening on port ${server.address().port}`);
});

// The process exits after the last handler has finished and released its lock.
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => {
    server.close();
    console.log("shutting down");
  });
}
