/** The package works in Bun and Deno. */

import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { TEST_TIMEOUT, tempDir } from "./helpers.mjs";
import { installPackedPackage } from "./packed.mjs";

const exec = promisify(execFile);

for (const [runtime, ...args] of [["bun"], ["deno", "run", "--allow-all"]] as const) {
  const skip = spawnSync(runtime, ["--version"]).status !== 0 && `${runtime} is not on PATH`;
  test(`${runtime} waits for a lock, and releases it at exit`, { skip }, async () => {
    const project = tempDir();
    await installPackedPackage(project);
    const url = `sqlite://${project}/locks.db`;
    const program = `
      import { connect } from "leasehold";
      const client = connect(${JSON.stringify(url)});
      await client.acquire("${runtime}", { ttl: 200, renew: false, wait: "5s" });
      console.log(String((await client.acquire("${runtime}", { ttl: "1h" })).isHeld));
    `;
    writeFileSync(join(project, "runtime.mjs"), program);
    // The second run acquires the lock only if the first has released it.
    for (let round = 0; round < 2; round += 1) {
      const options = { cwd: project, timeout: TEST_TIMEOUT };
      const { stdout } = await exec(runtime, [...args, "runtime.mjs"], options);
      assert.equal(stdout, "true\n");
    }
  });
}
