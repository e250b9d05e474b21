/** The included transports, against a real Redis. */

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";

import { Cluster, Redis } from "ioredis";
import { Manager, connect, ioredisTransport, nodeRedisTransport } from "leasehold-wasm";
import { type RedisTransport, restTransport } from "leasehold-wasm";
import { createClient, createCluster } from "redis";

import {
  eventually,
  noRedis,
  waitUntilFree,
  waitForWaiters,
  seededRandom,
  redis,
  runScript,
} from "./helpers.mjs";
import { TOKEN, TRANSPORTS, bridgeOf, serve } from "./stores.mjs";

const { direct = "", url: proxied = "" } = redis ?? {};
const unique = (): string => crypto.randomUUID();
const BINARY = Uint8Array.of(0xff, 0, 0xfe);

for (const [name, create] of Object.entries(TRANSPORTS)) {
  describe(name, { skip: noRedis }, () => {
    test("a waiter gets the lock after its holder, with a higher token", async () => {
      const [transport, lock] = [create(direct), `é:${unique()}`];
      await using first = connect(transport);
      await using second = connect(transport);
      const lease = await first.acquire(lock);
      const next = second.acquire(lock);
      await waitForWaiters(first, lock);
      assert.equal((await first.inspect(lock)).holders[0]?.client.language, "wasm");
      await lease.release();
      assert.ok((await next).fencingToken > lease.fencingToken);
    });

    test("scripts are reloaded after SCRIPT FLUSH", async () => {
      await using client = connect(create(direct));
      const lease = await client.acquire(unique());
      await redis?.command("admin SCRIPT FLUSH");
      assert.equal(await lease.release(), "released");
    });

    test("binary values can be read", async () => {
      await using writer = connect(TRANSPORTS.ioredis(direct));
      await using reader = connect(create(direct));
      const election = unique();
      await writer.election(election).campaign({ value: BINARY });
      assert.deepEqual(Uint8Array.from((await reader.election(election).leader())!.value), BINARY);
    });

    test("a wait continues across a lost connection", async () => {
      await using holder = connect(create(direct));
      await using waiter = connect(create(proxied));
      const lock = unique();
      const lease = await holder.acquire(lock);
      const next = waiter.acquire(lock);
      await waitForWaiters(holder, lock);
      await redis?.command("unplug");
      await assert.rejects(waiter.ping(), { code: "STORE_UNAVAILABLE" });
      await lease.release();
      await redis?.command("plug");
      assert.ok((await next).isHeld);
    });

    test("cancelling at the moment of the grant leaves nothing held", async () => {
      await using client = connect(create(direct));
      const random = seededRandom();
      await client.withLock(unique(), () => {});
      const outcomes = new Set<string>();
      // The delay moves towards the grant: it grows after a cancellation and shrinks after a grant.
      for (let round = 0, turns = 1; round < 150 || outcomes.size < 2; round++) {
        const [abort, lock] = [new AbortController(), unique()];
        const attempt = client.acquire(lock, { ttl: "1h", signal: abort.signal }).then(
          (lease) => lease.release(),
          (reason: string) => reason,
        );
        for (let turn = 2 * random() * turns; turn >= 1; turn--) {
          await setImmediate();
        }
        abort.abort("cancelled");
        const outcome = await attempt;
        outcomes.add(outcome);
        turns = outcome === "cancelled" ? Math.min(turns * 1.5, 1e5) : turns / 1.5;
        await waitUntilFree(client, lock);
      }
      assert.deepEqual([...outcomes].sort(), ["cancelled", "released"]);
    });
  });
}

