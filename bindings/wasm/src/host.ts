/** The clock, timers and randomness that native/host.rs imports. They use only web standards. */

/** Asynchronous work. After `cancel`, `result` must still settle, so that its callbacks are freed. */
export interface Task {
  readonly result: Promise<unknown>;
  cancel(): void;
}

/** The globals that only some runtimes have. */
const runtime = globalThis as {
  Deno?: { unrefTimer(id: number): void };
  process?: { pid?: number };
  location?: { host?: string };
  setImmediate?(callback: () => void): void;
};

/** The wall clock must fall behind by this much to count as a step. Browsers round both clocks. */
const MIN_BACKWARD_STEP_MS = 250;

/** The highest `Date.now() - performance.now()` since the wall clock last stepped back. */
let skew: number | undefined;
/** The time that the wall clock has counted and `performance.now()` has not. */
let missed = 0;

/**
 * Returns the time since the first call, by the faster of the two clocks. `performance.now()` may
 * stop during system suspend, and `Date.now()` may step back; either alone would prolong a lease.
 */
export function elapsedMillis(): number {
  const wall = Date.now();
  const monotonic = performance.now();
  const current = wall - monotonic;
  if (skew === undefined) {
    [skew, missed] = [current, -monotonic];
  } else if (current > skew) {
    [skew, missed] = [current, missed + current - skew];
  } else if (current < skew - MIN_BACKWARD_STEP_MS) {
    skew = current;
  }
  return monotonic + missed;
}

let lastWallMicros = 0;

/**
 * Returns the wall time. Readings within one millisecond increase, because the victim of a deadlock
 * is the wait that started last.
 */
export function wallMicros(): number {
  const micros = Date.now() * 1000;
  const sameMillisecond = lastWallMicros >= micros && lastWallMicros < micros + 1000;
  return (lastWallMicros = sameMillisecond ? Math.min(lastWallMicros + 1, micros + 999) : micros);
}

export function fillRandom(bytes: Uint8Array<ArrayBuffer>): void {
  crypto.getRandomValues(bytes);
}

/** Sleeps without keeping the process alive. The dispatcher does that while a call is awaited. */
export function sleep(millis: number): Task {
  let resolve!: (value?: unknown) => void;
  const result = new Promise((it) => (resolve = it));
  const timer = setTimeout(resolve, millis) as number | { unref?(): void };
  if (typeof timer === "number") {
    runtime.Deno?.unrefTimer(timer);
  } else {
    timer.unref?.();
  }
  return {
    result,
    cancel() {
      clearTimeout(timer as number);
      resolve();
    },
  };
}

/** Calls `callback` in the next iteration of the event loop. */
export function nextTask(callback: () => void): void {
  (runtime.setImmediate ?? setTimeout)(callback);
}

/** Calls `callback` once the module has returned, because it may hold a mutex now. */
export function defer(callback: () => void): void {
  queueMicrotask(callback);
}

export function hostName(): string {
  return runtime.location?.host ?? "";
}

export function processId(): number {
  return runtime.process?.pid ?? 0;
}

export function reportPanic(message: string): void {
  console.error(`leasehold: internal error: ${message}`);
}
