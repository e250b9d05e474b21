/**
 * Unusual host environments: replaced timers, test runner sandboxes, a second copy of the package.
 */

import assert from "node:assert/strict";
import { cpSync, mkdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";

import { connect } from "leasehold";

import { PACKAGE_DIR, gc, eventually, tempDir, waitUntilFree, runScript } from "./helpers.mjs";

test("a replaced global setInterval is not used", async () => {
  // The second acquire waits for the first lease to expire, and must keep the process alive.
  const program = `
    globalThis.setInterval = () => 1;
    const { connect } = await import("leasehold");
    const client = connect("memory://");
    const first = await client.acquire("a", { ttl: 200, renew: false });
    console.log((await client.acquire("a")).isHeld);
  `;
  assert.deepEqual(await runScript(program, [], { NODE_NO_WARNINGS: "1" }), {
    code: 0,
    out: "true\n",
    err: "",
  });
});

test("process.exit releases the locks of a second copy of the package", async () => {
  const copy = join(tempDir(), "leasehold");
  mkdirSync(copy);
  for (const part of ["dist", "package.json"]) {
    cpSync(join(PACKAGE_DIR, part), join(copy, part), { recursive: true });
  }
  // An installed package has its addon in another package.
  const loaded = Object.keys(createRequire(import.meta.url).cache);
  const addon = loaded.find((path) => path.endsWith(".node"));
  const target = `${process.platform}-${process.arch}${process.platform === "linux" ? "-gnu" : ""}`;
  cpSync(addon!, join(copy, "binaries", `leasehold-${target}.node`));
  const url = `sqlite://${tempDir()}/locks.db`;
  const program = `
    import { createRequire } from "node:module";
    const require = createRequire("/");
    const [, first, second, url] = process.argv;
    if (require(first).connect === require(second).connect) throw new Error("expected two copies");
    await require(second).connect(url).acquire("a", { ttl: "1h" });
    process.exit(3);
  `;
  assert.deepEqual(await runScript(program, [PACKAGE_DIR, copy, url]), {
    code: 3,
    out: "",
    err: "",
  });
  await waitUntilFree(connect(url), "a");
});

test("process.exit releases locks if `process` is sandboxed, as in Jest", async () => {
  const url = `sqlite://${tempDir()}/locks.db`;
  const program = `
    import { readFileSync } from "node:fs";
    import { createRequire } from "node:module";
    import { dirname, join } from "node:path";
    import { compileFunction } from "node:vm";
    const [, packageDir, url] = process.argv;
    const require = createRequire(join(packageDir, "package.json"));
    const fakeProcess = Object.create(process, { on: { value: () => fakeProcess } });
    const loaded = new Map();
    const load = (path) => {
      if (!path.endsWith(".js")) return require(path);
      const module = loaded.get(path) ?? { exports: {} };
      if (loaded.has(path)) return module.exports;
      loaded.set(path, module);
      const params = ["module", "exports", "require", "process", "__dirname"];
      const localRequire = (name) => (name.startsWith(".") ? load(join(dirname(path), name)) : load(name));
      localRequire.resolve = require.resolve;
      const run = compileFunction(readFileSync(path, "utf8"), params);
      run(module, module.exports, localRequire, fakeProcess, dirname(path));
      return module.exports;
    };
    await load(join(packageDir, "dist/index.js")).connect(url).acquire("a", { ttl: "1h" });
    process.exit(3);
  `;
  assert.deepEqual(await runScript(program, [PACKAGE_DIR, url]), { code: 3, out: "", err: "" });
  await waitUntilFree(connect(url), "a");
});

test("a reloaded copy of the package is garbage-collected", async () => {
  const reload = (): WeakRef<object> => {
    const require = createRequire(import.meta.url);
    const clearCache = (): void => {
      for (const name of Object.keys(require.cache).filter((name) => !name.endsWith(".node"))) {
        delete require.cache[name];
      }
    };
    clearCache();
    // The dispatcher imports the module that defines LockError, so a leaked dispatcher retains it.
    const { LockError } = require("leasehold") as { LockError: object };
    clearCache();
    return new WeakRef(LockError);
  };
  // The first copy is never freed, because later copies share its dispatcher.
  reload();
  const second = reload();
  await eventually(() => {
    gc();
    return second.deref() === undefined;
  }, "the second copy is collected");
});
