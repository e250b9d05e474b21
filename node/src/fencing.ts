/**
 * Resource-side checks of fencing tokens.
 *
 * A holder can be paused between checking its lease and writing. The resource therefore records the
 * highest token that it has seen, and rejects writes with a lower one. The check and the write must
 * be atomic, so the SQL helpers use one transaction and the Redis helper uses one script.
 */

import { LockLostError } from "./errors.js";
import { Lease } from "./lease.js";
import { ROOT, callSync, open } from "./messages.js";
import { INSPECT } from "./platform.js";
import * as protocol from "./protocol.js";
import type { EtcdCondition, FencingHeader } from "./records.js";
import {
  rejectSurplus,
  requireName,
  requirePositive,
  requireString,
  requireStrings,
  typeError,
} from "./validate.js";

export type { EtcdCondition, FencingHeader };

const constants = callSync(ROOT, protocol.getFencingConstants());

/** The name of the HTTP header that carries a fencing token. */
export const HTTP_HEADER: string = constants.httpHeader;

/** The HTTP status for a request with a stale token: 412 Precondition Failed. */
export const HTTP_STALE: number = constants.httpStaleStatus;

/** The Lua script that `redisCommand` runs. */
export const REDIS_SCRIPT: string = constants.redisScript;

/** A kind of SQL database. `mariadb` is the same as `mysql`. */
export type Vendor = "sqlite" | "postgresql" | "mysql" | "mariadb";

/** A driver's placeholder syntax: `?`, `$1`, `:1` or `:resource`. */
export type ParamStyle = "qmark" | "dollar" | "numeric" | "named";

/**
 * The number of rows that a statement changed, as a driver returns it: a number, `rowCount` (pg),
 * `changes` (SQLite), `affectedRows` (mariadb), or mysql2's `[{ affectedRows }, fields]`.
 */
export type ExecuteResult =
  | number
  | bigint
  | { readonly rowCount: number | null }
  | { readonly changes: number | bigint }
  | { readonly affectedRows: number | bigint }
  | readonly [unknown, ...unknown[]];

/** Runs a statement in the caller's transaction. The values are the resource and the token. */
export type ExecuteFn<T> = (sql: string, values: [string, number]) => T;

/**
 * An SQL table with the highest fencing token of each resource.
 *
 * Call `validate` first, in the same transaction as the writes. Its row lock then blocks newer
 * holders until the commit. This works at any isolation level.
 *
 * @example
 * ```ts
 * const tokens = new fencing.FencingTable("fencing_tokens", "postgresql");
 * await db.query(tokens.createSql); // once, in a migration
 * await db.query("BEGIN");
 * await tokens.validate((sql, values) => db.query(sql, values), "account:42", lease.fencingToken);
 * await db.query("UPDATE account SET balance = balance - 30 WHERE id = 42");
 * await db.query("COMMIT"); // or ROLLBACK after an error
 * ```
 */
export class FencingTable {
  /** Creates the table if it does not exist. On MySQL this commits the open transaction. */
  readonly createSql: string;
  /**
   * The statements to run in order, each with the resource and the token. The last changes one row,
   * or none if the token is stale.
   */
  readonly validateSql: readonly string[];
  /** Deletes the token of a resource, which is its only parameter. */
  readonly removeSql: string;

  /**
   * Creates the statements for a table.
   *
   * @param name - The table's name, optionally as `schema.table`.
   * @param vendor - The kind of database.
   * @param paramStyle - The driver's placeholders. Default: `dollar` for PostgreSQL, and otherwise
   *   `qmark`.
   * @throws `InvalidInputError` if the name is not an SQL identifier.
   */
  constructor(name: string, vendor: Vendor, paramStyle?: ParamStyle) {
    const style = paramStyle ?? (vendor === "postgresql" ? "dollar" : "qmark");
    const request = protocol.fencingTableSql({
      vendor: requireString("vendor", vendor),
      name: requireString("the table name", name),
      param_style: requireString("paramStyle", style),
    });
    const sql = callSync(ROOT, request);
    [this.createSql, this.validateSql, this.removeSql] = [sql.create, sql.validate, sql.remove];
  }

