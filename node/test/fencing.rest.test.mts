/** The JavaScript fencing helpers reject stale writes on real database servers. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { describe, test } from "node:test";

import { LockLostError, connect, fencing } from "leasehold";
import mysql from "mysql2/promise";
import pg from "pg";

import { startDatabase } from "./helpers.mjs";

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

for (const [name, vendor, open, placeholders] of [
  ["postgresql", "postgresql", connectPg, ["$1", "$1"]],
  ["mariadb", "mysql", connectMysql, ["?", "?"]],
] as const) {
  describe(`on ${name}`, async () => {
    const url = await startDatabase(name);
    const skip = typeof url === "string" ? url : false;

    test("FencingTable blocks a stale holder, then rejects it", { skip }, async () => {
      const [first, second] = await Promise.all([open(url as URL), open(url as URL)]);
      const table = new fencing.FencingTable("fences", vendor);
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
      const column = new fencing.FencingColumn("fence", vendor, placeholders[0]);
      await connection.query(`CREATE TABLE account (balance INT, ${column.definitionSql})`);
      await connection.query("INSERT INTO account (balance) VALUES (100)");
      const changed = [];
      for (const value of [7, 7, 6, 8]) {
        const sql = `UPDATE account SET balance = 70, ${column.setSql} WHERE ${column.whereSql}`;
        const response = await connection.query(sql, vendor === "mysql" ? [value, value] : [value]);
        changed.push(
          Array.isArray(response) ? response[0].affectedRows : Object(response).rowCount,
        );
      }
      assert.deepEqual(changed, [1, 1, 0, 1]);
      await connection.end();
    });
  });
}

describe("on etcd", async () => {
  const url = await startDatabase("etcd");
  const skip = typeof url === "string" ? url : false;

  test("a transaction with etcdCondition fails after the loss", { skip }, async () => {
    const { host } = url as URL;
    await using client = connect(`etcd://${host}`);
    const lease = await client.acquire("a", { ttl: "1h" });
    const { key, createRevision } = fencing.etcdCondition(lease);
    const succeeds = (): boolean =>
      execFileSync("etcdctl", ["--endpoints", host, "txn"], {
        input: `create("${key}") = "${createRevision}"\n\nput balance 70\n\n\n`,
        env: { PATH: `${process.env["LEASEHOLD_SERVERS"]}/etcd/bin:${process.env["PATH"]}` },
        encoding: "utf8",
      }).startsWith("SUCCESS");
    assert.ok(succeeds());
    await client.forceRelease("a", { reason: "a test" });
    assert.equal(succeeds(), false);
    await lease.release();
  });
});
