/**
 * Waiting for the native half: one mailbox for this thread, whose numbers arrive an array at a time.
 *
 * A call that somebody awaits keeps the process alive, as any pending request does. What may be told
 * of a lease does not: a program that has nothing else to do ends, and its locks are given back.
 */

// Not the global one, which is a browser's in jsdom and Electron, and a test's where it fakes the time.
import { setImmediate, setInterval } from "node:timers";

import { throwIfAborted } from "./convert.js";
import { Word, native } from "./native.js";
import type { Attempt, Call, Mailbox, Work } from "./native.js";
import { fromFailure } from "./errors.js";
import type { ReleaseState } from "./plain.js";

/** Whoever wants to hear of a loss. Held weakly: a registry must not keep a forgotten lease. */
export interface Listener {
  lost(): void;
}

/** What is to be called when a signal is aborted, and the one listener that does. */
interface Aborts {
  readonly all: Set<() => void>;
  readonly listener: () => void;
}

/** What all instances of this module in a thread share. */
interface Office {
  readonly awaited: Map<number, (word: number) => void>;
  readonly listeners: Map<number, WeakRef<Listener>>;
  /** Where the native half puts the numbers that it was given. */
  readonly mailbox: Mailbox;
  /** Does nothing but exist, while a call is awaited: the mailbox itself keeps nothing alive. */
  readonly alive: NodeJS.Timeout;
  lastKey: number;
}

/** Those of each signal that somebody waits with. */
const aborts = new WeakMap<AbortSignal, Aborts>();
// A test runner may load this module many times in one thread, but its binary once. A mailbox and a timer
// keep the instance that made them until the end: the first one's serve all, so that the others can go.
const mark = Symbol.for("leasehold.post");
const office: Office = ((native as { [mark]?: Office })[mark] ??= {
  awaited: new Map(),
  listeners: new Map(),
  mailbox: new native.Mailbox(arrived),
  alive: setInterval(() => {}, 2 ** 30).unref(),
  lastKey: 0,
});
const { awaited, listeners, alive } = office;
export const mailbox: Mailbox = office.mailbox;

/** So many calls in a row may be done at once. */
const AT_ONCE = 64;
let atOnce = 0;
// Taken now: a test may fake the time later.
const later = setImmediate;

/** A number that was given to nobody yet. */
export function newKey(): number {
  return ++office.lastKey;
}

/** The result of `call`. */
export async function finish<T>(call: Call<T>, lock?: string): Promise<T> {
  // What is there at once is given from here, for the sake of the error's stack.
  const pending = done(call);
  if (pending !== undefined) {
    await pending;
  }
  const value = call.value();
  const failure = value === null ? call.failure() : null;
  if (failure !== null) {
    throw fromFailure(failure, lock);
  }
  return value as T;
}

/** The result of a `call` that only waits, which ends when one of `signals` is aborted. */
export async function waited<T>(
  call: Call<T>,
  lock: string,
  signals: readonly (AbortSignal | undefined)[],
): Promise<T> {
  await settled(call, signals);
  signals.forEach(throwIfAborted);
  return finish(call, lock);
}

/** Gives the lease of `attempt` back, which has begun when this returns; what became of it. */
export async function release(attempt: Attempt, lock: string): Promise<ReleaseState> {
  const key = newKey();
  const word = attempt.release(mailbox, key) ?? (await told(key));
  if (word === Word.released) {
    return "released";
  }
  const released = mailbox.released(key);
  if (released !== null && typeof released !== "string") {
    throw fromFailure(released, lock);
  }
  // Without an answer nothing was ever held.
  return released ?? "lost";
}

/**
 * Resolves when `work` is done, or as soon as one of `signals` is aborted, which cancels it: a word of
 * `Word` or another number. Nothing, where it is done.
 */
export function settled(
  work: Attempt | Call<unknown>,
  signals: readonly (AbortSignal | undefined)[],
): Promise<number> | undefined {
  const key = newKey();
  return work.notify(mailbox, key) ? come(key, work, signals) : turn();
}

/**
 * What to wait for where a call was done at once: nothing, and now and then for a turn of the event loop.
 * A loop over locks of a store in this process goes on in microtasks alone, and would keep all else waiting.
 */