  /**
   * Records a token, unless the resource has seen a higher one. Await it before any write, and roll
   * back after any error.
   *
   * @param execute - Runs a statement in the caller's transaction, and returns its row count.
   * @param resource - The name of what is written, usually the lock's name.
   * @param fencingToken - The lease's token.
   * @throws `LockLostError` (`superseded`) if the token is stale.
   * @throws `TypeError` if `execute` does not return its statement's row count.
   */
  async validate(
    execute: ExecuteFn<ExecuteResult | PromiseLike<ExecuteResult>>,
    resource: string,
    fencingToken: number,
  ): Promise<void> {
    let count = 0;
    for (const sql of this.validateSql) {
      count = changedRows(await execute(sql, parameters(resource, fencingToken)));
    }
    throwIfStale(count, resource, fencingToken);
  }

  /** Validates a token with a blocking driver: `(sql, values) => db.prepare(sql).run(...values)`. */
  validateSync(execute: ExecuteFn<ExecuteResult>, resource: string, fencingToken: number): void {
    let count = 0;
    for (const sql of this.validateSql) {
      count = changedRows(execute(sql, parameters(resource, fencingToken)));
    }
    throwIfStale(count, resource, fencingToken);
  }

  /** @internal */
  [INSPECT](): string {
    return `<FencingTable: ${this.createSql}>`;
  }
}

function parameters(resource: string, fencingToken: number): [string, number] {
  return [requireString("resource", resource), requireToken(fencingToken)];
}

/** Returns a statement's row count, or throws if `result` may be anything else. */
function changedRows(result: unknown): number {
  // Other arrays hold rows, a batch's results, or the id of an inserted row, as in Sequelize.
  const isMysql2 = Array.isArray(result) && result[0]?.affectedRows !== undefined && !result[1];
  const own: unknown = isMysql2 ? result[0] : result;
  const { rowCount, changes, affectedRows, then, emit } = Object(own) as Record<string, unknown>;
  // A statement of the sqlite3 package is an event emitter, and has the count of its previous run.
  if (typeof then === "function" || typeof emit === "function") {
    throw typeError("the statement's result", result, "its row count, after it has finished");
  }
  const count = [own, rowCount, changes, affectedRows].find(
    (value) => typeof value === "number" || typeof value === "bigint",
  );
  if (!(Number(count) >= 0)) {
    throw typeError("the statement's result", result, "the number of changed rows");
  }
  return Number(count);
}

function throwIfStale(count: number, resource: string, fencingToken: number): void {
  if (count !== 0 && count !== 1) {
    throw typeError("the number of changed rows", count, "0 or 1, from the validating statement");
  }
  if (count === 0) {
    const message = `fencing token ${fencingToken} is stale: ${resource} has seen a higher one`;
    throw new LockLostError(message, { reason: "superseded" });
  }
}

/**
 * SQL fragments for a row that stores its own fencing token. `placeholder` stands for the token.
 *
 * With `?`, pass the token twice. If no row changes, the token is stale or the row does not exist.
 *
 * @example
 * ```js
 * const token = new fencing.FencingColumn("fencing_token", "postgresql", "$3");
 * const sql = `UPDATE account SET balance = $1, ${token.setSql} WHERE id = $2 AND ${token.whereSql}`;
 * ```
 */
export class FencingColumn {
  /**
   * The column definition for `CREATE TABLE`. MySQL gets a second column that counts writes, because
   * it would report a repeated write as changing no row.
   */
  readonly definitionSql: string;
  /** The assignment for `UPDATE … SET`. */
  readonly setSql: string;
  /** The condition for `WHERE`. */
  readonly whereSql: string;

  constructor(name: string, vendor: Vendor, placeholder = "?") {
    const request = protocol.fencingColumnSql({
      vendor: requireString("vendor", vendor),
      name: requireString("the column name", name),
      placeholder: requireString("placeholder", placeholder),
    });
    const sql = callSync(ROOT, request);
    [this.definitionSql, this.setSql, this.whereSql] = [
      sql.definitionSql,
      sql.setSql,
      sql.whereSql,
    ];
  }
}

/**
 * Wraps a Redis command so that it runs only if the token is not stale. Do not use ioredis's
 * `keyPrefix`, which misses the wrapped command.
 *
 * @param tokenKey - Stores the highest token, and must never be deleted.
 * @param keys - The command's keys. On a cluster, all keys must be in one slot.
 * @param fencingToken - The lease's token.
 * @param command - The command and its arguments.
 * @returns The arguments for ioredis's `call(...args)` or node-redis's `sendCommand(args)`. Test
 *   their errors with `isStaleTokenError`.
 * @example
 * ```js
 * const key = "{stock}:left";
 * await client.withLock("stock", ({ fencingToken }) => {
 *   const args = fencing.redisCommand("{stock}:token", [key], fencingToken, "DECRBY", key, 3);
 * });
 * ```
 */
