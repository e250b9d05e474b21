/**
 * Owns a lease's entry in the native table.
 *
 * A release replaces the entry with a short text, so that an ordinary cycle leaves nothing for a
 * finalizer. Any other entry is removed when its handle is garbage-collected.
 */

import { table } from "./dispatcher.js";
import type { Handle, LeaseId, Operation } from "./native.js";
import { emitWarning } from "./platform.js";
import type { ReleaseStatus } from "./records.js";

const unreachableParts = new FinalizationRegistry<LeaseId>((id) => table.forget(id));
const unreachable = new FinalizationRegistry<LeaseId>((id) => {
  const name = table.anyHeld(id) ? table.name(id) : undefined;
  table.forget(id);
  if (name !== undefined) {
    emitWarning(
      "LEASEHOLD_UNREACHABLE_LEASE",
      `the lease of lock ${JSON.stringify(name)} is unreachable but was never released; ` +
        "the lock stays held until maxHold or the end of the process",
    );
  }
});

export class LeaseHandle {
  /** The id, or the text of a released lease. */
  #entry: LeaseId | string;

  constructor(id: LeaseId, registry = unreachable) {
    this.#entry = id;
    registry.register(this, id, this);
  }

  /** The id, which is valid until the caller's next `await`. */
  get id(): LeaseId {
    if (typeof this.#entry === "string") {
      this.#entry = table.restore(this.#entry);
      unreachable.register(this, this.#entry);
    }
    return this.#entry;
  }

  /** Returns the handle that accepts messages about this lease. */
  handle(): Handle {
    return table.handle(this.id);
  }

  /** Returns a handle for each lease of a multi-lease. */
  parts(): LeaseHandle[] {
    return Array.from(table.parts(this.id), (id) => new LeaseHandle(id, unreachableParts));
  }

  /** Returns the status of a finished release, and removes the entry if a text can replace it. */
  finishRelease(release: Operation): ReleaseStatus {
    const result = table.finishRelease(release, this.id);
    if (!result.startsWith("released ")) {
      return result as ReleaseStatus;
    }
    this.#entry = result;
    unreachable.unregister(this);
    return "released";
  }
}
