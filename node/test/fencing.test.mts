/**
 * The JavaScript fencing helpers reject stale writes with common drivers and a real Redis. The core's
 * tests cover the rules in detail.
 */

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { createConnection } from "node:net";
import { test } from "node:test";
import { inspect } from "node:util";

import { InvalidInputError, LockLostError, connect, fencing } from "leasehold";

import { noRedis, redis } from "./helpers.mjs";

const MAX_TOKEN = Number.MAX_SAFE_INTEGER;

const superseded = (token: number) => (error: unknown) =>
  error instanceof LockLostError &&
  error.reason === "superseded" &&
  error.message.includes(` ${token} `);

test("validateSync accepts the result formats of common drivers", () => {
  const table = new fencing.FencingTable("fences", "sqlite");
  const calls: unknown[] = [];
  const driverReturning = (response: fencing.ExecuteResult) => (sql: string, values: unknown[]) => {
    calls.push([sql, values]);
    return response;
  };
  for (const changed of [
    1,
    1n,
    { changes: 1 },
    { changes: 1n },
    { rowCount: 1 },
    { affectedRows: 1 },
  ]) {
    table.validateSync(driverReturning(changed), "a", 7);
  }
  table.validateSync(driverReturning([{ affectedRows: 1 }, undefined]), "a", 7);
  assert.deepEqual(calls[0], [table.validateSql[0], ["a", 7]]);
  for (const unchanged of [0, 0n, { changes: 0 }, { rowCount: 0 }, { affectedRows: 0 }]) {
    assert.throws(() => table.validateSync(driverReturning(unchanged), "a", 7), superseded(7));
  }
  const withoutCount = [undefined, null, {}, [], "1", { rowCount: null }, NaN, -1];
  const unfinished = [Promise.resolve(1), Object.assign(new EventEmitter(), { changes: 1 })];
  // An inserted id with a count of 0, a batch's results, and a total of changes.
  const ofOtherStatements = [[1, 0], [{ rowCount: 1 }, { rowCount: 0 }], 2];
  for (const invalid of [...withoutCount, ...unfinished, ...ofOtherStatements]) {
    const execute = driverReturning(invalid as fencing.ExecuteResult);
    assert.throws(() => table.validateSync(execute, "a", 7), TypeError);
  }
});

test("the SQL follows the vendor and the parameter style", () => {
  for (const [style, resource, token] of [
    ["qmark", "?", "?"],
    ["dollar", "$1", "$2"],
    ["numeric", ":1", ":2"],
    ["named", ":resource", ":fence"],
  ] as const) {
    const table = new fencing.FencingTable("f", "postgresql", style);
    assert.ok(table.validateSql[0]?.includes(`SELECT ${resource}, ${token} WHERE`));
    assert.equal(table.removeSql, `DELETE FROM f WHERE resource = ${resource}`);
  }
  assert.equal(new fencing.FencingTable("f", "mariadb").validateSql.length, 2);
  assert.match(
    inspect(new fencing.FencingTable("f", "sqlite")),
    /^<FencingTable: CREATE TABLE IF NOT EXISTS f /,
  );
  assert.equal(new fencing.FencingColumn("fence", "sqlite").whereSql, "fence <= ?");
});

test("FencingValidator rejects a stale token", () => {
  const validator = new fencing.FencingValidator();
  for (const token of [7, 7, 9, MAX_TOKEN]) {
    validator.validate("a", token);
  }
  validator.validate("b", 1);
  assert.throws(() => validator.validate("a", MAX_TOKEN - 1), LockLostError);
  validator.remove("a");
  validator.validate("a", 1);
});

test("the HTTP header round-trips", async () => {
  assert.deepEqual([fencing.HTTP_HEADER, fencing.HTTP_STALE], ["Leasehold-Fence", 412]);
  const client = connect("memory://");
  await client.withLock("größe 1;2", (lease) => {
    const value = fencing.formatHeader(lease);
    assert.match(value, /^\d+; lock=[ -:<-~]+$/);
    assert.deepEqual(fencing.parseHeader(value), {
      lock: "größe 1;2",
      fencingToken: lease.fencingToken,
    });
  });
  await client.close();
});

