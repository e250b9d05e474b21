/**
 * A package that is packed from source works with other compilers, and explains a missing
 * or broken binary. packaging/test/npm tests the released packages.
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { before, describe, test } from "node:test";
import { promisify } from "node:util";

import { PACKAGE_DIR, tempDir, runScript } from "./helpers.mjs";
import { installPackedPackage } from "./packed.mjs";

const exec = promisify(execFile);

describe("the packed package", () => {
  const project = tempDir();

  before(() => installPackedPackage(project));

  test("has types for ES modules and CommonJS", async () => {
    const body = `
      async function main(): Promise<number> {
        const client: Client = connect("memory://");
        await using lease: Lease = await client.acquire("a", { ttl: "30s", wait: 5000 });
        const maybe: Lease | null = await client.tryAcquire("b", { signal: lease.signal });
        // @ts-expect-error tryAcquire has no wait option
        await client.tryAcquire("b", { wait: 1 });
        // @ts-expect-error no such option
        await client.acquire("b", { tll: 1 });
        for await (const leader of client.election("e").observe({ signal: lease.signal })) {
          const value: string = String(leader?.value ?? leader?.client.host);
          if (value !== "") break;
        }
        const wasLeader: boolean = await client.election("e").withLeadership((leadership) => leadership.isLeader);
        const count: number = wasLeader ? await client.countDownLatch("l", 2, { retention: "1h" }).countDown() : 0;
        await client.doubleBarrier("b", 1).withBarrier({ wait: 5 }, (guard) => guard.fencingToken + count);
        // @ts-expect-error a barrier has no renew option
        await client.doubleBarrier("b", 1).enter({ renew: false });
        for (const tried of await client.tryAcquireEach(["d", lease.name])) {
          if (tried.status === "fulfilled") await tried.value.release();
        }
        const adapted: Lease = await new AdaptiveTtl().wrap(client.lock("f")).acquire({ note: "n" });
        // @ts-expect-error an adaptive lock has no ttl option
        await new AdaptiveTtl().wrap(client.lock("f")).acquire({ ttl: 1 });
        const run: fencing.ExecuteFn<fencing.ExecuteResult> = (sql, [resource]) => sql.length + resource.length;
        new fencing.FencingTable("fences", "mysql").validateSync(run, "a", adapted.fencingToken);
        // @ts-expect-error no such database
        new fencing.FencingTable("fences", "oracle");
        const tried = await new TestStore().client().tryWithLock("t", () => 1);
        if (tried) tried.value.toFixed();
        const both: [number, string] = await client.withLock("c", async (x) => [x.fencingToken, x.name]);
        return both[0] + (maybe?.fencingToken ?? 0);
      }
      export { main };
    `;
    const kit = 'import { TestStore } from "leasehold/testing";';
    const names = "{ AdaptiveTtl, connect, fencing, type Client, type Lease }";
    writeFileSync(join(project, "typed.mts"), `import ${names} from "leasehold"; ${kit} ${body}`);
    writeFileSync(join(project, "typed.cts"), `import ${names} from "leasehold"; ${kit} ${body}`);
    const flags = [
      "--noEmit",
      "--strict",
      "--module",
      "nodenext",
      "--lib",
      "es2022,esnext.disposable",
    ];
    const types = ["--types", "node", "--typeRoots", join(PACKAGE_DIR, "node_modules", "@types")];
    const files = ["typed.mts", "typed.cts"].map((name) => join(project, name));
    // The oldest supported TypeScript version, then the one that builds this package.
    for (const typescript of ["typescript-5.2", "typescript"]) {
      const tsc = join(PACKAGE_DIR, "node_modules", typescript, "bin", "tsc");
      await exec(process.execPath, [tsc, ...flags, ...types, ...files], { cwd: project });
    }
  });

  test("has no install scripts and no dependencies", () => {
    const text = readFileSync(join(project, "node_modules/leasehold/package.json"), "utf8");
    const packed = JSON.parse(text) as { scripts?: object; dependencies?: object };
    const scripts = Object.keys(packed.scripts ?? {});
    assert.ok(!scripts.some((name) => /install|prepare|prepublish/.test(name)), `${scripts}`);
    assert.equal(packed.dependencies, undefined);
    const lock = JSON.parse(readFileSync(join(PACKAGE_DIR, "package-lock.json"), "utf8")) as {
      packages: Record<string, { resolved?: string }>;
    };
    for (const [name, { resolved }] of Object.entries(lock.packages)) {
      assert.equal(resolved, undefined, `${name} must not pin a registry URL`);
    }
  });
});

describe("a package without its binary", () => {
  const copyPackage = (binary?: string): string => {
    const packageCopy = join(tempDir(), "leasehold");
    mkdirSync(packageCopy);
    cpSync(join(PACKAGE_DIR, "dist"), join(packageCopy, "dist"), { recursive: true });
    cpSync(join(PACKAGE_DIR, "package.json"), join(packageCopy, "package.json"));
    if (binary !== undefined) {
      cpSync(join(PACKAGE_DIR, "binaries"), join(packageCopy, "binaries"), { recursive: true });
      for (const name of readdirSync(join(packageCopy, "binaries"))) {
        rmSync(join(packageCopy, "binaries", name));
        writeFileSync(join(packageCopy, "binaries", name), binary);
      }
    }
    return packageCopy;
  };
  // Uses require, because Node 20 prints a CommonJS module's error even if the import() is caught.
  const load = (packageCopy: string, before = ""): string =>
    `import { createRequire } from "node:module";
     ${before}
     try { createRequire("/")(${JSON.stringify(packageCopy)}); } catch (error) {
       console.log(error.message);
       console.log(error.cause?.message ?? "no cause");
     }`;

  test("names the optional dependency and the fix", async () => {
    const { out } = await runScript(load(copyPackage()));
    assert.ok(out.includes(`dependency leasehold-${process.platform}-${process.arch}`), out);
    assert.match(out, /is not installed.*without `--omit=optional`.*\nno cause\n$/);
  });

  test("lists the supported platforms on another one", async () => {
    const pretend = 'Object.defineProperty(process, "arch", { value: "s390x" });';
    const { out } = await runScript(load(copyPackage(), pretend));
    assert.match(out, /no binary for \w+-s390x, only for .*darwin-arm64.*leasehold-wasm/);
  });

  const changeDirectory = (path: string) => `process.chdir(${JSON.stringify(path)});`;

  test("uses the installed binary if its code was bundled", async () => {
    const [dist, project] = [join(copyPackage(), "dist"), tempDir()];
    renameSync(join(dist, "platform.js"), join(dist, "bundle.js"));
    mkdirSync(join(project, "node_modules"));
    symlinkSync(PACKAGE_DIR, join(project, "node_modules/leasehold"), "junction");
    const result = await runScript(load(join(dist, "bundle.js"), changeDirectory(project)));
    assert.deepEqual(result, { code: 0, out: "", err: "" });
  });

  test("blames bundling if its code is in another file", async () => {
    const dist = join(copyPackage(), "dist");
    renameSync(join(dist, "platform.js"), join(dist, "bundle.js"));
    const { out } = await runScript(load(join(dist, "bundle.js"), changeDirectory(tempDir())));
    assert.ok(out.startsWith("leasehold was bundled"), out);
    assert.match(out, /must stay external: `serverExternalPackages: \["leasehold"\]` in Next\.js/);
  });

  test("reports why a binary fails to load", async () => {
    const { out } = await runScript(load(copyPackage("not a library")));
    assert.match(out, /binary .*\.node does not load here/);
    assert.doesNotMatch(out, /no cause/);
  });
});
