/** Creates clients. */

import { type ClientOptions, openClient } from "./client-base.js";
import { Client } from "./client.js";
import { InvalidInputError } from "./errors.js";
import { ROOT, callSync } from "./messages.js";
import { environmentUrl } from "./platform.js";
import * as protocol from "./protocol.js";
import { rejectSurplus, requireString, typeError } from "./validate.js";

/**
 * Creates a client of a store. It connects on first use; call `ping()` to check the store.
 *
 * Without arguments it uses `LEASEHOLD_URL`, or else the SQLite file
 * `~/.local/state/leasehold/locks.db`, which only excludes this user's processes on this host.
 *
 * @param args - The store's URL, and optionally the client's options. A URL is one such as
 *   `redis://host`, `postgres://user@host/db`, `sqlite:///path`, `memory://name` (shared within the
 *   process) or `memory://` (private).
 * @throws `InvalidInputError` if the URL or an option is invalid.
 * @throws `UnsupportedError` if this version lacks the store.
 * @throws `TypeError` for `connect(undefined)`, so that an unset variable cannot select the SQLite
 *   file.
 * @example
 * ```js
 * const locks = connect("memory://");
 * await locks.ping();
 * await locks.close();
 * ```
 */
export function connect(...args: [] | [url: string, options?: ClientOptions | undefined]): Client {
  rejectSurplus("connect", args, 2);
  const [url, options] = args.length === 0 ? [defaultUrl()] : args;
  if (typeof url !== "string") {
    throw typeError("the store URL", url, "a string, or no argument for the default store");
  }
  const createSpec = (client: protocol.ClientSpec): protocol.Spec =>
    protocol.connect({ url: requireString("the store URL", url), client });
  return new Client(openClient(ROOT, options, createSpec));
}

/**
 * Returns the URL that `connect()` uses, so that it can be combined with options. Throws
 * `InvalidInputError` if `LEASEHOLD_URL` is empty.
 */
export function defaultUrl(): string {
  const url = environmentUrl();
  if (url === "") {
    throw new InvalidInputError(
      "LEASEHOLD_URL is empty: set it to a store URL, or unset it to lock on this host only",
    );
  }
  return url ?? callSync(ROOT, protocol.defaultUrl({ ignore_environment: true }));
}
