/** The packed tarball and the examples, in each runtime, against a real Redis. */

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, existsSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";

import { build } from "esbuild";
import { connect } from "leasehold-wasm";
import { Miniflare } from "miniflare";
import { type Page, chromium } from "playwright-core";

import {
  PACKAGE_DIR,
  TEST_TIMEOUT,
  REPO_ROOT,
  eventually,
  tempDir,
  noRedis,
  waitForWaiters,
  redis,
} from "./helpers.mjs";
import { TOKEN, TRANSPORTS, bridgeOf } from "./stores.mjs";

const direct = redis?.direct ?? "redis://localhost";
const env = { REDIS_REST_URL: bridgeOf(direct), REDIS_REST_TOKEN: TOKEN };
const project = tempDir();

async function exec(program: string, ...args: string[]): Promise<string> {
  const options = { cwd: project, env: { ...process.env, ...env }, timeout: 2 * TEST_TIMEOUT };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}

function onPath(name: string): string | undefined {
  const directories = (process.env["PATH"] ?? "").split(delimiter);
  return directories.map((directory) => join(directory, name)).find(existsSync);
}

writeFileSync(join(project, "package.json"), '{ "type": "module" }');
const tarball = await exec("npm", "pack", "--silent", PACKAGE_DIR);
await exec("npm", "install", "--offline", "--no-audit", "--no-fund", `./${tarball}`);
symlinkSync(join(PACKAGE_DIR, "node_modules/ioredis"), join(project, "node_modules/ioredis"));

const firstExample = readFileSync(join(PACKAGE_DIR, "README.md"), "utf8").match(
  /```js\n(.*?)```/s,
)?.[1];
writeFileSync(join(project, "readme.js"), firstExample ?? "");
const ACQUIRED = /^fencing token \d+$/;

for (const [runtime, ...args] of [["node"], ["bun"], ["deno", "run", "-A"]] as const) {
  const skip = noRedis || (!onPath(runtime) && `there is no ${runtime} on PATH`);
  test(`the README's example runs in ${runtime}`, { skip }, async () => {
    assert.match(await exec(runtime, ...args, "readme.js"), ACQUIRED);
  });
}

test("a minified bundle needs no other file", { skip: noRedis }, async () => {
  const outfile = join(tempDir(), "bundle.mjs");
  const entryPoints = [join(project, "readme.js")];
  await build({ entryPoints, outfile, bundle: true, minify: true, format: "esm" });
  assert.match(await exec("node", outfile), ACQUIRED);
});

test("the types resolve in a project that has neither Node's types nor a Redis client", async () => {
  const source = `
    import { type Lease, connect } from "leasehold-wasm";
    import { TestStore } from "leasehold-wasm/testing";
    const lease: Lease = await new TestStore().client().acquire("x");
    // @ts-expect-error: a store is required.
    connect();
    lease.signal.throwIfAborted();`;
  writeFileSync(join(project, "types.ts"), source);
  const options = ["--noEmit", "--strict", "--module", "nodenext", "--lib", "esnext,dom"];
  await exec(join(PACKAGE_DIR, "node_modules/.bin/tsc"), ...options, "types.ts");
});

/** Bundles a worker as Wrangler does, starts it in workerd, and returns its `fetch`. */
async function startWorker(context: TestContext, source: string) {
  const directory = tempDir();
  await build({
    stdin: { contents: source, resolveDir: project },
    outfile: join(directory, "worker.js"),
    bundle: true,
    format: "esm",
    conditions: ["workerd"],
    loader: { ".wasm": "copy" },
  });
  const config = readFileSync(join(REPO_ROOT, "examples/cloudflare-worker/wrangler.toml"), "utf8");
  const worker = new Miniflare({
    modules: true,
    modulesRoot: directory,
    scriptPath: join(directory, "worker.js"),
    modulesRules: [{ type: "CompiledWasm", include: ["**/*.wasm"] }],
    compatibilityDate: config.match(/compatibility_date = "(.*)"/)?.[1] ?? "",
    bindings: env,
    cf: false,
  });
  context.after(() => worker.dispose());
  // Starting workerd can block the event loop for seconds, which would time out a client's request.
  await worker.ready;
  return async (path: string, signal: AbortSignal | null = null) =>
    (await fetch(new URL(path, await worker.ready), { signal })).text();
}

