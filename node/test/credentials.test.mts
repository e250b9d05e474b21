/** Credentials providers, against a Redis user whose password rotates. */

import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { inspect } from "node:util";

import { StoreUnavailableError, connect } from "leasehold";
import type { Client } from "leasehold";

import { TEST_TIMEOUT, collectGarbage, eventually, noRedis, redis, runScript } from "./helpers.mjs";

describe("credentials", { skip: noRedis }, () => {
  const admin = (command: string) => redis!.command(`admin ${command}`);
  const url = redis?.direct.replace("://", "://locks@") ?? "";
  beforeEach(() => admin("ACL SETUSER locks on resetpass >first ~* &* +@all"));

  test("a rotated password is used", async () => {
    let password = "first";
    const credentials = async () => ({ username: "locks", password });
    await using client = connect(redis!.direct, { credentials });
    await client.withLock("kept", { wait: TEST_TIMEOUT }, async () => {
      password = "second";
      await admin("ACL SETUSER locks resetpass >second");
      assert.notEqual(await admin("CLIENT KILL USER locks"), "0");
      await client.withLock("new", { wait: TEST_TIMEOUT }, () => {});
      assert.match(await admin("CLIENT LIST"), /user=locks/);
    });
  });

  test("a failure is reported without secrets", async () => {
    await using client = connect(url, {
      credentials: () => Promise.reject(new RangeError("canary")),
    });
    const error = await client.ping().catch((error: unknown) => error);
    assert.ok(error instanceof StoreUnavailableError);
    assert.match(inspect(error, { depth: null }), /RangeError/);
    assert.doesNotMatch(inspect(error, { depth: null }), /canary/);
    assert.throws(() => connect(url, { credentials: "canary" as never }), {
      message: "credentials is of type string: expected a function",
    });
  });

  for (const close of [true, false]) {
    test(`the provider is dropped when its client is ${close ? "closed" : "collected"}`, async () => {
      const closed: Client[] = [];
      const useClient = async () => {
        const credentials = () => "first";
        const client = connect(url, { credentials });
        await client.ping();
        if (close) {
          assert.ok(await client.close(TEST_TIMEOUT));
          closed.push(client);
        }
        return new WeakRef(credentials);
      };
      const provider = await useClient();
      await eventually(async () => {
        await new Promise((resolve) => setImmediate(resolve));
        await collectGarbage();
        return provider.deref() === undefined;
      }, "the provider is dropped");
      assert.equal(closed.length, Number(close));
    });
  }

  test("a provider does not keep the process alive", async () => {
    const program = `
      import { connect } from "leasehold";
      globalThis.client = connect(process.argv[1], { credentials: () => "first" });
      await client.ping();`;
    assert.deepEqual(await runScript(program, [url]), { code: 0, out: "", err: "" });
  });
});