export function turn(): Promise<number> | undefined {
  atOnce = (atOnce + 1) % AT_ONCE;
  return atOnce === 0 ? new Promise((resolve) => later(resolve, 0)) : undefined;
}

/** The same for `work` that was given `key` when it began. */
export function come(
  key: number,
  work: Attempt | Call<unknown>,
  signals: readonly (AbortSignal | undefined)[],
): Promise<number> {
  if (signals.every((signal) => signal === undefined)) {
    return told(key);
  }
  return new Promise((resolve) => {
    const end = (word: number): void => {
      signals.forEach((signal) => signal && offAbort(signal, abort));
      resolve(word);
    };
    const abort = (): void => {
      rest(key);
      work.cancel();
      end(0);
    };
    expect(key, end);
    signals.forEach((signal) => signal && onAbort(signal, abort));
  });
}

/**
 * Has `abort` called when `signal` is aborted, by the one listener of all who wait with it: Node warns of
 * more than ten.
 */
function onAbort(signal: AbortSignal, abort: () => void): void {
  const known = aborts.get(signal);
  if (known !== undefined) {
    known.all.add(abort);
    return;
  }
  const all = new Set([abort]);
  const listener = (): void => all.forEach(callAlone);
  aborts.set(signal, { all, listener });
  signal.addEventListener("abort", listener, { once: true });
}

/** Has `abort` no longer called. */
function offAbort(signal: AbortSignal, abort: () => void): void {
  const known = aborts.get(signal);
  if (known?.all.delete(abort) === true && known.all.size === 0) {
    aborts.delete(signal);
    signal.removeEventListener("abort", known.listener);
  }
}

/** Calls `abort` as if it were a listener of its own: what it throws keeps no other from its call. */
function callAlone(abort: () => void): void {
  try {
    abort();
  } catch (error) {
    process.nextTick(() => {
      throw error;
    });
  }
}

/** Has `listener` told when the lease of `attempt` is lost; the number to give to `forget`. */
export function listen(attempt: Attempt, listener: Listener): number {
  const key = newKey();
  listeners.set(key, new WeakRef(listener));
  attempt.onLost(mailbox, key);
  return key;
}

/** Has `listener` told when `work` is done; that keeps the process no more alive than a lease does. */
export function hear(work: Work, listener: Listener): void {
  const key = newKey();
  if (work.notify(mailbox, key)) {
    listeners.set(key, new WeakRef(listener));
  } else {
    queueMicrotask(() => listener.lost());
  }
}

/** Tells a listener nothing any more. */
export function forget(key: number): void {
  listeners.delete(key);
}

/** Resolves when `work` is done; nothing, where it is, or a `turn`. */
function done(work: Work): Promise<number> | undefined {
  const key = newKey();
  return work.notify(mailbox, key) ? told(key) : turn();
}

/** Resolves when `key` arrives, with the word beside it. */
function told(key: number): Promise<number> {
  return new Promise((resolve) => expect(key, resolve));
}

function expect(key: number, resolve: (word: number) => void): void {
  awaited.set(key, resolve);
  if (awaited.size === 1) {
    alive.ref();
  }
}

/** No longer expects `key`. */
function rest(key: number): void {
  awaited.delete(key);
  if (awaited.size === 0) {
    alive.unref();
  }
}

function arrived(numbers: number[]): void {
  for (const number of numbers) {
    const word = number % 8;
    const key = (number - word) / 8;
    const resolve = awaited.get(key);
    if (resolve !== undefined) {
      rest(key);
      resolve(word);
    } else if (key === 0) {
      mailbox.forgotten().forEach(warn);
    } else {
      const listener = listeners.get(key)?.deref();
      listeners.delete(key);
      listener?.lost();
    }
  }
}

/** Reports a lease that was garbage-collected while it was held. */
function warn(lock: string): void {
  const message =
    `the lease of lock ${JSON.stringify(lock)} is unreachable but was never released; ` +
    "the lock stays held until maxHold or the end of the process";
  process.emitWarning(message, {
    type: "LeaseWarning",
    code: "LEASEHOLD_FORGOTTEN",
  });
}
