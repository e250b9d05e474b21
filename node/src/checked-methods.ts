/**
 * Makes each public method reject two mistakes that JavaScript lets pass: a surplus argument, as in
 * `client.lock(name, options)`, and a call without its object, as in `promise.finally(lease.release)`.
 *
 * `Function.length` does not count default and rest parameters, so the counts are listed here. The
 * compiler rejects a list that lacks a method or has a wrong count.
 */

import { AdaptiveLock, AdaptiveTtl } from "./adaptive-ttl.js";
import { Batcher } from "./batcher.js";
import { Cache } from "./cache.js";
import { ClientBase } from "./client-base.js";
import { Client } from "./client.js";
import { CountDownLatch } from "./count-down-latch.js";
import { BarrierGuard, DoubleBarrier } from "./double-barrier.js";
import { Election, Leadership } from "./election.js";
import { FencingTable, FencingValidator } from "./fencing.js";
import { Job } from "./job.js";
import { LeaseBase } from "./lease-base.js";
import { Lease } from "./lease.js";
import { Lock } from "./lock.js";
import { Manager } from "./manager.js";
import { RateLimiter } from "./rate-limiter.js";
import { Registration, Service } from "./registry.js";
import { RwLock } from "./rwlock.js";
import { Saga } from "./saga.js";
import { Semaphore } from "./semaphore.js";
import { rejectSurplus } from "./validate.js";

type Method = (...args: never[]) => unknown;
type Class<T> = Function & { readonly prototype: T };

/** The methods that only this package calls. */
type Internal =
  "collectMetrics" | "encode" | "lostError" | "markEnded" | "startRelease" | "takeStatus";

/** The number of parameters of each public method that `T` adds to `Base`. */
type ParameterCounts<T, Base> = {
  readonly [
    K in Exclude<keyof T & string, keyof Base | Internal> as T[K] extends Method ? K : never
  ]: T[K] extends (...args: infer A) => unknown ? Required<A>["length"] : never;
};

/** @internal */
export function checkMethods<T, Base>(
  type: Class<T>,
  _base: Class<Base>,
  counts: ParameterCounts<T, Base>,
): void {
  const prototype = type.prototype as Record<string, Method>;
  for (const [name, count] of Object.entries<number>(counts as Record<string, number>)) {
    const method = prototype[name]!;
    const callee = `${name}()`;
    const checked = function (this: unknown, ...args: never[]): unknown {
      if (!(this instanceof type)) {
        throw new TypeError(`${callee} was called without its object: pass \`() => x.${callee}\``);
      }
      rejectSurplus(callee, args, count);
      return method.apply(this, args);
    };
    prototype[name] = Object.defineProperty(checked, "name", { value: name });
  }
}

checkMethods(ClientBase, Object, {
  inspect: 1,
  isLocked: 1,
  forceRelease: 2,
  requestRelease: 2,
  events: 1,
  metricsText: 0,
  stats: 0,
  close: 1,
});
checkMethods(Client, ClientBase, {
  acquire: 2,
  tryAcquire: 2,
  withLock: 3,
  tryWithLock: 3,
  resume: 2,
  withResumed: 3,
  acquireAll: 2,
  tryAcquireAll: 2,
  tryAcquireEach: 2,
  withLocks: 3,
  lock: 1,
  rwlock: 1,
  semaphore: 2,
  election: 1,
  countDownLatch: 3,
  doubleBarrier: 2,
  rateLimiter: 4,
  scheduled: 3,
  runOnce: 4,
  lastRun: 2,
  cache: 2,
  saga: 3,
  service: 1,
  batcher: 1,
  deadlockStats: 0,
  newOwner: 0,
  ping: 0,
  list: 2,
});
checkMethods(Manager, ClientBase, {
  lock: 1,
  rwlock: 1,
  semaphore: 1,
  holder: 1,
  list: 2,
  revoke: 2,
  health: 0,
  usage: 1,
  listUsage: 0,
});

checkMethods(Lock, Object, { acquire: 1, tryAcquire: 1, withLock: 2, tryWithLock: 2 });
checkMethods(RwLock, Object, { read: 0, write: 0 });
checkMethods(Semaphore, Object, { permits: 1, resize: 1 });
checkMethods(Batcher, Object, { acquire: 2, tryAcquire: 2, withLock: 3, tryWithLock: 3 });
checkMethods(AdaptiveTtl, Object, { wrap: 1, recordHold: 1, recordWait: 1, estimate: 0 });
checkMethods(AdaptiveLock, Object, { acquire: 1, withLock: 2 });

checkMethods(LeaseBase, Object, {
  onLost: 1,
  check: 1,
  extend: 1,
  touch: 0,
  cancelMinHold: 0,
  release: 0,
});
checkMethods(Lease, LeaseBase, {
  releaseRequests: 1,
  onReleaseRequested: 1,
  downgrade: 0,
  upgrade: 0,
  detach: 0,
});

checkMethods(Election, Object, {
  campaign: 1,
  tryCampaign: 1,
  withLeadership: 2,
  leader: 1,
  observe: 1,
});
checkMethods(Leadership, Lease, { proclaim: 1, resign: 0 });
checkMethods(CountDownLatch, Object, { countDown: 1, count: 0, wait: 1 });
checkMethods(DoubleBarrier, Object, { enter: 1, withBarrier: 2 });
checkMethods(BarrierGuard, Lease, { leave: 1 });
checkMethods(Service, Object, { register: 1, instances: 1, watch: 1 });
checkMethods(Registration, Lease, { setMetadata: 1 });
checkMethods(FencingTable, Object, { validate: 3, validateSync: 3 });
checkMethods(FencingValidator, Object, { validate: 2, remove: 1 });

checkMethods(Job, Object, { stop: 0, cancel: 0 });
checkMethods(RateLimiter, Object, { tryAcquire: 2, decide: 2, acquire: 2, peek: 2, reset: 0 });
checkMethods(Cache, Object, {
  getOrCompute: 3,
  wrap: 2,
  writeThrough: 3,
  get: 2,
  set: 2,
  invalidate: 1,
});
checkMethods(Saga, Object, { run: 3, resume: 2, retry: 2, recover: 1, status: 2, list: 1 });
