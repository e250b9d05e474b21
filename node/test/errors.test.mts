/** Error classes, their fields, causes and stack traces. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";

import * as leasehold from "leasehold";
import { LockError, LockLostError, LockTimeoutError, StoreFailedError, connect } from "leasehold";

import { PACKAGE_DIR, tempDir } from "./helpers.mjs";

const require = createRequire(import.meta.url);
const internal = (name: string): Record<string, unknown> =>
  require(join(PACKAGE_DIR, "dist", `${name}.js`)) as Record<string, unknown>;
const { BY_CODE, fromFailure } = internal("errors") as unknown as {
  BY_CODE: Record<string, new (message: string) => LockError>;
  fromFailure: (failure: object, lock?: string) => LockError;
};
const { ROOT, callSync } = internal("messages") as {
  ROOT: object;
  callSync(handle: object, request: object): string[];
};
const { errorCodes } = internal("protocol") as { errorCodes(): object };
const CODES = callSync(ROOT, errorCodes());

test("every error code has its own exported class", () => {
  assert.deepEqual(Object.keys(BY_CODE).sort(), CODES.toSorted());
  for (const [code, errorClass] of Object.entries(BY_CODE)) {
    const error = new errorClass("test message");
    assert.equal(error.code, code);
    assert.equal(error.name, errorClass.name);
    assert.equal(
      (leasehold as Record<string, unknown>)[errorClass.name],
      errorClass,
      `${errorClass.name} exported`,
    );
    assert.ok(error instanceof LockError && error instanceof Error);
    assert.match(String(error.stack), new RegExp(`^${errorClass.name}: test message`));
  }
  assert.equal(new Set(Object.values(BY_CODE)).size, CODES.length);
});

test("errors carry the core's message, causes and retryable flag", () => {
  for (const code of CODES) {
    const retryable = ["LOCK_TIMEOUT", "QUEUE_FULL", "CANCELLED", "STORE_UNAVAILABLE"].includes(
      code,
    );
    const causes = ["direct cause", "root cause"];
    const error = fromFailure({ code, message: "m", retryable, causes, reason: "expired" }, "a");
    assert.equal(error.constructor, BY_CODE[code]);
    assert.deepEqual(
      [error.message, error.retryable, error.reason, error.lock],
      ["m", retryable, "expired", "a"],
    );
    const directCause = error.cause as Error;
    assert.equal(directCause.message, "direct cause");
    assert.equal((directCause.cause as Error).message, "root cause");
    assert.equal((directCause.cause as Error).cause, undefined);
  }
});

test("ForkedError is a LockLostError", () => {
  assert.ok(new leasehold.ForkedError("m") instanceof LockLostError);
});

test("import and require return the same classes", () => {
  const required = require("leasehold") as typeof leasehold;
  for (const name of Object.keys(leasehold).filter((name) => name !== "default")) {
    const both = [leasehold, required] as unknown as Record<string, unknown>[];
    assert.equal(both[0]?.[name], both[1]?.[name], name);
  }
});

test("causes are chained, and the caller is in the stack", async () => {
  const regularFile = join(tempDir(), "file");
  writeFileSync(regularFile, "not a directory");
  async function caller(): Promise<void> {
    await connect(`sqlite://${regularFile}/locks.db`).ping();
  }
  await assert.rejects(caller, (error: unknown) => {
    assert.ok(error instanceof StoreFailedError);
    assert.ok(error.message.includes(regularFile), error.message);
    assert.equal(error.retryable, false);
    assert.ok(error.cause instanceof Error);
    assert.match(String(error.stack), /at async caller/);
    return true;
  });
});

test("an asynchronous error has the caller in its stack", async () => {
  const client = connect("memory://");
  await client.acquire("a");
  async function caller(): Promise<void> {
    await client.acquire("a", { wait: 20 });
  }
  await assert.rejects(caller, (error: unknown) => {
    assert.ok(error instanceof LockTimeoutError);
    assert.match(String(error.stack), /at async caller/);
    return true;
  });
  await client.close();
});