for (const name of ["ioredis", "node-redis"] as const) {
  describe(`${name} sockets`, { skip: noRedis }, () => {
    test("the subscription delivers messages, also after a reconnect", async () => {
      const [connection, channel] = [TRANSPORTS[name](proxied).open(), unique()];
      const events: string[] = [];
      connection.subscribe?.(channel, {
        onMessage: (payload) => events.push(payload),
        onSubscribed: () => events.push("subscribed"),
      });
      await eventually(() => events.length === 1, "the subscription");
      await redis?.command("unplug");
      await redis?.command("plug");
      await eventually(() => events.length === 2, "the second subscription");
      await redis?.command(`admin PUBLISH ${channel} hello`);
      await eventually(() => events.length === 3, "the message");
      assert.deepEqual(events, ["subscribed", "subscribed", "hello"]);
      connection.close?.();
    });

    test("a command is not repeated after a lost connection", async () => {
      const [connection, key] = [TRANSPORTS[name](proxied).open(), unique()];
      const send = (...commands: string[][]) =>
        connection.send(commands, new AbortController().signal);
      const blocked = assert.rejects(send(["INCR", key], ["BLPOP", unique(), "0"]));
      await eventually(
        async () => (await redis?.command(`admin EXISTS ${key}`)) === "1",
        "the INCR",
      );
      await redis?.command("unplug");
      await redis?.command("plug");
      await blocked;
      assert.deepEqual(await send(["INCR", key]), [2]);
      connection.close?.();
    });

    test("an unresponsive socket is replaced", async () => {
      const [connection, abort] = [TRANSPORTS[name](direct).open(), new AbortController()];
      connection.send([["BLPOP", unique(), "0"]], abort.signal).catch(() => {});
      await sleep(1600);
      abort.abort();
      const reply = connection.send([["EXISTS", unique()]], new AbortController().signal);
      assert.deepEqual(await Promise.race([reply, sleep(60_000, "blocked", { ref: false })]), [0]);
      connection.close?.();
    });

    test("the client's database is used, or the call fails", async () => {
      const lock = unique();
      await using third = connect(TRANSPORTS[name](`${direct.replace(/\/\d*$/, "")}/3`));
      await using missing = connect(TRANSPORTS[name](`${direct.replace(/\/\d*$/, "")}/99`));
      await third.acquire(lock);
      await assert.rejects(missing.acquire(lock), { code: "STORE_FAILED", message: /DB index/ });
      assert.equal(await redis?.command(`admin EXISTS ${lock}`), "0");
    });

    test("a wrong password fails without being shown", async () => {
      await using client = connect(TRANSPORTS[name](direct.replace("://", "://unknown:hunter2@")));
      await assert.rejects(client.acquire("x"), (error: Error & { code: string }) => {
        assert.equal(error.code, "STORE_FAILED");
        assert.match(error.message, /WRONGPASS/);
        return !error.message.includes("hunter2");
      });
    });

    test("the process lives while it waits, and exits with an open client", async () => {
      const program = `
        import { connect, ioredisTransport, nodeRedisTransport, onLog } from "leasehold-wasm";
        onLog(() => {}); // the first lease expires
        const [name, url, lock] = process.argv.slice(1);
        const client = connect(name === "ioredis"
          ? ioredisTransport(new (await import("ioredis")).Redis(url, { lazyConnect: true }))
          : nodeRedisTransport((await import("redis")).createClient({ url })));
        await client.acquire(lock, { ttl: "1s", renew: false });
        await client.acquire(lock);
        console.log("acquired");`;
      assert.deepEqual(await runScript(program, [name, direct, unique()]), {
        code: 0,
        out: "acquired\n",
        err: "",
      });
    });
  });
}

// The test process must not end while a test awaits only sockets, which do not keep it alive.
const keepAlive = setInterval(() => {}, 1000);

