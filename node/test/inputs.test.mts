/** Invalid input causes a typed error that names the problem. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import { InvalidInputError, Owner, StoreFailedError, connect, defaultUrl } from "leasehold";
import type { Client } from "leasehold";

import { STORES, tempDir } from "./helpers.mjs";

type Call = (client: Client) => unknown;
type ErrorClass = new (message: string) => Error;

/** Bypasses the type checker, as a JavaScript caller can. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any
const untyped = (value: unknown): any => value;

const INVALID_CALLS: readonly [string, Call, ErrorClass, RegExp][] = [
  ["ttl 0", (c) => c.acquire("a", { ttl: 0 }), InvalidInputError, /ttl is 0/],
  ["ttl -1", (c) => c.acquire("a", { ttl: -1 }), InvalidInputError, /ttl is -1/],
  ["ttl NaN", (c) => c.acquire("a", { ttl: NaN }), InvalidInputError, /ttl is NaN/],
  ["ttl Infinity", (c) => c.acquire("a", { ttl: Infinity }), InvalidInputError, /ttl is Infinity/],
  ["ttl 2^63", (c) => c.acquire("a", { ttl: 2 ** 63 }), InvalidInputError, /ttl is 92233720/],
  [
    "ttl 2^64 s",
    (c) => c.acquire("a", { ttl: `${2n ** 64n}s` }),
    InvalidInputError,
    /ttl is "1844/,
  ],
  ["ttl 1e308", (c) => c.acquire("a", { ttl: 1e308 }), InvalidInputError, /ttl is 1000/],
  ["ttl 9 ms", (c) => c.acquire("a", { ttl: "9ms" }), InvalidInputError, /ttl is 9ms/],
  ["ttl 1e-9", (c) => c.acquire("a", { ttl: 1e-9 }), InvalidInputError, /ttl is 1e-9/],
  ["ttl 30", (c) => c.acquire("a", { ttl: 30 }), InvalidInputError, /milliseconds.*"30s"/],
  ["ttl 99", (c) => c.doubleBarrier("a", 1).enter({ ttl: 99 }), InvalidInputError, /"99ms"/],
  [
    "minHold over ttl",
    (c) => c.acquire("a", { ttl: 100, minHold: 101 }),
    InvalidInputError,
    /min_hold/,
  ],
  ["maxQueue -1", (c) => c.acquire("a", { maxQueue: -1 }), InvalidInputError, /maxQueue is -1/],
  ["fair 0", (c) => c.acquire("a", { fair: untyped(0) }), TypeError, /fair is 0/],
  ["ticket 1", (c) => c.resume(untyped(1)), TypeError, /ticket is 1/],
  ["ttl '0s'", (c) => c.acquire("a", { ttl: "0s" }), InvalidInputError, /ttl is 0/],
  ["ttl '30'", (c) => c.acquire("a", { ttl: "30" }), InvalidInputError, /ttl is '30'/],
  ["ttl ''", (c) => c.acquire("a", { ttl: "" }), InvalidInputError, /ttl is ''/],
  ["ttl '-1s'", (c) => c.acquire("a", { ttl: "-1s" }), InvalidInputError, /ttl is "-1s"/],
  ["ttl '1e3s'", (c) => c.acquire("a", { ttl: "1e3s" }), InvalidInputError, /ttl is "1e3s"/],
  ["ttl '1 year'", (c) => c.acquire("a", { ttl: "1 year" }), InvalidInputError, /1 year/],
  ["ttl '366d'", (c) => c.acquire("a", { ttl: "366d" }), InvalidInputError, /365 days/],
  ["ttl true", (c) => c.acquire("a", { ttl: untyped(true) }), TypeError, /ttl is true/],
  ["ttl null", (c) => c.acquire("a", { ttl: untyped(null) }), TypeError, /ttl is null/],
  ["ttl 30n", (c) => c.acquire("a", { ttl: untyped(30n) }), TypeError, /ttl is 30n/],
  ["ttl {}", (c) => c.tryAcquire("a", { ttl: untyped({}) }), TypeError, /ttl is an object/],
  ["wait -1", (c) => c.acquire("a", { wait: -1 }), InvalidInputError, /wait is -1/],
  ["wait NaN", (c) => c.acquire("a", { wait: NaN }), InvalidInputError, /wait is NaN/],
  ["wait Infinity", (c) => c.acquire("a", { wait: Infinity }), InvalidInputError, /wait is Inf/],
  ["wait 2^67", (c) => c.acquire("a", { wait: 2 ** 67 }), InvalidInputError, /wait is \d+/],
  ["wait false", (c) => c.acquire("a", { wait: untyped(false) }), TypeError, /wait is false/],
  [
    "wait in tryAcquire",
    (c) => c.tryAcquire("a", untyped({ wait: 1 })),
    InvalidInputError,
    /'wait'/,
  ],
  ["maxHold 0", (c) => c.acquire("a", { maxHold: 0 }), InvalidInputError, /max_hold is 0/],
  ["maxHold NaN", (c) => c.acquire("a", { maxHold: NaN }), InvalidInputError, /maxHold is NaN/],
  ["renew 1", (c) => c.acquire("a", { renew: untyped(1) }), TypeError, /renew is 1/],
  ["owner 7", (c) => c.acquire("a", { owner: untyped(7n) }), TypeError, /owner is 7n/],
  ["owner 2^128", () => new Owner(1n << 128n), InvalidInputError, /128 bits/],
  ["owner -1", () => new Owner(-1n), InvalidInputError, /128 bits/],
  ["owner 1", () => new Owner(untyped(1)), TypeError, /is 1: expected a bigint/],
  ["priority 2^31", (c) => c.acquire("a", { priority: 2 ** 31 }), InvalidInputError, /214748364/],
  ["priority 1.5", (c) => c.acquire("a", { priority: 1.5 }), InvalidInputError, /priority is 1.5/],
  [
    "priority '1'",
    (c) => c.acquire("a", { priority: untyped("1") }),
    TypeError,
    /priority is a string/,
  ],
  ["note long", (c) => c.acquire("a", { note: "x".repeat(257) }), InvalidInputError, /257/],
  ["note surrogate", (c) => c.acquire("a", { note: "\ud800" }), InvalidInputError, /note/],
  ["note 1", (c) => c.acquire("a", { note: untyped(1) }), TypeError, /note is 1/],
  ["name empty", (c) => c.acquire(""), InvalidInputError, /lock name is empty/],
  ["name 64K", (c) => c.acquire("n".repeat(65536)), InvalidInputError, /65536 bytes/],
  ["name 1025", (c) => c.acquire(`${"é".repeat(512)}x`), InvalidInputError, /1025 bytes/],
  ["name surrogate", (c) => c.acquire("a\ud800b"), InvalidInputError, /lock name.*index 1/],
  ["name low surrogate", (c) => c.tryAcquire("\udfff"), InvalidInputError, /lone surrogate/],
  ["name undefined", (c) => c.acquire(untyped(undefined)), TypeError, /lock name is undefined/],
  [
    "name bytes",
    (c) => c.acquire(untyped(Buffer.from("a"))),
    TypeError,
    /lock name is an instance of Buffer/,
  ],
  ["name object", (c) => c.acquire(`user:${{}}`), InvalidInputError, /default text/],
  ["name 3", (c) => c.tryAcquire(untyped(3)), TypeError, /lock name is 3/],
  ["options 5", (c) => c.acquire("a", untyped(5)), TypeError, /options are 5/],
  ["options null", (c) => c.acquire("a", untyped(null)), TypeError, /options are null/],
  [
    "options tll",
    (c) => c.acquire("a", untyped({ tll: 5 })),
    InvalidInputError,
    /'tll' is unknown/,
  ],
  ["signal {}", (c) => c.acquire("a", { signal: untyped({}) }), TypeError, /signal is an object/],
  ["signal null", (c) => c.acquire("a", { signal: untyped(null) }), TypeError, /signal is null/],
  ["no callback", (c) => c.withLock("a", untyped({})), TypeError, /callback is undefined/],
  ["callback 5", (c) => c.withLock("a", {}, untyped(5)), TypeError, /callback is 5/],
  ["inspect empty", (c) => c.inspect(""), InvalidInputError, /lock name is empty/],
  ["inspect surrogate", (c) => c.isLocked("\udc80"), InvalidInputError, /lone surrogate/],
  ["list after", (c) => c.list("", { after: "\udc80" }), InvalidInputError, /after/],
  ["list prefix", (c) => c.list("\udc80"), InvalidInputError, /prefix/],
  ["list limit", (c) => c.list("", { limit: -1 }), InvalidInputError, /limit is -1/],
  ["close timeout", (c) => c.close(-1), InvalidInputError, /timeout is -1/],
  ["close null", (c) => c.close(untyped(null)), TypeError, /timeout is null/],
];

for (const store of STORES) {
  describe(store.name, { skip: store.skip }, () => {
    for (const [name, call, errorClass, pattern] of INVALID_CALLS) {
      test(name, async () => {
        const client = connect(store.url());
        const error = await (async () => call(client))().then(
          () => assert.fail("the invalid call succeeded"),
          (error: unknown) => error,
        );
        assert.ok(error instanceof errorClass, `${error}`);
        assert.match(error.message, pattern);
        assert.ok(!error.message.includes("\n"), "the message must be one line");
        assert.deepEqual(await client.list(), []);
        await client.close();
      });
    }

    test("lease methods reject invalid arguments", async () => {
      const client = connect(store.url());
      const lease = await client.acquire("a");
      for (const value of [-1, NaN, untyped(true), "1"]) {
        const isInputError = (error: unknown): boolean =>
          error instanceof InvalidInputError || error instanceof TypeError;
        assert.throws(() => lease.check(value), isInputError);
        await assert.rejects(lease.extend(value), isInputError);
      }
      await assert.rejects(lease.extend(5), InvalidInputError);
      assert.throws(() => lease.onLost(untyped("f")), TypeError);
      assert.ok(lease.isHeld);
      await client.close();
    });

    test("unusual names are valid", async () => {
      const client = connect(store.url());
      const unusual = ["\0", "a\nb\r\n", "é".repeat(512), "x".repeat(1024), "🔒", "e\u0301"];
      for (const name of [
        ...unusual,
        "{a}:*?[]'\"\\%",
        " ",
        "/../..",
        "__proto__",
        "constructor",
      ]) {
        const lease = await client.acquire(name, { note: name.slice(0, 40) });
        assert.equal(lease.name, name);
        assert.equal((await client.inspect(name)).name, name);
        assert.deepEqual(
          (await client.list(name)).map((info) => info.name),
          [name],
        );
        assert.equal(await client.tryAcquire(name), null);
        await lease.release();
      }
      assert.deepEqual(await client.list(), []);
      await client.close();
    });

    test("similar names are different locks", async () => {
      const client = connect(store.url());
      const leases = ["é", "e\u0301", "a", "a\0"].map((name) => client.acquire(name));
      await Promise.all(leases);
      assert.equal((await client.list()).length, 4);
      await client.close();
    });
  });
}

describe("URLs", () => {
  const invalidUrls: readonly [unknown, ErrorClass, RegExp][] = [
    ["", InvalidInputError, /store URL is empty/],
    ["locks.db", InvalidInputError, /locks\.db/],
    ["ftp://host", InvalidInputError, /unknown scheme "ftp"/],
    ["sqlite://", InvalidInputError, /path is missing/],
    ["sqlite://host/x.db", InvalidInputError, /cannot have a host/],
    ["sqlite:///x.db?mode=ro", InvalidInputError, /no parameters/],
    ["sqlite:///a%00b", InvalidInputError, /NUL/],
    ["memory://a/b", InvalidInputError, /memory/],
    ["redis://", InvalidInputError, /no host/],
    ["sqlite:///\udc80", InvalidInputError, /lone surrogate/],
    [Buffer.from("memory://"), TypeError, /store URL is an instance of Buffer/],
    [7, TypeError, /store URL is 7/],
    [null, TypeError, /store URL is null/],
    [undefined, TypeError, /store URL is undefined/],
  ];
  for (const [url, errorClass, pattern] of invalidUrls) {
    test(String(url), () => {
      assert.throws(() => connect(untyped(url)), errorClass);
      assert.throws(() => connect(untyped(url)), pattern);
    });
  }

  test("an error does not contain a password, wherever it was passed", async () => {
    const client = connect("memory://");
    const closed = connect("memory://");
    await closed.close();
    const url = "redis://user:canary@/";
    const calls: ((value: never) => unknown)[] = [
      (value) => connect(value),
      (value) => connect("memory://", value),
      (value) => connect("memory://", { credentials: value }),
      (value) => connect("memory://", { retry: value }),
      (value) => connect("memory://", { audit: value }),
      (value) => client.withLock(value, () => {}),
      (value) => client.acquire("a", value),
      (value) => client.acquire("a", { ttl: value }),
      (value) => client.acquire("a", { onUnavailable: value }),
      (value) => client.withLock("a", value),
      (value) => client.list(value),
      (value) => client.acquireAll([value, ""]),
      (value) => closed.acquire(value),
      (value) => client.resume(value),
    ];
    const urlObject = new URL("redis://user:canary@host");
    const webUrl = "https://user:canary@host";
    for (const value of [
      url,
      webUrl,
      `${url}\udc80`,
      urlObject,
      [url],
      { url },
      { password: "canary" },
    ]) {
      for (const call of calls) {
        try {
          await call(value as never);
        } catch (error) {
          assert.doesNotMatch(inspect(error), /canary/);
        }
      }
    }
    await client.close();
  });

  test("a path that is not a database is rejected", async () => {
    const path = join(tempDir(), "text");
    writeFileSync(path, "this is not a database, and long enough to be read as one: ".repeat(20));
    for (const invalidPath of [tempDir(), path]) {
      await assert.rejects(connect(`sqlite://${invalidPath}`).acquire("a"), (error: unknown) => {
        assert.ok(error instanceof StoreFailedError);
        return error.message.includes(invalidPath);
      });
    }
  });

  test("LEASEHOLD_URL sets the default store", async () => {
    const url = `sqlite://${tempDir()}/default.db`;
    process.env["LEASEHOLD_URL"] = url;
    const client = connect();
    assert.equal(client.url, url);
    assert.equal(defaultUrl(), url);
    await client.withLock("a", (lease) => assert.ok(lease.isHeld));
    process.env["LEASEHOLD_URL"] = "nonsense";
    assert.throws(() => connect(), /nonsense/);
    process.env["LEASEHOLD_URL"] = "";
    assert.throws(() => connect(), /LEASEHOLD_URL is empty/);
    delete process.env["LEASEHOLD_URL"];
  });
});

test("durations can be strings with units", async () => {
  const client = connect("memory://");
  for (const [ttl, ms] of [
    ["1500ms", 1500],
    ["1.5s", 1500],
    ["30 s", 30_000],
    ["5m", 300_000],
    ["1h", 3_600_000],
    ["1d", 86_400_000],
    ["1h 30m", 5_400_000],
    [2500, 2500],
  ] as const) {
    const { remaining } = await client.acquire(`${ttl}`, { ttl });
    assert.ok(remaining <= ms && remaining > ms * 0.99 - 1000, `${ttl}: ${remaining}`);
  }
  await client.close();
});

test("an owner id can be any 128-bit number", async () => {
  const client = connect("memory://");
  for (const id of [0n, 1n, 1n << 64n, (1n << 128n) - 1n]) {
    const lease = await client.acquire("a", { owner: new Owner(id) });
    assert.equal(lease.owner?.id, id);
    await lease.release();
  }
  await client.close();
});