test(
  "the example worker waits for a lock that another process holds",
  { skip: noRedis },
  async (context) => {
    const source = readFileSync(join(REPO_ROOT, "examples/cloudflare-worker/worker.js"), "utf8");
    const fetch = await startWorker(context, source.replace('wait: "10s"', 'wait: "2m"'));
    await using client = connect(TRANSPORTS.ioredis(direct));
    const lease = await client.acquire("path:/a");
    const responses = Promise.all([fetch("/a"), fetch("/a"), fetch("/a")]);
    await waitForWaiters(client, "path:/a", 3);
    await lease.release();
    const tokens: number[] = (await responses).map((body) => JSON.parse(body).fencingToken);
    assert.equal(new Set(tokens.filter((token) => token > lease.fencingToken)).size, 3);
  },
);

test(
  "the example worker releases if its visitor disconnects",
  { skip: noRedis },
  async (context) => {
    const source = readFileSync(join(REPO_ROOT, "examples/cloudflare-worker/worker.js"), "utf8")
      .replace('ttl: "30s"', 'ttl: "1h"')
      .replace("// Do the work here.", "await scheduler.wait(2000); //");
    const fetch = await startWorker(context, source);
    await using client = connect(TRANSPORTS.ioredis(direct));
    const visitor = new AbortController();
    const response = fetch("/gone", visitor.signal);
    await eventually(() => client.isLocked("path:/gone"), "the worker's lease");
    visitor.abort();
    await assert.rejects(response);
    await client.withLock("path:/gone", { wait: "30s" }, () => {});
  },
);

test(
  "a worker renews in each request, and rejects another request's client",
  { skip: noRedis },
  async (context) => {
    const fetch = await startWorker(
      context,
      `import { connect, restTransport } from "leasehold-wasm";
    let shared;
    export default {
      async fetch(request, env) {
        const client = connect(restTransport({ url: env.REDIS_REST_URL, token: env.REDIS_REST_TOKEN }));
        const untilRenewed = async (lease) => {
          for (let lowest = Infinity; lease.isHeld && lease.remaining <= lowest; await scheduler.wait(20)) {
            lowest = lease.remaining;
          }
          return "renewed";
        };
        const result = request.url.endsWith("/shared")
          ? (shared ??= client).withLock("shared", () => "acquired")
          : client.withLock("own", { ttl: "6s" }, untilRenewed);
        return new Response(await result.catch(String));
      },
    };`,
    );
    assert.deepEqual([await fetch("/own"), await fetch("/own")], ["renewed", "renewed"]);
    assert.equal(await fetch("/shared"), "acquired");
    assert.match(await fetch("/shared"), /InvalidInputError.*call connect\(\) in each request/);
  },
);

const executablePath = onPath("chromium") ?? "";
const noBrowser = noRedis || (!executablePath && "there is no chromium on PATH");

test(
  "closing the holder's tab passes the lock on when the lease expires",
  { skip: noBrowser },
  async (context) => {
    const filter = (path: string) => !/node_modules|package(-lock)?\.json/.test(path);
    cpSync(join(REPO_ROOT, "examples/browser"), project, { recursive: true, filter });
    const server = spawn("node", ["server.mjs", direct, "0"], {
      cwd: project,
      stdio: ["ignore", "pipe", "inherit"],
    });
    context.after(() => server.kill());
    const url = String(await once(server.stdout, "data")).match(/http:\S+/)?.[0] ?? "";

    const browser = await chromium.launch({
      executablePath,
      env: { HOME: tempDir() },
      timeout: 3 * TEST_TIMEOUT,
    });
    context.after(() => browser.close());
    const tabs = await browser.newContext();
    tabs.setDefaultTimeout(2 * TEST_TIMEOUT);
    const token = async (tab: Page): Promise<number> =>
      Number((await tab.locator("[data-state=holding] #status").innerText()).match(/\d+/)?.[0]);

    const [first, second] = [await tabs.newPage(), await tabs.newPage()];
    await first.goto(url);
    const firstToken = await token(first);
    await second.goto(url);
    await using client = connect(TRANSPORTS.ioredis(direct));
    await waitForWaiters(client, "tabs");
    await first.close();
    assert.ok((await token(second)) > firstToken);
  },
);