test("invalid arguments are rejected", () => {
  // Bypasses the type checker, as a JavaScript caller can.
  const untyped = (value: unknown): never => value as never;
  for (const call of [
    () => new fencing.FencingTable("a; DROP TABLE b", "sqlite"),
    () => new fencing.FencingTable("a", untyped("oracle")),
    () => new fencing.FencingTable("a", "sqlite", untyped("QMARK")),
    () => new fencing.FencingColumn("a b", "mysql"),
    () => fencing.parseHeader("7"),
    () => fencing.parseHeader("9007199254740992; lock=a"),
    () => fencing.parseHeader("0; lock=a"),
    () => fencing.formatHeader({ name: "a", fencingToken: 0 }),
    () => new fencing.FencingValidator().validate("a", -1),
    () => new fencing.FencingValidator().validate("a", 0),
    () => new fencing.FencingValidator().validate("a", 2 ** 53),
    () => fencing.redisCommand("f", [], -1, "PING"),
    () => fencing.redisCommand("f", [], 0, "PING"),
    () => new fencing.FencingTable("a", "sqlite").validateSync(() => 1, "a", 0),
    () => new fencing.FencingTable("a", "sqlite").validateSync(() => 1, "a", 2 ** 53),
  ]) {
    assert.throws(call, InvalidInputError, call.toString());
  }
  for (const call of [
    () => new fencing.FencingTable(untyped(7), "sqlite"),
    () => new fencing.FencingValidator().validate("a", untyped("7")),
    () => new fencing.FencingValidator().validate("a", 0.5),
    () => new fencing.FencingValidator().validate(untyped(null), 7),
  ]) {
    assert.throws(
      call,
      (error) => error instanceof TypeError || error instanceof InvalidInputError,
    );
  }
});

/** Sends one command to Redis. Returns the reply, or throws if the reply is an error. */
async function sendCommand(args: readonly (string | Buffer)[]): Promise<string> {
  const { hostname, port } = new URL(redis?.direct ?? "");
  const socket = createConnection(Number(port), hostname);
  socket.write(`*${args.length}\r\n`);
  for (const arg of args) {
    socket.write(`$${Buffer.byteLength(arg)}\r\n`);
    socket.write(arg);
    socket.write("\r\n");
  }
  let response = "";
  for await (const chunk of socket) {
    response += String(chunk);
    if (response.endsWith("\r\n") && !/^\$\d+\r\n$/.test(response)) {
      break;
    }
  }
  if (response.startsWith("-")) {
    throw new Error(response.slice(1).trim());
  }
  return response.replace(/^\$\d+\r\n|^[:+]/, "").trim();
}

test("redisCommand rejects a stale token", { skip: noRedis }, async () => {
  const sell = (token: number, count: number): Promise<string> =>
    sendCommand(
      fencing.redisCommand(
        "{stock}:fence",
        ["{stock}:left"],
        token,
        "DECRBY",
        "{stock}:left",
        count,
      ),
    );
  await sendCommand(["SET", "{stock}:left", "10"]);
  assert.deepEqual([await sell(7, 1), await sell(7, 1), await sell(MAX_TOKEN, 1)], ["9", "8", "7"]);
  await assert.rejects(sell(MAX_TOKEN - 1, 1), fencing.isStaleTokenError);
  assert.equal(await sendCommand(["GET", "{stock}:left"]), "7");
  assert.equal(await sendCommand(["GET", "{stock}:fence"]), String(MAX_TOKEN));
  // Other Redis errors are not stale-token errors.
  await assert.rejects(
    sendCommand(fencing.redisCommand("{stock}:fence", [], MAX_TOKEN, Buffer.from("NOSUCH"))),
    (error) => !fencing.isStaleTokenError(error),
  );
});
