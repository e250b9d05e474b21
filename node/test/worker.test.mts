/** Worker threads exclude one another, and a worker that exits releases only its own locks. */

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";

import { connect } from "leasehold";

import {
  PACKAGE_DIR,
  SHARED_STORES,
  tempDir,
  waitUntilFree,
  runScript,
  scaled,
} from "./helpers.mjs";

const PRELUDE = `
  const { parentPort, workerData } = require("node:worker_threads");
  const { connect } = require(${JSON.stringify(PACKAGE_DIR)});
  const client = connect(workerData.url);
  const ttl = "1h";
`;

interface RunningWorker {
  readonly worker: Worker;
  /** Resolves to the exit code, and the message of the uncaught error if there was one. */
  readonly exited: Promise<{ code: number; error?: string }>;
}

/**
 * Starts a worker that runs `program`, and waits for its first message. The exit listener is
 * registered first, because the worker may exit before this thread runs again.
 */
async function startWorker(
  url: string,
  program: string,
  data: object = {},
): Promise<RunningWorker> {
  const worker = new Worker(`${PRELUDE}(async () => { ${program} })();`, {
    eval: true,
    workerData: { url, ...data },
  });
  const firstMessage = new Promise((resolve) => worker.once("message", resolve));
  let error: string | undefined;
  worker.once("error", (thrown: Error) => (error = thrown.message));
  const exited = new Promise<{ code: number; error?: string }>((resolve) => {
    worker.once("exit", (code) => resolve(error === undefined ? { code } : { code, error }));
  });
  await Promise.race([firstMessage, exited]);
  return { worker, exited };
}

const STORES = [
  { name: "memory", skip: false, url: () => "memory://workers" } as const,
  ...SHARED_STORES,
];

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    test("workers exclude one another", async () => {
      const url = store.url();
      const counter = new Int32Array(new SharedArrayBuffer(8));
      const program = `
        parentPort.postMessage("ready");
        for (let round = 0; round < 50; round += 1) {
          await client.withLock("a", async () => {
            const seen = workerData.counter[0];
            await new Promise((resolve) => setImmediate(resolve));
            workerData.counter[0] = seen + 1;
          });
        }
      `;
      const workers = await Promise.all(
        [1, 2, 3, 4].map(() => startWorker(url, program, { counter })),
      );
      for (const { exited } of workers) {
        assert.deepEqual(await exited, { code: 0 });
      }
      assert.equal(counter[0], 200);
    });

    for (const [action, ending, expected] of [
      ["exits normally", "", { code: 0 }],
      ["calls process.exit", "process.exit(3);", { code: 3 }],
      [
        "throws",
        "setImmediate(() => { throw new Error('worker failed'); });",
        { code: 1, error: "worker failed" },
      ],
    ] as const) {
      test(`a worker that ${action} releases only its own locks`, async () => {
        const url = store.url();
        const client = connect(url);
        const mainLease = await client.acquire("main", { ttl: "1h" });
        const { exited } = await startWorker(
          url,
          `globalThis.lease = await client.acquire("worker", { ttl });
           globalThis.leadership = await client.election("worker election").campaign({ ttl });
           globalThis.guard = await client.doubleBarrier("worker barrier", 1).enter({ ttl });
           globalThis.each = await client.tryAcquireEach(["worker batch"], { ttl });
           client.acquire("main", { ttl }).catch(() => 0);
           while ((await client.inspect("main")).waiterCount === 0);
           parentPort.postMessage("held");
           ${ending || "process.exitCode = 0; setImmediate(() => process.exit());"}`,
        );
        assert.deepEqual(await exited, expected);
        for (const name of ["worker", "worker election", "worker barrier", "worker batch"]) {
          await waitUntilFree(client, name);
        }
        assert.ok(mainLease.isHeld);
        assert.equal(await mainLease.release(), "released");
        await waitUntilFree(client, "main");
      });
    }

    test("terminating a worker cleans up attempts in every state", async () => {
      const url = store.url();
      const client = connect(url);
      const mainLease = await client.acquire("main", { ttl: "1h" });
      for (let iteration = 0; iteration < scaled(8, 20); iteration += 1) {
        const { worker } = await startWorker(
          url,
          `const held = Array.from({ length: 20 }, (_, n) => client.acquire("n" + n, { ttl }));
           if (workerData.iteration % 2) await Promise.all(held);
           const queued = Array.from({ length: 10 }, (_, n) => client.acquire("n" + n, { ttl }));
           parentPort.postMessage("busy");
           client.acquire("main", { ttl });
           for (let n = 0; ; n = (n + 1) % 19) {
             await client.withLock("m" + n, { ttl }, () => new Promise((resolve) => setImmediate(resolve)));
           }`,
          { iteration },
        );
        await worker.terminate();
        for (const { name } of await client.list("", { limit: 1000 })) {
          if (name !== "main") {
            await waitUntilFree(client, name);
          }
        }
      }
      assert.ok(mainLease.isHeld);
      await mainLease.release();
      await waitUntilFree(client, "main");
    });
  });
}

