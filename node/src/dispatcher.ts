/**
 * Resolves promises and calls listeners for the ids in this thread's completion queue.
 *
 * An awaited operation keeps the process alive, like any pending request. A listener does not, so
 * a process that has no other work exits and releases its locks.
 */

import { addAbortCallback, callIsolated, removeAbortCallback } from "./abort.js";
import type { LeaseId, Operation } from "./native.js";
import {
  createKeepAlive,
  native,
  perThread,
  registerExitHook,
  shareWrites,
  yieldToEventLoop,
} from "./platform.js";

/** After this many operations that finished immediately, the caller yields to the event loop. */
const MAX_IMMEDIATE_COMPLETIONS = 64;
let immediateCompletions = 0;

const state = perThread("dispatcher", () => {
  const table = new native.IdTable(dispatchCompletions);
  const awaited = new Map<number, () => void>();
  const exitHooks = [() => awaited.forEach((_, id) => table.cancel(id as Operation))];
  registerExitHook(() => exitHooks.forEach((hook) => hook()));
  const listeners = new Map<number, () => void>();
  return { table, awaited, exitHooks, listeners, keepAlive: createKeepAlive() };
});
const { awaited, listeners, keepAlive } = state;

/** The operations and leases of this thread. */
export const { table } = state;

/** The functions that run when the process begins to exit. */
export const { exitHooks } = state;

/** Handles all ids that are in the queue now. */
export function dispatchCompletions(): void {
  const ids = table.drain();
  if (ids.length > 1) {
    shareWrites();
  }
  for (const id of ids) {
    const resolve = awaited.get(id);
    if (resolve !== undefined) {
      stopAwaiting(id);
      resolve();
    } else {
      const listener = listeners.get(id);
      if (listener !== undefined) {
        listeners.delete(id);
        callIsolated(listener);
      }
    }
  }
}

/** Whether the queue will report `operation`. The caller must then wait for it before it yields. */
function startedPending(operation: Operation): boolean {
  return operation % 2 === 0;
}

/**
 * Resolves when `operation` finishes, or when one of `signals` aborts, which cancels it. Usually
 * returns no promise if it has finished already.
 */
export function awaitDone(
  operation: Operation,
  signals?: readonly AbortSignal[],
): Promise<void> | undefined {
  if (!startedPending(operation)) {
    return yieldOccasionally();
  }
  return new Promise((resolve) => {
    if (signals === undefined) {
      return startAwaiting(operation, resolve);
    }
    const finish = (): void => {
      signals.forEach((signal) => removeAbortCallback(signal, abort));
      resolve();
    };
    const abort = (): void => {
      stopAwaiting(operation);
      table.cancel(operation);
      finish();
    };
    startAwaiting(operation, finish);
    signals.forEach((signal) => addAbortCallback(signal, abort));
  });
}

/** Calls `listener` later, when `operation` has finished, without keeping the process alive. */
export function onDone(operation: Operation, listener: () => void): void {
  if (startedPending(operation)) {
    listeners.set(operation, listener);
  } else {
    void Promise.resolve(yieldOccasionally()).then(listener);
  }
}

/** Calls `listener` if `lease` is lost, and returns the id for `removeLossListener`. */
export function addLossListener(lease: LeaseId, listener: () => void): number {
  const id = table.notifyLost(lease);
  listeners.set(id, listener);
  return id;
}

export function removeLossListener(id: number): void {
  listeners.delete(id);
}

/** Without this, a loop over an in-process store would run in microtasks and starve other tasks. */
function yieldOccasionally(): Promise<void> | undefined {
  immediateCompletions = (immediateCompletions + 1) % MAX_IMMEDIATE_COMPLETIONS;
  return immediateCompletions === 0 ? yieldToEventLoop() : undefined;
}

function startAwaiting(operation: Operation, resolve: () => void): void {
  awaited.set(operation, resolve);
  if (awaited.size === 1) {
    keepAlive.ref();
  }
}

function stopAwaiting(id: number): void {
  awaited.delete(id);
  if (awaited.size === 0) {
    keepAlive.unref();
  }
}
