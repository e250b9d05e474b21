/** The JavaScript examples in both READMEs run unmodified. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { PACKAGE_DIR, tempDir, runScript } from "./helpers.mjs";

const pages = ["README.md", "../README.md"].map((name) =>
  readFileSync(join(PACKAGE_DIR, name), "utf8"),
);
const programs = pages.flatMap((text) =>
  [...text.matchAll(/^```js\n(.*?)^```/gms)].map(([, program]) => program ?? ""),
);

test("the READMEs contain examples", () => assert.ok(programs.length >= 4));

for (const [index, program] of programs.entries()) {
  test(`example ${index + 1} runs`, async () => {
    const result = await runScript(program, [], {
      LEASEHOLD_URL: `sqlite://${tempDir()}/locks.db`,
    });
    // An example that shows a loss may log it.
    const err = result.err.replace(/^.*(LEASEHOLD_LOG|--trace-warnings).*\n/gm, "");
    assert.deepEqual([result.code, err], [0, ""]);
  });
}