for (const store of SHARED_STORES) {
  test(`${store.name}: process.exit releases the locks of workers`, async () => {
    const url = store.url();
    for (const mainImport of [
      "",
      `await import(${JSON.stringify(pathToFileURL(`${PACKAGE_DIR}/dist/index.mjs`))});`,
    ]) {
      const program = `
        import { once } from "node:events";
        import { Worker } from "node:worker_threads";
        ${mainImport}
        const worker = new Worker(${JSON.stringify(
          `${PRELUDE}(async () => {
            globalThis.lease = await client.acquire("a", { ttl });
            globalThis.both = await client.acquireAll(["b", "c"], { ttl });
            await both.each[0].release();
            parentPort.postMessage("held");
            setInterval(() => {}, 1000);
          })();`,
        )}, { eval: true, execArgv: [], workerData: { url: process.argv[1] } });
        await once(worker, "message");
        process.exit(5);
      `;
      assert.deepEqual(await runScript(program, [url]), { code: 5, out: "", err: "" });
      await waitUntilFree(connect(url), "a");
      await waitUntilFree(connect(url), "c");
    }
  });
}

for (const store of SHARED_STORES) {
  test(`${store.name}: process.exit cleans up while workers keep acquiring`, async () => {
    const worker = `${PRELUDE}(async () => {
      const attempts = [];
      for (let n = 0; ; n += 1) {
        attempts.push(client.acquire(workerData.id + " " + n, { ttl }));
        if (n === 20) parentPort.postMessage("busy");
        await new Promise((resolve) => setImmediate(resolve));
      }
    })();`;
    for (let iteration = 0; iteration < scaled(4, 10); iteration += 1) {
      const url = store.url();
      const program = `
        import { once } from "node:events";
        import { Worker } from "node:worker_threads";
        if (process.argv[2] % 2) await import("leasehold");
        const workers = [1, 2, 3, 4].map((id) => {
          const workerData = { id, url: process.argv[1] };
          return new Worker(${JSON.stringify(worker)}, { eval: true, execArgv: [], workerData });
        });
        await Promise.all(workers.map((worker) => once(worker, "message")));
        process.exit(5);
      `;
      const result = await runScript(program, [url, String(iteration)]);
      assert.deepEqual(result, { code: 5, out: "", err: "" });
      const client = connect(url);
      for (const { name } of await client.list("", { limit: 1000 })) {
        await waitUntilFree(client, name);
      }
    }
  });
}

for (const store of SHARED_STORES) {
  test(`${store.name}: process.exit releases no lock while a worker still runs`, async () => {
    const [url, pipe] = [store.url(), join(tempDir(), "pipe")];
    execFileSync("mkfifo", [pipe]);
    const worker = `${PRELUDE}(async () => {
      globalThis.lease = await client.acquire("worker", { ttl });
      const script = 'echo works; cat "$0"';
      const { execFileSync } = require("node:child_process");
      execFileSync("sh", ["-c", script, workerData.pipe], { stdio: "inherit" });
    })();`;
    const program = `
      import { Worker } from "node:worker_threads";
      import { connect } from "leasehold";
      const [url, pipe] = process.argv.slice(1);
      globalThis.lease = await connect(url).acquire("main", { ttl: "1h" });
      const options = { eval: true, execArgv: [], workerData: { url, pipe } };
      new Worker(${JSON.stringify(worker)}, options);
      process.on("exit", () => console.log("exiting"));
      process.stdin.once("data", () => process.exit(5));
    `;
    const args = ["--input-type=module", "--eval", program, url, pipe];
    const child = spawn(process.execPath, args, {
      cwd: PACKAGE_DIR,
      stdio: ["pipe", "pipe", "inherit"],
    });
    await once(child.stdout, "data");
    child.stdin.write("end");
    const client = connect(url);
    await once(child.stdout, "data");
    try {
      await assert.rejects(client.acquire("main", { wait: 300 }), { code: "LOCK_TIMEOUT" });
      assert.ok(await client.isLocked("worker"));
    } finally {
      writeFileSync(pipe, "");
    }
    assert.deepEqual(await once(child, "exit"), [5, null]);
    await waitUntilFree(client, "main");
    await waitUntilFree(client, "worker");
  });
}

test("a worker's own environment sets its default store", async () => {
  const url = `sqlite://${tempDir()}/default.db`;
  const program = `
    const { parentPort } = require("node:worker_threads");
    parentPort.postMessage(require(${JSON.stringify(PACKAGE_DIR)}).connect().url);
  `;
  const defaultUrl = async (env: NodeJS.ProcessEnv): Promise<string> => {
    const worker = new Worker(program, { eval: true, env });
    // Registers both listeners first, because both events may fire in one event loop iteration.
    const [[url]] = await Promise.all([once(worker, "message"), once(worker, "exit")]);
    return url as string;
  };
  assert.equal(await defaultUrl({ LEASEHOLD_URL: url }), url);
  process.env["LEASEHOLD_URL"] = url;
  assert.match(await defaultUrl({}), /^sqlite:.*\/leasehold\/locks\.db$/);
  delete process.env["LEASEHOLD_URL"];
});
