/**
 * The JavaScript fencing helpers reject stale writes on real databases and a real Redis. The core's
 * tests cover the rules in detail.
 */

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { createConnection } from "node:net";
import { describe, test } from "node:test";
import { inspect } from "node:util";

import { InvalidInputError, LockLostError, connect, fencing } from "leasehold";
import mysql from "mysql2/promise";
import pg from "pg";

import { startDatabase, noRedis, redis } from "./helpers.mjs";

const MAX_TOKEN = Number.MAX_SAFE_INTEGER;

/** A database connection, independent of the driver. */
interface Connection {
  query(sql: string, values?: unknown[]): Promise<fencing.ExecuteResult>;
  rows(sql: string): Promise<number[]>;
  end(): Promise<unknown>;
}

/** Returns the first column as numbers. */
function firstColumn(rows: unknown): number[] {
  return (rows as object[]).map((row) => Number(Object.values(row)[0]));
}

async function connectPg(url: URL): Promise<Connection> {
  const client = new pg.Client(url.href);
  await client.connect();
  return {
    query: (sql, values) => client.query(sql, values),
    rows: async (sql) => firstColumn((await client.query(sql)).rows),
    end: () => client.end(),
  };
}

async function connectMysql(url: URL): Promise<Connection> {
  const connection = await mysql.createConnection(url.href);
  return {
    query: (sql, values) =>
      values === undefined
        ? connection.query<mysql.ResultSetHeader>(sql)
        : connection.execute<mysql.ResultSetHeader>(sql, values as string[]),
    rows: async (sql) => firstColumn((await connection.query(sql))[0]),
    end: () => connection.end(),
  };
}

const superseded = (token: number) => (error: unknown) =>
  error instanceof LockLostError &&
  error.reason === "superseded" &&
  error.message.includes(` ${token} `);

for (const [name, dialect, open, placeholders] of [
  ["postgresql", "postgresql", connectPg, ["$1", "$1"]],
  ["mariadb", "mysql", connectMysql, ["?", "?"]],
] as const) {
  describe(`on ${name}`, async () => {
    const url = await startDatabase(name);
    const skip = typeof url === "string" ? url : false;

    test("FencingTable blocks a stale holder, then rejects it", { skip }, async () => {
      const [first, second] = await Promise.all([open(url as URL), open(url as URL)]);
      const table = new fencing.FencingTable("fences", dialect);
      for (let round = 0; round < 2; round++) {
        await first.query(table.createSql);
      }
      await first.query("CREATE TABLE log (fence BIGINT)");
      const append = async (connection: Connection, token: number): Promise<void> => {
        await connection.query("BEGIN");
        try {
          await table.validate((sql, values) => connection.query(sql, values), "the log", token);
          await connection.query(`INSERT INTO log VALUES (${token})`);
          await connection.query("COMMIT");
        } catch (error) {
          await connection.query("ROLLBACK");
          throw error;
        }
      };
      await append(first, 7);
      await append(first, 7);
      await append(second, 9);
      await append(second, 9);
      await assert.rejects(append(first, 8), superseded(8));
      // The stale holder validates while the new holder's transaction has the row locked.
      await second.query("BEGIN");
      await table.validate((sql, values) => second.query(sql, values), "the log", MAX_TOKEN);
      const staleWrite = assert.rejects(append(first, MAX_TOKEN - 1), superseded(MAX_TOKEN - 1));
      await second.query("INSERT INTO log VALUES (11)");
      await second.query("COMMIT");
      await staleWrite;
      assert.deepEqual(await first.rows("SELECT fence FROM log ORDER BY fence"), [7, 7, 9, 9, 11]);
      await first.query(table.removeSql, ["the log"]);
      await append(first, 1);
      await Promise.all([first.end(), second.end()]);
    });

    test("FencingColumn skips an update with a stale token", { skip }, async () => {
      const connection = await open(url as URL);
      const column = new fencing.FencingColumn("fence", dialect, placeholders[0]);
      await connection.query(`CREATE TABLE account (balance INT, ${column.definitionSql})`);
      await connection.query("INSERT INTO account (balance) VALUES (100)");
      const changed = [];
      for (const value of [7, 7, 6, 8]) {
        const sql = `UPDATE account SET balance = 70, ${column.setSql} WHERE ${column.whereSql}`;
        const response = await connection.query(
          sql,
          dialect === "mysql" ? [value, value] : [value],
        );
        changed.push(
          Array.isArray(response) ? response[0].affectedRows : Object(response).rowCount,
        );
      }
      assert.deepEqual(changed, [1, 1, 0, 1]);
      await connection.end();
    });
  });
}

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

test("the SQL follows the dialect and the parameter style", () => {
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