describe("options", { skip: noRedis }, () => {
  const exists = (key: string) => redis?.command(`admin EXISTS ${key}`);

  test("the prefix defaults to the keyPrefix of ioredis", async () => {
    const [lock, app] = [unique(), new Redis(direct, { lazyConnect: true, keyPrefix: "a&b:" })];
    await using inherited = connect(ioredisTransport(app));
    await using explicit = connect(ioredisTransport(app, { prefix: "c:" }));
    await Promise.all([inherited.acquire(lock), explicit.acquire(lock)]);
    assert.deepEqual([await exists(`a&b:${lock}`), await exists(`c:${lock}`)], ["1", "1"]);
  });

  test("the prefix defaults to the keyPrefix of node-redis", async () => {
    const lock = unique();
    await using client = connect(
      nodeRedisTransport(createClient({ url: direct, keyPrefix: "n:" })),
    );
    await client.acquire(lock);
    assert.equal(await exists(`n:${lock}`), "1");
  });

  test("a URL must agree with its transport", async () => {
    const transport = restTransport({ url: bridgeOf(direct), token: TOKEN, prefix: "a:" });
    const ping = (url: string) => connect(url, { transport }).ping();
    await assert.rejects(ping("redis://main"), { code: "INVALID_INPUT", message: /prefix ""/ });
    await assert.rejects(ping("redis://main/3?prefix=a:"), { message: /database 3/ });
    await ping("redis://main?prefix=a:");
  });

  test("a manager gets a transport for each Redis URL", async () => {
    const urls: string[] = [];
    const transport = (url: string): RedisTransport => (urls.push(url), TRANSPORTS.ioredis(direct));
    const config = {
      stores: { main: { url: "redis://:hunter2@main?prefix=m:" } },
      defaults: { store: "main" },
    };
    await using manager = new Manager(config, { transport });
    const lock = unique();
    await manager.lock(lock).acquire();
    assert.equal(await exists(`m:${lock}`), "1");
    assert.match(urls.join(), /^redis:\/\/[^,]*main:6379[^,]*$/);
    assert.doesNotMatch(urls.join(), /hunter2/);
  });

  test("REST rejects a wrong token, a binary value and a foreign endpoint", async () => {
    const open = (url: string, token = TOKEN) => connect(restTransport({ url, token }));
    await assert.rejects(open(bridgeOf(direct), "wrong").acquire("x"), {
      code: "STORE_FAILED",
      message: /HTTP 401: check the token/,
    });
    const client = open(bridgeOf(direct));
    await assert.rejects(client.election("binary").campaign({ value: BINARY }), {
      code: "UNSUPPORTED",
    });
    await waitUntilFree(client, "binary");
    const echo = await serve((request, response) => response.end(request.headers.authorization));
    await assert.rejects(open(echo).ping(), (error: Error) => {
      assert.match(error.message, /not in the REST protocol/);
      return !error.message.includes(TOKEN);
    });
  });
});

test("unusable arguments are rejected with advice", async () => {
  clearInterval(keepAlive);
  const invalid = (message: RegExp) => ({ code: "INVALID_INPUT", message });
  const app = new Redis({ lazyConnect: true });
  assert.throws(() => connect(app as never), invalid(/ioredisTransport\(redis\)/));
  assert.throws(() => connect(undefined as never), invalid(/memory:\/\//));
  assert.throws(() => nodeRedisTransport(app as never), invalid(/node-redis/));
  assert.throws(() => ioredisTransport("redis://" as never), invalid(/ioredis client/));
  assert.throws(() => restTransport({ url: "redis://host" }), invalid(/https:/));
  assert.throws(
    () => restTransport({ url: "https://host", token: "a\n" }),
    invalid(/^token[^\n]*$/),
  );

  const unsupported = (message: RegExp) => ({ code: "UNSUPPORTED", message });
  const cluster = new Cluster([], { lazyConnect: true });
  assert.throws(() => ioredisTransport(cluster as never), unsupported(/Cluster/));
  const nodes = createCluster({ rootNodes: [] });
  assert.throws(() => nodeRedisTransport(nodes as never), unsupported(/Cluster/));
  assert.throws(() => connect("memory://", { audit: "audit.log" }), unsupported(/audit file/));
  const credentials = () => "token";
  assert.throws(() => connect("redis://host", { credentials }), unsupported(/owns the connection/));
  assert.throws(() => Manager.fromFile("locks.toml"), unsupported(/pass its text/));
  for (const url of ["redis://host", "etcd://host", "sqlite:///locks.db", "sqlite:locks.db"]) {
    await assert.rejects(async () => connect(url).acquire("x"), unsupported(/with a transport/));
  }
});

test("a waiter over HTTP backs off to one request a second", { skip: noRedis }, async () => {
  const [name, times] = [unique(), [] as number[]];
  const counting: typeof fetch = (...call) => (times.push(performance.now()), fetch(...call));
  await using holder = connect(TRANSPORTS.ioredis(direct));
  await using waiter = connect(
    restTransport({ url: bridgeOf(direct), token: TOKEN, fetch: counting }),
  );
  const lease = await holder.acquire(name);
  const waiting = waiter.withLock(name, () => {});
  await eventually(() => times.length >= 13, "the polls");
  await lease.release();
  await waiting;
  // At a constant 100 ms, these requests would take little more than a second.
  assert.ok((times[12] ?? 0) - (times[0] ?? 0) > 2000, String(times));
});
