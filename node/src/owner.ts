/** The identity for reentrancy and deadlock detection. */

import { InvalidInputError } from "./errors.js";
import { typeError } from "./validate.js";

/**
 * The identity of one unit of work, from `client.newOwner()`. Reentrancy and deadlock detection use
 * it, and never the asynchronous context. Another process can recreate it with `new Owner(id)`.
 */
export class Owner {
  /** An unsigned 128-bit integer. */
  readonly id: bigint;

  constructor(id: bigint) {
    if (typeof id !== "bigint") {
      throw typeError("the owner's id", id, "a bigint");
    }
    if (id < 0n || id >= 1n << 128n) {
      throw new InvalidInputError(`the owner's id is ${id}: expected 128 bits, unsigned`);
    }
    this.id = id;
  }
}

export function encodeOwner(what: string, owner: Owner): string {
  if (!(owner instanceof Owner)) {
    throw typeError(what, owner, "an Owner from client.newOwner()");
  }
  return owner.id.toString(16);
}

export function decodeOwner(hex: string): Owner {
  return new Owner(BigInt(`0x${hex}`));
}
