/**
 * `run.mjs [NAME...]`: runs the named tests in ./build, or all, each in its own process. It ends with
 * a line of counts for scripts/suite. TEST_DIR selects another directory.
 *
 * A file named NAME.rest.test needs more than Node and the default Redis server. LEASEHOLD_TIER=basic
 * leaves those files out, and LEASEHOLD_TIER=rest runs only them.
 */

import { readdirSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { run } from "node:test";
import { spec } from "node:test/reporters";

const buildDir = join(process.cwd(), process.env.TEST_DIR ?? "build");
const selected = process.argv.slice(2);
const tier = process.env.LEASEHOLD_TIER;
const tierOf = (name) => (name.endsWith(".rest.test.mjs") ? "rest" : "basic");
const files = readdirSync(buildDir)
  .filter((name) => name.endsWith(".test.mjs"))
  .filter((name) => !tier || tier === tierOf(name))
  .filter((name) => selected.length === 0 || selected.includes(name.slice(0, -".test.mjs".length)))
  .sort()
  .map((name) => join(buildDir, name));

let [tests, ignored, failed] = [0, 0, 0];
const count = ({ details, skip }, bad) => {
  if (details.type !== "suite") {
    if (skip === undefined) tests += 1;
    else ignored += 1;
  }
  failed += bad;
};
const stream = run({ files, concurrency: 3, timeout: 600_000 });
stream.on("test:pass", (data) => count(data, 0)).on("test:fail", (data) => count(data, 1));
stream.compose(new spec()).pipe(process.stdout);
stream.on("end", () => {
  process.on("exit", () => {
    console.log(`suite: ${tests} tests, ${ignored} ignored, ${failed} failed`);
  });
  process.exitCode = failed > 0 || tests + ignored === 0 ? 1 : 0;
});
