/** Runs testkit/scenarios/*.json. The WebAssembly package shares this file. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { LockError, Owner, connect } from "leasehold";
import type {
  Client,
  BarrierGuard,
  CountDownLatch,
  Leader,
  Leadership,
  Lease,
  MultiLease,
  Lock,
  LockOptions,
  LeaderObserver,
  RateLimiterOptions,
  Registration,
  ServiceInstance,
  ServiceWatcher,
} from "leasehold";

import {
  TEST_TIMEOUT,
  REPO_ROOT,
  TARGET_DIR,
  scaled,
  waitUntilFree,
  waitForWaiters,
  redis,
  leaderValue,
} from "./helpers.mjs";
import type { Store } from "./helpers.mjs";
import { runRecipeStep } from "./scenario-recipes.mjs";

/** The needs of scenarios that each store does not meet. */
const LACKS: Record<string, string[]> = { memory: ["proxy", "processes"], sqlite: ["proxy"] };

const SCENARIO_DIR = join(REPO_ROOT, "testkit", "scenarios");

/**
 * Redis runs all scenarios. The package has no logic of its own for a store, so the other stores run
 * only one group, except in a soak run.
 */
function filesFor(store: Store): string[] {
  const all = readdirSync(SCENARIO_DIR).filter(
    (name) => name.endsWith(".json") && name !== "schema.json",
  );
  return store.name === "redis" ? all : scaled(["exclusion.json"], all);
}

export interface Step {
  readonly do: string;
  readonly who?: string;
  readonly client?: 1 | 2;
  readonly lock?: string;
  readonly locks?: readonly string[];
  readonly value?: string;
  readonly latch?: number;
  readonly parties?: number;
  readonly ttl?: number;
  readonly wait?: number;
  readonly renew?: boolean;
  readonly max_hold?: number;
  readonly min_hold?: number;
  readonly max_queue?: number;
  readonly on_unavailable?: LockOptions["onUnavailable"];
  readonly priority?: number;
  readonly note?: string;
  readonly read?: boolean;
  readonly permits?: number;
  readonly capacity?: number;
  readonly owner?: number;
  readonly min?: number;
  readonly count?: number;
  readonly holder?: string | null;
  readonly waiting?: number;
  readonly order?: readonly string[];
  readonly deadlock_priority?: number;
  readonly url?: string;
  readonly batched?: boolean;
  readonly period?: number;
  readonly cron?: string;
  readonly function?: string;
  readonly algorithm?: RateLimiterOptions["algorithm"];
  readonly expect?: string | boolean | number | readonly string[];
}

class Runner {
  readonly #clients: readonly [Client, Client];
  readonly #leases = new Map<string, Lease | MultiLease>();
  readonly #observers = new Map<string, LeaderObserver>();
  readonly #watchers = new Map<string, ServiceWatcher>();
  readonly #tickets = new Map<string, string>();
  readonly #releaseRequests = new Map<string, Promise<string>>();
  readonly #started = new Map<string, { abort: AbortController; outcome: Promise<string> }>();

  readonly #url: string;
  readonly #processes = new Map<string, ChildProcess>();

  /** Opens two clients for `url`. On Redis, the first one connects through the fault proxy. */
  constructor(url: string, open: (url: string) => Client) {
    this.#url = url;
    const first = redis === undefined ? url : url.replace(redis.direct, redis.url);
    this.#clients = [open(first), open(url)];
  }

