/** The encoding of cached values, and of the inputs and results of sagas. */

import { encodeBytes, typeError } from "./validate.js";

/** Converts values to bytes and back. It never receives null or undefined, which mean absent. */
export interface Codec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): T;
}

const JSON_CODEC: Codec<unknown> = {
  encode: (value) => new TextEncoder().encode(JSON.stringify(value, requireJson)),
  decode: (bytes) => parseJson(new TextDecoder("utf-8", { fatal: true }).decode(bytes)),
};

/** Like `JSON.parse`, but fails for an integer from another language that it would round. */
function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  // An integer of up to 15 digits is exact.
  const tokens = /\d{16}/.test(text) ? text.match(/"(?:[^"\\]|\\.)*"|[\d.eE+-]+/g) : null;
  if (tokens?.some((token) => /^-?\d{16,}$/.test(token) && String(Number(token)) !== token)) {
    throw new RangeError(
      "the value has an integer that a number cannot hold: store it as a string",
    );
  }
  return value;
}

/** A replacer that rejects what `JSON.parse` would not give back. Undefined properties are dropped. */
function requireJson(this: Record<string, unknown>, key: string): unknown {
  // The replacer's second argument has been through `toJSON` already.
  const value = this[key];
  if (!isJson(value) && (value !== undefined || Array.isArray(this))) {
    throw typeError(
      key === "" ? "the value" : `the value's ${JSON.stringify(key)}`,
      value,
      "a plain object, an array, a string, a finite number, a boolean or null, because " +
        "anything else would change in JSON; convert it, or pass a codec",
    );
  }
  return value;
}

function isJson(value: unknown): boolean {
  if (typeof value !== "object") {
    return typeof value === "string" || typeof value === "boolean" || Number.isFinite(value);
  }
  if (value === null || Array.isArray(value)) {
    return true;
  }
  // The `Object.prototype` of any realm has no prototype itself.
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Checks a `codec` option. The default is JSON in UTF-8. */
export function requireCodec<T>(codec: Codec<T> = JSON_CODEC as Codec<T>): Codec<T> {
  if (typeof codec?.encode !== "function" || typeof codec.decode !== "function") {
    throw typeError("codec", codec, "an object with the methods encode and decode");
  }
  return codec;
}

export function decodeValue<T>(codec: Codec<T>, bytes: Uint8Array | null): T | null {
  return bytes === null ? null : codec.decode(bytes);
}

/** Returns the bytes to store, and the value that every reader gets from them. */
export function encodeValue<T>(
  codec: Codec<T>,
  value: T | null | undefined,
): { bytes: Uint8Array | undefined; decoded: T | null } {
  if (value === null || value === undefined) {
    return { bytes: undefined, decoded: null };
  }
  const bytes = encodeBytes("the encoded value", codec.encode(value));
  // A copy, because a codec may reuse its buffer or return its argument.
  return { bytes, decoded: codec.decode(Uint8Array.from(bytes)) };
}
