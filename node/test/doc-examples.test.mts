/** The `js` examples in the doc comments run. A `ts` example needs a server or another package. */

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { compileFunction } from "node:vm";

import * as leasehold from "leasehold";
import { TestStore } from "leasehold/testing";

const SOURCE_DIR = join(import.meta.dirname, "..", "src");
const CONFIG = {
  stores: { main: { url: "memory://" } },
  defaults: { store: "main" },
  permissions: { force_release: true },
};

const examples = readdirSync(SOURCE_DIR).flatMap((file) => {
  const text = readFileSync(join(SOURCE_DIR, file), "utf8");
  return [...text.matchAll(/\* ```js\n(.*?)\* ```/gs)].map(({ 1: code = "", index }) => ({
    place: `${file}:${text.slice(0, index).split("\n").length}`,
    code: code.replaceAll(/^ *\*/gm, ""),
  }));
});

test("the sources contain examples", () => assert.ok(examples.length > 50));

for (const { place, code } of examples) {
  test(`the example at ${place} runs`, async () => {
    await using client = leasehold.connect("memory://");
    await using manager = new leasehold.Manager(CONFIG);
    const scope = {
      ...leasehold,
      TestStore,
      assert,
      sleep,
      client,
      manager,
      console: { log() {} },
    };
    const run = compileFunction(`return (async () => {${code}})()`, [], {
      contextExtensions: [scope],
    });
    await run();
  });
}
