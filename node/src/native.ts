/** The interface of the native module. The types are documented in bindings/ffi. */

import type { LostReason } from "./records.js";

/** Methods that fail throw an `Error` whose message is a `Failure` as JSON. */
export interface NativeModule {
  readonly Handle: new () => Handle;
  readonly IdTable: new (wake: () => void) => IdTable;
}

export interface Handle {
  open(name: string, json: string): Handle;
  subscribe(name: string, json: string): Subscription;
  join(other: Handle): Handle;
  traced(tracer: Handle, traceparent: string): Handle;
}

export interface Payload {
  readonly json: string;
  readonly bytes?: Uint8Array;
}

/** The id of an asynchronous call. The table keeps it until its result is taken or it is cancelled. */
export type Operation = number & { readonly kind: "operation" };
/** The id of a lease, which only a `LeaseHandle` keeps. */
export type LeaseId = number & { readonly kind: "lease" };

export interface IdTable {
  drain(): number[];
  size(): number;

  start(handle: Handle, name: string, json: string, bytes: Uint8Array | undefined): Operation;
  acquire(handle: Handle, name: string, json: string, bytes: Uint8Array | undefined): Operation;
  lock(
    handle: Handle,
    name: string,
    options: Handle,
    owner: string | undefined,
    tryOnly: boolean,
  ): Operation;
  ready(subscription: Subscription): Operation;
  cancel(operation: Operation): void;
  takeResponse(operation: Operation): Payload;
  takeLease(operation: Operation): LeaseId | null;

  handle(lease: LeaseId): Handle;
  parts(lease: LeaseId): ArrayLike<LeaseId>;
  name(lease: LeaseId): string;
  fencingToken(lease: LeaseId): number;
  isHeld(lease: LeaseId): boolean;
  anyHeld(lease: LeaseId): boolean;
  setScoped(lease: LeaseId): void;
  remainingSeconds(lease: LeaseId): number;
  lostReason(lease: LeaseId): LostReason | null;
  notifyLost(lease: LeaseId): number;
  release(lease: LeaseId): Operation;
  forget(lease: LeaseId): void;
  finishRelease(release: Operation, lease: LeaseId): string;
  restore(record: string): LeaseId;
}

export interface Subscription {
  tryNext(): Payload | null;
}

/** An error as the native module reports it. */
export interface Failure {
  readonly code: string;
  readonly message: string;
  readonly reason: LostReason | null;
  readonly cycle: readonly string[];
  readonly causes: readonly string[];
}
