/** `relay.mjs URL STEPS LAST WHO [--wasm]` behaves like relay.py. */

import process from "node:process";

import { connect } from "../../examples/connect.mjs";

const [url, count, last, who, flag] = process.argv.slice(2);
const client = await connect(url, flag === "--wasm");
const abort = new AbortController();

function action({ step, input, results, signal }) {
  if (Number(step) > Number(last)) {
    abort.abort();
    signal.throwIfAborted();
  }
  console.log([step, input, ...Object.values(results).map((it) => it ?? "-")].join(" "));
  return Number(step) % 2 === 1 ? who : undefined;
}

const steps = Array.from({ length: Number(count) }, (_, index) => ({ name: `${index}`, action }));
try {
  await client.saga("relay", steps).run("1", "baton", { signal: abort.signal });
} catch (error) {
  if (error !== abort.signal.reason) {
    throw error;
  }
} finally {
  await client.close();
}
