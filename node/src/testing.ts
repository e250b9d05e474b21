/**
 * An in-memory store for testing code that uses locks.
 *
 * @module leasehold/testing
 */

import { checkMethods } from "./checked-methods.js";
import { type ClientOptions, openClient } from "./client-base.js";
import { Client } from "./client.js";
import { dispatchCompletions } from "./dispatcher.js";
import { ROOT, callSync, open } from "./messages.js";
import type { Duration } from "./options.js";
import * as protocol from "./protocol.js";
import { encodeDuration, rejectSurplus, requireBoolean, requireName } from "./validate.js";

/**
 * An in-memory store whose clock can be advanced, and whose failures can be simulated. Time also
 * passes normally. JavaScript's timers are not affected.
 *
 * @example
 * ```js
 * const store = new TestStore();
 * const lease = await store.client().acquire("invoice:42");
 * store.lose("invoice:42");
 * assert.ok(lease.signal.aborted);
 * ```
 */
export class TestStore {
  readonly #handle = open(ROOT, protocol.openTestStore());

  constructor() {
    rejectSurplus("new TestStore", arguments, 0);
  }

  /** Creates a client. The clients of one store exclude each other, like separate processes. */
  client(options?: ClientOptions): Client {
    return new Client(
      openClient(this.#handle, options, (client) => protocol.connectTestStore({ client })),
    );
  }

  /**
   * Skips time. The renewals and expiries in between happen before this returns.
   *
   * @param duration - The time to skip, in milliseconds, up to 365 days.
   * @example
   * ```js
   * const store = new TestStore();
   * const lease = await store.client().acquire("job", { ttl: "30s", renew: false });
   * store.advance("1m");
   * assert.equal(lease.lostReason, "expired");
   * ```
   */
  advance(duration: Duration): void {
    callSync(this.#handle, protocol.advance({ duration: encodeDuration("duration", duration) }));
    dispatchCompletions();
  }

  /** Ends all leases of a lock immediately, as `"revoked"`, and returns whether there was one. */
  lose(name: string): boolean {
    const wasHeld = callSync(this.#handle, protocol.lose({ name: requireName(name) }), name);
    dispatchCompletions();
    return wasHeld;
  }

  /**
   * Starts or ends an outage, during which the store is unavailable. Holders lose their leases at
   * their deadlines.
   */
  setOutage(outage: boolean): void {
    callSync(this.#handle, protocol.setOutage({ outage: requireBoolean("outage", outage) }));
  }
}

checkMethods(TestStore, Object, { client: 1, advance: 1, lose: 1, setOutage: 1 });
