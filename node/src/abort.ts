/** Support for `AbortSignal`. */

/** Each signal has one listener for all its callbacks, because Node warns about more than ten. */
const registrations = new WeakMap<AbortSignal, { callbacks: Set<() => void>; listener(): void }>();

/** Throws the reason of an aborted signal. Polyfills may lack `reason` and `throwIfAborted`. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) {
    const { reason } = signal;
    throw reason === undefined
      ? new DOMException("This operation was aborted", "AbortError")
      : reason;
  }
}

export function addAbortCallback(signal: AbortSignal, callback: () => void): void {
  const registration = registrations.get(signal);
  if (registration !== undefined) {
    registration.callbacks.add(callback);
    return;
  }
  const callbacks = new Set([callback]);
  const listener = (): void => callbacks.forEach(callIsolated);
  registrations.set(signal, { callbacks, listener });
  signal.addEventListener("abort", listener, { once: true });
}

/** Aborts `controller` with the reason of `signal`, until the returned function is called. */
export function forwardAbort(
  signal: AbortSignal | undefined,
  controller: AbortController,
): () => void {
  if (signal === undefined) {
    return () => {};
  }
  const abort = (): void => controller.abort(signal.reason);
  if (signal.aborted) {
    abort();
  } else {
    addAbortCallback(signal, abort);
  }
  return () => removeAbortCallback(signal, abort);
}

export function removeAbortCallback(signal: AbortSignal, callback: () => void): void {
  const registration = registrations.get(signal);
  if (registration?.callbacks.delete(callback) && registration.callbacks.size === 0) {
    registrations.delete(signal);
    signal.removeEventListener("abort", registration.listener);
  }
}

/** Calls `callback`, and reports its error as an uncaught exception, as an event target does. */
export function callIsolated(callback: () => void): void {
  try {
    callback();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