export function redisCommand<Command extends readonly (string | number | Uint8Array)[]>(
  tokenKey: string,
  keys: readonly string[],
  fencingToken: number,
  ...command: Command
): ["EVAL", ...(string | Extract<Command[number], Uint8Array>)[]] {
  const args = command.map((arg) => (typeof arg === "number" ? String(arg) : arg)) as string[];
  const allKeys = [requireString("tokenKey", tokenKey), ...requireStrings("keys", keys)];
  const token = String(requireToken(fencingToken));
  return ["EVAL", REDIS_SCRIPT, String(allKeys.length), ...allKeys, token, ...args];
}

/** Returns whether a Redis client's error means that `redisCommand` had a stale token. */
export function isStaleTokenError(error: unknown): boolean {
  return error instanceof Error && error.message.startsWith(constants.redisStaleError);
}

/**
 * Returns the comparison that makes an etcd transaction conditional on a lock in its cluster.
 *
 * @param lease - A lease from an `etcd://` client.
 * @returns A key and the create revision that it has for as long as etcd has the lease.
 * @throws `LockLostError` if the lease has ended.
 * @throws `UnsupportedError` if the lock is in another store.
 * @example
 * ```ts
 * const { key, createRevision } = fencing.etcdCondition(lease);
 * const write = etcd.put("balance").value("70"); // with the package etcd3
 * const { succeeded } = await etcd.if(key, "Create", "==", createRevision).then(write).commit();
 * ```
 */
export function etcdCondition(lease: Lease): EtcdCondition {
  if (!(lease instanceof Lease)) {
    throw typeError("lease", lease, "the lease of one lock");
  }
  return callSync(lease.native.handle(), protocol.getEtcdCondition(), lease.name);
}

/** Returns the value of `HTTP_HEADER` for a lease, such as `1795487746175228; lock=invoice:42`. */
export function formatHeader(lease: Pick<Lease, "name" | "fencingToken">): string {
  const fields = { lock: requireName(lease.name), fencing_token: requireToken(lease.fencingToken) };
  return callSync(ROOT, protocol.formatHeader(fields));
}

/**
 * Parses the value of `HTTP_HEADER`. The server must check that the named lock is the one that
 * protects the resource.
 *
 * @param value - The header's value, from `formatHeader`.
 * @throws `InvalidInputError` if the value is malformed.
 * @example
 * ```js
 * const header = await client.withLock("invoice:42", (lease) => fencing.formatHeader(lease));
 * assert.equal(fencing.parseHeader(header).lock, "invoice:42");
 * ```
 */
export function parseHeader(value: string): FencingHeader {
  return callSync(ROOT, protocol.parseHeader({ value: requireString(HTTP_HEADER, value) }));
}

/**
 * Records the highest fencing token of each resource in memory. The caller must ensure that no other
 * write runs between a validation and its write. For durable resources, use a `FencingTable`.
 */
export class FencingValidator {
  readonly #handle = open(ROOT, protocol.openValidator());

  constructor() {
    rejectSurplus("new FencingValidator", arguments, 0);
  }

  /**
   * Records a token, unless the resource has seen a higher one.
   *
   * @param resource - The name of what is written.
   * @param fencingToken - The lease's token.
   * @throws `LockLostError` (`superseded`) if the token is stale.
   * @example
   * ```js
   * const validator = new fencing.FencingValidator();
   * validator.validate("account:42", 7);
   * assert.throws(() => validator.validate("account:42", 6), { reason: "superseded" });
   * ```
   */
  validate(resource: string, fencingToken: number): void {
    const request = protocol.validateToken({
      resource: requireString("resource", resource),
      fencing_token: requireToken(fencingToken),
    });
    callSync(this.#handle, request);
  }

  /** Deletes the token of a resource that no longer exists. */
  remove(resource: string): void {
    const request = protocol.removeResource({ resource: requireString("resource", resource) });
    callSync(this.#handle, request);
  }
}

function requireToken(fencingToken: number): number {
  return requirePositive("fencingToken", fencingToken);
}
