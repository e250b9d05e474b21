/** Checks the JavaScript types of arguments. The core validates their values. */

import { InvalidInputError } from "./errors.js";
import type { Duration } from "./options.js";

/** A smaller number is more likely to be seconds, which other languages use, than milliseconds. */
const MIN_NUMERIC_TTL = 100;

/** Describes an argument of the wrong type. A string or an object may hold a password. */
function describe(value: unknown): string {
  if (typeof value === "object" && value !== null) {
    const type: unknown = Object.getPrototypeOf(value)?.constructor?.name;
    return typeof type === "string" && type !== "Object" ? `an instance of ${type}` : "an object";
  }
  const isOpaque = ["string", "symbol", "function"].includes(typeof value);
  return isOpaque ? `a ${typeof value}` : `${value}${typeof value === "bigint" ? "n" : ""}`;
}

/** Quotes a misspelled word, unless it could be a URL with a password. */
function quote(text: string): string {
  return /^[\w .+-]{0,80}$/.test(text) ? `'${text}'` : "'***'";
}

export function typeError(what: string, value: unknown, expected: string): TypeError {
  return new TypeError(`${what} is ${describe(value)}: expected ${expected}`);
}

function valueError(what: string, value: number | string, expected: string): InvalidInputError {
  const shown = typeof value === "string" ? quote(value) : value;
  return new InvalidInputError(`${what} is ${shown}: expected ${expected}`);
}

/** Applies `check` unless the value is absent. */
export function optional<T, R>(
  check: (what: string, value: T) => R,
  what: string,
  value: T | undefined,
): R | undefined {
  return value === undefined ? undefined : check(what, value);
}

/** Encodes a duration for the core, in which a number without a unit means seconds. */
export function encodeDuration(what: string, value: Duration): string {
  if (typeof value === "number") {
    // The core's error would show the number in seconds.
    if (!(value >= 0 && value < Infinity)) {
      throw valueError(what, value, "a finite, non-negative number of milliseconds");
    }
    return String(value / 1000);
  }
  if (typeof value !== "string") {
    throw typeError(what, value, 'milliseconds, or a string such as "30s"');
  }
  if (!Number.isNaN(Number(value))) {
    throw valueError(what, value, 'a number with a unit, such as "30s" or "500ms"');
  }
  return requireString(what, value);
}

/** Encodes a duration for which less than 100 ms is implausible, and would do harm silently. */
export function encodeTtl(what: string, value: Duration): string {
  if (typeof value === "number" && value > 0 && value < MIN_NUMERIC_TTL) {
    throw new InvalidInputError(
      `${what} is ${value}: a number means milliseconds, and must be at least ${MIN_NUMERIC_TTL}; ` +
        `write "${value}s" for seconds, or "${value}ms" if you mean milliseconds`,
    );
  }
  return encodeDuration(what, value);
}

/**
 * Encodes a window, a period or a cache's ttl. Most libraries take those in seconds, and 60 or 3600
 * would be valid milliseconds.
 */
export function encodePeriod(what: string, value: Duration): string {
  if (typeof value === "number" && value > 0 && value < Infinity && value % 1000 !== 0) {
    throw new InvalidInputError(
      `${what} is ${value}: a number means milliseconds, and must be a multiple of 1000; ` +
        `write "${value}s" for seconds, or "${value}ms" if you mean milliseconds`,
    );
  }
  return encodeDuration(what, value);
}

/** Also rejects lone surrogates, which have no UTF-8 encoding. */
export function requireString(what: string, value: string): string {
  if (typeof value !== "string") {
    throw typeError(what, value, "a string");
  }
  if (!value.isWellFormed()) {
    const index = value.search(/\p{Surrogate}/u);
    throw new InvalidInputError(
      `${what} has a lone surrogate at index ${index}, so it is not valid Unicode`,
    );
  }
  return value;
}

export function requireStrings(what: string, values: readonly string[]): string[] {
  if (!Array.isArray(values)) {
    throw typeError(what, values, "an array of strings");
  }
  return values.map((value, index) => requireString(`${what}[${index}]`, value));
}

export function requireName(name: string): string {
  return requireString("the lock name", name);
}

export function encodeBytes(what: string, value: string | Uint8Array): Uint8Array {
  if (typeof value === "string") {
    return new TextEncoder().encode(requireString(what, value));
  }
  if (!(value instanceof Uint8Array)) {
    throw typeError(what, value, "a string or a Uint8Array");
  }
  return value;
}

