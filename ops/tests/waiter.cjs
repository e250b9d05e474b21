// `waiter.cjs URL`: waits for the stuck lock, keeps using another, and prints the port of its metrics.

const { createServer } = require("node:http");
const { setTimeout } = require("node:timers/promises");
const { connect, registerMetrics } = require("../../node");
const { register } = require("../../node/node_modules/prom-client");

const client = connect(process.argv[2], { metrics: { labels: { language: "node" } } });
registerMetrics(register, client);
const server = createServer(async (request, response) => {
  response.setHeader("content-type", register.contentType);
  response.end(request.url === "/text" ? client.metricsText() : await register.metrics());
});
server.listen(0, "127.0.0.1", () => console.log(server.address().port));

client.acquire("invoice:42");
for (const _ of [1, 2]) {
  (async () => {
    for (;;) await client.withLock("report:1", () => setTimeout(100));
  })();
}