  async step(step: Step): Promise<void> {
    const { lock = "", who = "", expect } = step;
    const observer = this.#clients[1];
    switch (step.do) {
      case "acquire":
      case "try":
      case "register":
        return assert.equal(await this.#acquire(step), expect);
      case "start": {
        const abort = new AbortController();
        const outcome = this.#acquire(step, abort.signal);
        return void this.#started.set(who, { abort, outcome });
      }
      case "outcome":
        return assert.equal(await this.#started.get(who)?.outcome, expect);
      case "cancel":
        return this.#started.get(who)?.abort.abort("cancelled");
      case "release":
        return assert.equal(await this.#lease(who).release(), expect);
      case "extend":
        return assert.equal(
          await resultCode(() => this.#lease(who).extend(millis(step.ttl) ?? 0)),
          expect,
        );
      case "downgrade":
        return assert.equal(await resultCode(() => this.#singleLease(who).downgrade()), expect);
      case "upgrade":
        return assert.equal(await resultCode(() => this.#singleLease(who).upgrade()), expect);
      case "proclaim": {
        const leadership = this.#lease(who) as Leadership;
        return assert.equal(await resultCode(() => leadership.proclaim(step.value ?? "")), expect);
      }
      case "leave": {
        const guard = this.#lease(who) as BarrierGuard;
        return assert.equal(await resultCode(() => guard.leave({ wait: step.wait })), expect);
      }
      case "each":
        return assert.deepEqual(await this.#tryAcquireEach(step), expect);
      case "observe":
        return void this.#observers.set(who, this.#client(step).election(lock).observe());
      case "change":
        return this.#waitForLeader(step);
      case "leader":
        return assert.ok(
          this.#matchesLeader(step, await this.#client(step).election(lock).leader()),
        );
      case "count_down":
        return assert.equal(
          await numberOrCode(() => this.#latch(step).countDown(step.count)),
          expect,
        );
      case "count":
        return assert.equal(await numberOrCode(() => this.#latch(step).count()), expect);
      case "mode":
        return assert.equal(this.#singleLease(who).mode, expect);
      case "degraded":
        return assert.equal(this.#singleLease(who).degraded, expect);
      case "fencing_token": {
        const read = async () => this.#singleLease(who).fencingToken;
        return assert.equal(
          await read().then(
            () => "ok",
            (error: LockError) => error.code,
          ),
          expect,
        );
      }
      case "epoch": {
        const epoch = this.#singleLease(who).epoch;
        const token = this.#fencingToken(step.holder);
        return token === undefined ? assert.equal(epoch, undefined) : assert.ok(epoch! >= token);
      }
      case "resize": {
        const semaphore = this.#client(step).semaphore(lock, step.capacity ?? 0);
        return assert.equal(await resultCode(() => semaphore.resize(step.permits ?? 0)), expect);
      }
      case "request_release": {
        const options = { reason: step.note ?? "", gracePeriod: `${step.wait ?? 0}ms` };
        const status = this.#client(step)
          .requestRelease(lock, options)
          .then(
            (result) => result.status as string,
            (error: unknown) => (error instanceof LockError ? error.code : String(error)),
          );
        return void this.#releaseRequests.set(who, status);
      }
      case "release_requested":
        return assert.equal(
          (await this.#singleLease(who).releaseRequests().next()).value?.reason,
          step.note,
        );
      case "request_result":
        return assert.equal(await this.#releaseRequests.get(who), expect);
      case "force_release": {
        const token = who === "" ? undefined : this.#singleLease(who).fencingToken;
        return assert.equal(
          await observer.forceRelease(lock, { fencingToken: token, reason: "a test" }),
          expect,
        );
      }
      case "check":
        return assert.equal(
          await resultCode(() => this.#lease(who).check(millis(step.min))),
          expect,
        );
      case "held":
        return assert.equal(this.#lease(who).isHeld, expect);
      case "lost": {
        const { signal } = this.#lease(who);
        await sleep(TEST_TIMEOUT, null, { signal }).catch(() => null);
        return assert.equal(this.#lease(who).lostReason, expect);
      }
      case "queued":
        return waitForWaiters(observer, lock, step.count);
      case "free":
        return waitUntilFree(observer, lock);
      case "inspect": {
        const {
          holders: [holder],
          waiterCount: waiting,
        } = await observer.inspect(lock);
        assert.deepEqual(
          [holder?.fencingToken, waiting],
          [this.#fencingToken(step.holder), step.waiting],
        );
        return assert.equal(holder?.client.note, step.note ?? holder?.client.note);
      }
      case "fencing_tokens": {
        const tokens = (step.order ?? []).map((name) => this.#singleLease(name).fencingToken);
        return tokens.forEach((token, n) => assert.ok(n === 0 || token > Number(tokens[n - 1])));
      }
      case "holders": {
        const { holders, holderCount } = await observer.inspect(lock);
        const expected = (step.order ?? []).map((name) => this.#fencingToken(name));
        assert.deepEqual(holders.map((it) => it.fencingToken).sort(), expected.sort());
        return assert.equal(holderCount, expected.length);
      }
      case "detach": {
        const detach = async () => this.#tickets.set(who, await this.#singleLease(who).detach());
        return assert.equal(await resultCode(detach), expect);
      }
      case "resume": {
        const ticket = `${this.#tickets.get(step.holder ?? "")}${step.value ?? ""}`;
        const result = await resultCode(async () => {
          this.#leases.set(who, await this.#client(step).resume(ticket));
          assert.equal(this.#fencingToken(who), this.#fencingToken(step.holder));
        });
        return assert.equal(result === "ok" ? "held" : result, expect);
      }
      case "set_metadata": {
        const update = () => (this.#lease(who) as Registration).setMetadata(metadata(step));
        return assert.equal(await resultCode(update), expect);
      }
      case "instances": {
        const instances = await this.#client(step).service(lock).instances();
        return assert.deepEqual(instances.map(describeInstance), expect);
      }
      case "watch":
        return void this.#watchers.set(who, this.#client(step).service(lock).watch());
      case "watched":
        return this.#waitForInstances(step);
      case "shutdown":
        return void (await this.#client(step).close(200));
      case "partition":
        return void (await redis?.command("black-hole"));
      case "heal":
        return void (await redis?.command("heal"));
      case "process":
        return void this.#processes.set(who, await this.#spawnHolder(step));
      case "kill": {
        const child = this.#processes.get(who);
        const exited = once(child ?? assert.fail(`${who} is not a process`), "exit");
        child?.kill("SIGKILL");
        return void (await exited);
      }
      case "connect":
        return assert.equal(await resultCode(() => connect(step.url ?? "")), expect);
      default:
        return assert.deepEqual(await runRecipeStep(this.#client(step), step), expect);
    }
  }

  /** Starts a process that acquires the lock or waits for it (testkit/src/bin/holder.rs). */
  async #spawnHolder({ lock = "", ttl = 30_000, expect }: Step): Promise<ChildProcess> {
    const child = spawn(join(TARGET_DIR, "debug", "holder"), [this.#url, lock, String(ttl)]);
    child.stderr.pipe(process.stderr);
    if (expect === "held") {
      for await (const line of createInterface(child.stdout)) {
        if (line.startsWith("granted")) {
          return child;
        }
      }
      assert.fail("the holder process exited without acquiring the lock");
    }
    return child;
  }

  async close(): Promise<void> {
    await redis?.command("heal");
    this.#processes.forEach((child) => child.kill("SIGKILL"));
    await Promise.all(this.#clients.map((client) => client.close(200)));
  }

  async #acquire(step: Step, signal?: AbortSignal): Promise<string> {
    const { lock = "", who = "", wait, renew, max_hold: maxHold, priority, note } = step;
    const ttl = millis(step.ttl);
    const owner = step.owner === undefined ? undefined : new Owner(BigInt(step.owner));
    const common: LockOptions = {
      ttl,
      renew,
      maxHold: millis(maxHold),
      minHold: millis(step.min_hold),
      onUnavailable: step.on_unavailable,
      note,
      owner,
      signal,
    };
    const client = this.#client(step);
    const createLock = (name: string): Lock => {
      if (step.permits !== undefined) {
        return client.semaphore(name, step.capacity ?? 0).permits(step.permits);
      }
      return step.read === true ? client.rwlock(name).read() : client.lock(name);
    };
    const waitOptions = {
      ...common,
      wait,
      priority,
      deadlockPriority: step.deadlock_priority,
      maxQueue: step.max_queue,
    };
    const acquire = async (): Promise<Lease | MultiLease | null> => {
      if (step.do === "register") {
        return client.service(lock).register({ id: who, metadata: metadata(step), ttl, wait });
      }
      if (step.batched === true) {
        return step.do === "try"
          ? client.batcher().tryAcquire(lock, common)
          : client.batcher().acquire(lock, waitOptions);
      }
      if (step.value !== undefined) {
        const [election, { value }] = [client.election(lock), step];
        return step.do === "try"
          ? election.tryCampaign({ ...common, value })
          : election.campaign({ ...waitOptions, value });
      }
      if (step.parties !== undefined) {
        return client.doubleBarrier(lock, step.parties).enter({ ttl, note, wait, signal });
      }
      if (step.locks !== undefined) {
        const locks = step.locks.map(createLock);
        return step.do === "try"
          ? client.tryAcquireAll(locks, common)
          : client.acquireAll(locks, waitOptions);
      }
      return step.do === "try"
        ? createLock(lock).tryAcquire(common)
        : createLock(lock).acquire(waitOptions);
    };
    try {
      if (step.latch !== undefined) {
        await this.#latch(step).wait({ wait, signal });
        return "ok";
      }
      const lease = await acquire();
      if (lease !== null) {
        this.#leases.set(who, lease);
      }
      return lease === null ? "busy" : "held";
    } catch (error) {
      return error instanceof LockError ? error.code : String(error);
    }
  }

  /** Returns the outcome for each lock, or an error code if the whole call fails. */
  async #tryAcquireEach(step: Step): Promise<readonly string[] | string> {
    const { locks = [], who, ttl } = step;
    try {
      const results = await this.#client(step).tryAcquireEach(locks, { ttl: millis(ttl) });
      return results.map((result, index) => {
        if (result.status === "fulfilled") {
          this.#leases.set(`${who}.${locks[index]}`, result.value);
          return "held";
        }
        const { code } = result.reason as LockError;
        return code === "LOCK_TIMEOUT" ? "busy" : code;
      });
    } catch (error) {
      return error instanceof LockError ? error.code : String(error);
    }
  }

  /**
   * Waits until the observer reports the leader that the step expects. Other values are skipped,
   * because an observer may coalesce changes or report a gap between two leaders.
   */
  async #waitForLeader(step: Step): Promise<void> {
    const observer = this.#observers.get(step.who ?? "");
    for (;;) {
      const { value = null } =
        (await observer?.next()) ?? assert.fail(`${step.who} is not an observer`);
      if (this.#matchesLeader(step, value)) {
        return;
      }
    }
  }

  async #waitForInstances({ who = "", order }: Step): Promise<void> {
    const watcher = this.#watchers.get(who) ?? assert.fail(`${who} is not a watcher`);
    for (;;) {
      const instances = (await watcher.next()).value ?? assert.fail("the watcher has ended");
      if (instances.map(describeInstance).join() === order?.join()) {
        return;
      }
    }
  }

  #matchesLeader({ holder, value }: Step, leader: Leader | null): boolean {
    const actual = leader === null ? [] : [leader.fencingToken, leaderValue(leader)];
    return actual.join() === (holder == null ? "" : [this.#fencingToken(holder), value].join());
  }

  #latch(step: Step): CountDownLatch {
    return this.#client(step).countDownLatch(
      step.lock ?? "",
      step.latch ?? assert.fail("the step has no `latch` field"),
    );
  }

  #client({ client = 1 }: Step): Client {
    return this.#clients[client - 1] as Client;
  }

  #lease(who: string): Lease | MultiLease {
    const lease = this.#leases.get(who);
    assert.ok(lease, `${who} has no lease`);
    return lease;
  }

  #singleLease(who: string): Lease {
    return this.#lease(who) as Lease;
  }

  #fencingToken(who: string | null | undefined): number | undefined {
    return who == null ? undefined : this.#singleLease(who).fencingToken;
  }
}

const metadata = ({ value = "" }: Step) => ({ value });
const describeInstance = (it: ServiceInstance) => `${it.id}=${it.metadata["value"]}`;

/** Adds the unit, because a numeric ttl below 100 is rejected. */
function millis(ttl: number | undefined): string | undefined {
  return ttl === undefined ? undefined : `${ttl}ms`;
}

/** Returns the result of `action`, or the code of the error that it throws. */
async function numberOrCode(action: () => Promise<number>): Promise<number | string> {
  let value = 0;
  const status = await resultCode(async () => (value = await action()));
  return status === "ok" ? value : status;
}

/** Returns "ok", or the code of the error that `action` throws. */
async function resultCode(action: () => unknown): Promise<string> {
  try {
    await action();
    return "ok";
  } catch (error) {
    return error instanceof LockError ? error.code : String(error);
  }
}

/**
 * Defines the tests of one store, whose clients `open` creates. Each scenario that passes is recorded
 * under `language`, for the table in FEATURES.md.
 */
export function defineScenarios(store: Store, open: (url: string) => Client): void {
  describe(store.name, { skip: store.skip }, () => {
    for (const file of filesFor(store)) {
      const { scenarios } = JSON.parse(readFileSync(join(SCENARIO_DIR, file), "utf8")) as {
        scenarios: { name: string; needs?: string[]; steps: Step[] }[];
      };
      const lacks = LACKS[store.name] ?? [];
      const applicable = scenarios.filter(
        ({ needs }) => !needs?.some((need) => lacks.includes(need)),
      );
      for (const { name, steps } of applicable) {
        test(name, async () => {
          const runner = new Runner(
            store.name === "memory" ? `memory://${crypto.randomUUID()}` : store.url(),
            open,
          );
          try {
            for (const [index, step] of steps.entries()) {
              await runner.step(step).catch((cause: unknown) => {
                throw new Error(`${file}: step ${index + 1}: ${JSON.stringify(step)}`, { cause });
              });
            }
          } finally {
            await runner.close();
          }
        });
      }
    }
  });
}
