/** Programs whose surroundings are not plain Node's: Bun, jsdom, fake timers, a second copy of the package. */

import assert from "node:assert/strict";
import { cpSync, mkdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";

import { connect } from "leasehold";

import { HERE, collect, eventually, folder, nothingLeft, run } from "./helpers.mjs";

test("the global setInterval is not used: it may be a browser's, or fake", async () => {
  // The wait ends by itself, so the process must be kept alive meanwhile.
  const program = `
    globalThis.setInterval = () => 1;
    const { connect } = await import("leasehold");
    const client = connect("memory://");
    const first = await client.acquire("a", { ttl: 200, renew: false });
    console.log((await client.acquire("a")).isHeld);
  `;
  assert.deepEqual(await run(program), { code: 0, out: "true\n", err: "" });
});

test("process.exit gives back what a second copy of the package holds", async () => {
  const copy = join(folder(), "leasehold");
  mkdirSync(copy);
  for (const part of ["dist", "binaries", "package.json"]) {
    cpSync(join(HERE, part), join(copy, part), { recursive: true });
  }
  const url = `sqlite://${folder()}/locks.db`;
  const program = `
    import { createRequire } from "node:module";
    const require = createRequire("/");
    const [, first, second, url] = process.argv;
    if (require(first).connect === require(second).connect) throw new Error("they are one");
    await require(second).connect(url).acquire("a", { ttl: "1h" });
    process.exit(3);
  `;
  assert.deepEqual(await run(program, [HERE, copy, url]), { code: 3, out: "", err: "" });
  await nothingLeft(connect(url), "a");
});

test("process.exit gives back what was taken where process is another, as in Jest", async () => {
  const url = `sqlite://${folder()}/locks.db`;
  const program = `
    import { readFileSync } from "node:fs";
    import { createRequire } from "node:module";
    import { dirname, join } from "node:path";
    import { compileFunction } from "node:vm";
    const [, here, url] = process.argv;
    const require = createRequire("/");
    const own = Object.create(process, { on: { value: () => own } });
    const loaded = new Map();
    const load = (path) => {
      if (!path.endsWith(".js")) return require(path);
      const module = loaded.get(path) ?? { exports: {} };
      if (loaded.has(path)) return module.exports;
      loaded.set(path, module);
      const known = ["module", "exports", "require", "process", "__dirname"];
      const next = (name) => (name.startsWith(".") ? load(join(dirname(path), name)) : load(name));
      const run = compileFunction(readFileSync(path, "utf8"), known);
      run(module, module.exports, next, own, dirname(path));
      return module.exports;
    };
    await load(join(here, "dist/index.js")).connect(url).acquire("a", { ttl: "1h" });
    process.exit(3);
  `;
  assert.deepEqual(await run(program, [HERE, url]), { code: 3, out: "", err: "" });
  await nothingLeft(connect(url), "a");
});

test("the package is freed after it was loaded again, as test runners do", async () => {
  const again = (): WeakRef<object> => {
    const require = createRequire(import.meta.url);
    const forget = (): void => {
      for (const name of Object.keys(require.cache).filter((name) => !name.endsWith(".node"))) {
        delete require.cache[name];
      }
    };
    forget();
    // Of a module that the mailbox's own refers to.
    const { LockError } = require("leasehold") as { LockError: object };
    forget();
    return new WeakRef(LockError);
  };
  // The first stays: it serves the others.
  again();
  const second = again();
  await eventually(() => {
    collect();
    return second.deref() === undefined;
  }, "the second is freed");
});
