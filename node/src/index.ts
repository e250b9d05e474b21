/**
 * Distributed locks with leases and fencing tokens.
 *
 *     import { connect } from "leasehold";
 *
 *     const client = connect("redis://localhost");
 *     await client.withLock("invoice:42", { ttl: "30s", wait: "5s" }, async (lease) => {
 *       await save(row, { token: lease.fencingToken, signal: lease.signal });
 *     });
 *
 * Durations are milliseconds, or strings such as "30s".
 *
 * @module leasehold
 */

import "./checked-methods.js";

export { AdaptiveTtl } from "./adaptive-ttl.js";
export type { AdaptiveLock, AdaptiveLockOptions } from "./adaptive-ttl.js";
export { Batcher, type BatcherOptions } from "./batcher.js";
export { Cache, type CacheLoader, type CacheOptions } from "./cache.js";
export type {
  ClientOptions,
  ForceReleaseOptions,
  ListOptions,
  LockEventStream,
} from "./client-base.js";
export { Client } from "./client.js";
export { connect, defaultUrl } from "./connect.js";
export type { Codec } from "./codec.js";
export type { Config, LockConfig } from "./config.js";
export { CountDownLatch } from "./count-down-latch.js";
export type { CountDownLatchOptions } from "./count-down-latch.js";
export type { Credentials, CredentialsProvider } from "./credentials.js";
export { DoubleBarrier } from "./double-barrier.js";
export type { BarrierCallback, BarrierGuard, EnterOptions } from "./double-barrier.js";
export { Election } from "./election.js";
export type {
  CampaignOptions,
  LeaderCallback,
  LeaderObserver,
  LeaderValue,
  Leadership,
  TryCampaignOptions,
} from "./election.js";
export {
  CancelledError,
  DeadlockError,
  ForkedError,
  InternalError,
  InvalidInputError,
  LoadFailedError,
  LockError,
  LockLostError,
  LockTimeoutError,
  QueueFullError,
  ShutDownError,
  StateLostError,
  StoreFailedError,
  StoreUnavailableError,
  UnsupportedError,
} from "./errors.js";
export type { LockErrorOptions } from "./errors.js";
export * as fencing from "./fencing.js";
export { Job } from "./job.js";
export type { JobCallback, JobOptions, RunOnceOptions, Tick } from "./job.js";
export type { Lease } from "./lease.js";
export { Lock } from "./lock.js";
export type { LockCallback } from "./lock.js";
export { Manager } from "./manager.js";
export type { MetricsOptions } from "./metrics.js";
export type { LockLike, LockSpec, MultiLease, MultiLockCallback } from "./multi-lock.js";
export type {
  AbortOptions,
  Duration,
  LockOptions,
  OnUnavailable,
  TryOptions,
  WaitOptions,
} from "./options.js";
export { Owner } from "./owner.js";
export { type MetricsRegistry, registerMetrics } from "./prom-client.js";
export { type DecideOptions, RateLimiter, type RateLimiterOptions } from "./rate-limiter.js";
export type {
  ClientInfo,
  DeadlockStats,
  Distribution,
  HolderInfo,
  JobRun,
  JobStatus,
  Leader,
  LockEvent,
  LockEventKind,
  LockInfo,
  LockMode,
  LockStats,
  LockUsage,
  LogEvent,
  LogLevel,
  LostReason,
  RateDecision,
  ReleaseRequest,
  ReleaseStatus,
  RequestReleaseResult,
  RequestReleaseStatus,
  SagaLock,
  SagaState,
  Stats,
  StoreHealth,
  StoreLockInfo,
  TtlEstimate,
  WaiterInfo,
} from "./records.js";
export { Service } from "./registry.js";
export type {
  RegisterOptions,
  Registration,
  ServiceInstance,
  ServiceMetadata,
  ServiceWatcher,
} from "./registry.js";
export type { ReleaseRequestStream, RequestReleaseOptions } from "./release-request.js";
export type { RetryPolicy } from "./retry.js";
export { PermanentFailure } from "./outcome.js";
export { RwLock } from "./rwlock.js";
export { Saga } from "./saga.js";
export type { SagaContext, SagaOptions, SagaRetry, SagaStatus, SagaStep } from "./saga.js";
export type { RunContext, TryResult } from "./scope.js";
export { Semaphore } from "./semaphore.js";
