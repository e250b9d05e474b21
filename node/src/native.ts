/** The interface of the native module. The types are documented in bindings/ffi. */

import type { LostReason, ReleaseStatus } from "./records.js";

/** Methods that fail throw an `Error` whose message is a `Failure` as JSON. */
export interface NativeModule {
  readonly Handle: new () => Handle;
  readonly CompletionQueue: new (wake: () => void) => CompletionQueue;
}

export interface Handle {
  open(name: string, json: string): Handle;
  start(name: string, json: string, bytes: Uint8Array | undefined): Operation;
  acquire(name: string, json: string, bytes: Uint8Array | undefined): Operation;
  lock(name: string, options: Handle, owner: string | undefined, tryOnly: boolean): Operation;
  subscribe(name: string, json: string): Subscription;
  join(other: Handle): Handle;
  traced(tracer: Handle, traceparent: string): Handle;
}

export interface Payload {
  readonly json: string;
  readonly bytes?: Uint8Array;
}

export interface Operation {
  notify(queue: CompletionQueue, id: number): boolean;
  takeResponse(): Payload;
  takeStatus(): ReleaseStatus;
  takeLease(): LeaseHandle | null;
  cancel(): void;
}

export interface LeaseHandle {
  handle(): Handle;
  parts(): LeaseHandle[];
  name(): string;
  fencingToken(): number;
  isHeld(): boolean;
  anyHeld(): boolean;
  setScoped(): void;
  remainingSeconds(): number;
  lostReason(): LostReason | null;
  notifyLost(queue: CompletionQueue, id: number): void;
  release(): Operation;
}

export interface Subscription {
  ready(): Operation;
  tryNext(): Payload | null;
}

export interface CompletionQueue {
  drain(): number[];
}

/** An error as the native module reports it. */
export interface Failure {
  readonly code: string;
  readonly message: string;
  readonly reason: LostReason | null;
  readonly cycle: readonly string[];
  readonly causes: readonly string[];
}
