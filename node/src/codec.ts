/** The encoding of cached values, and of the inputs and results of sagas. */

import { encodeBytes, typeError } from "./validate.js";

/** Converts values to bytes and back. It never receives null or undefined, which mean absent. */
export interface Codec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): T;
}

const JSON_CODEC: Codec<unknown> = {
  encode(value) {
    const text = JSON.stringify(value) as string | undefined;
    if (text === undefined) {
      throw typeError("the value", value, "a value that JSON can represent");
    }
    return new TextEncoder().encode(text);
  },
  decode: (bytes) => JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes)),
};

/** Checks a `codec` option. The default is JSON in UTF-8. */
export function requireCodec<T>(codec: Codec<T> = JSON_CODEC as Codec<T>): Codec<T> {
  if (typeof codec?.encode !== "function" || typeof codec.decode !== "function") {
    throw typeError("codec", codec, "an object with the methods encode and decode");
  }
  return codec;
}

export function encodeValue<T>(
  codec: Codec<T>,
  value: T | null | undefined,
): Uint8Array | undefined {
  return value === null || value === undefined
    ? undefined
    : encodeBytes("the encoded value", codec.encode(value));
}