function integerCheck(min: number, max: number): (what: string, value: number) => number {
  return (what, value) => {
    if (typeof value !== "number") {
      throw typeError(what, value, "an integer");
    }
    if (!Number.isInteger(value) || value < min || value > max) {
      throw valueError(what, value, `an integer from ${min} to ${max}`);
    }
    return value;
  };
}

export const requireInt32 = integerCheck(-(2 ** 31), 2 ** 31 - 1);
export const requireUint32 = integerCheck(0, 2 ** 32 - 1);
export const requireNonNegative = integerCheck(0, Number.MAX_SAFE_INTEGER);
export const requirePositive = integerCheck(1, Number.MAX_SAFE_INTEGER);

export function requireBoolean(what: string, value: boolean): boolean {
  if (typeof value !== "boolean") {
    throw typeError(what, value, "true or false");
  }
  return value;
}

export function requireCallback<T>(callback: T | undefined): T {
  if (typeof callback !== "function") {
    throw typeError("the callback", callback, "a function");
  }
  if (tagOf(callback)?.endsWith("GeneratorFunction")) {
    throw unfinishedWork("is a generator function", "acquire the lock inside it");
  }
  return callback;
}

/** The tags of the iterators whose work happens only when they are read. */
const LAZY_TAGS = new Set(["Generator", "AsyncGenerator", "Iterator Helper"]);

/** Checks the awaited result of a callback that ran under a lease, which is released next. */
export function requireFinished<T>(result: T): T {
  if (typeof result !== "object" || result === null) {
    return result;
  }
  if (LAZY_TAGS.has(tagOf(result) ?? "")) {
    throw unfinishedWork("returned a generator", "read it before returning");
  }
  if (Array.isArray(result) && result.some((item) => typeof item?.then === "function")) {
    throw unfinishedWork("returned an array of promises", "return `Promise.all` of them");
  }
  return result;
}

/** Unlike `instanceof`, the tag also identifies the values of another realm. */
function tagOf(value: object): string | undefined {
  return (value as { [Symbol.toStringTag]?: string })[Symbol.toStringTag];
}

function unfinishedWork(problem: string, fix: string): TypeError {
  return new TypeError(`the callback ${problem}, whose work would run after the release: ${fix}`);
}

/** Rejects the arguments beyond the first `count`, which JavaScript would ignore. */
export function rejectSurplus(callee: string, args: ArrayLike<unknown>, count: number): void {
  for (let index = count; index < args.length; index += 1) {
    const surplus = args[index];
    if (surplus !== undefined) {
      throw new TypeError(
        `${callee} takes at most ${count} argument${count === 1 ? "" : "s"}, but argument ` +
          `${index + 1} is ${describe(surplus)}: ${SURPLUS_FIXES[typeof surplus] ?? "remove it"}`,
      );
    }
  }
}

const SURPLUS_FIXES: Readonly<Record<string, string>> = {
  function: "await the result, or pass the callback to a method such as withLock",
  object: "remove it; the options of a lock belong to acquire or withLock",
};

/** Checks an object whose entries are read. For a `Map` or a promise, there would be none. */
export function requirePlainObject<T extends object>(what: string, value: T): T {
  if (!isPlainObject(value)) {
    throw typeError(what, value, "a plain object");
  }
  return value;
}

function isPlainObject(value: unknown): value is object {
  if (typeof value !== "object" || value === null || Symbol.iterator in value) {
    return false;
  }
  const { then, addEventListener } = value as Record<string, unknown>;
  return typeof then !== "function" && typeof addEventListener !== "function";
}

/**
 * Checks an options object and its `signal`. Unknown keys are rejected, because a misspelled option
 * would otherwise silently get its default.
 */
export function requireOptions<T extends object>(
  options: T | undefined,
  keys: readonly string[],
): T {
  if (options === undefined) {
    return {} as T;
  }
  if (!isPlainObject(options)) {
    throw new TypeError(`options are ${describe(options)}: expected { ${keys.join(", ")} }`);
  }
  for (const key of Object.keys(options)) {
    if (!keys.includes(key)) {
      throw new InvalidInputError(
        `option ${quote(key)} is unknown: expected one of ${keys.join(", ")}`,
      );
    }
  }
  // `instanceof` would reject the signals of other realms and of polyfills.
  const { signal } = options as { signal?: AbortSignal };
  if (signal !== undefined && typeof signal?.addEventListener !== "function") {
    throw typeError("signal", signal, "an AbortSignal");
  }
  return options;
}
