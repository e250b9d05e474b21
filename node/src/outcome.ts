/** Runs the callback of a job, a cache or a saga, and reports its outcome. The core decides the rest. */

import type { LeaseBase } from "./lease-base.js";
import { call } from "./messages.js";
import { formatValue } from "./platform.js";
import * as protocol from "./protocol.js";
import { type Callback, type RunContext, runWithContext } from "./scope.js";
import { requireFinished } from "./validate.js";

/** Throw this from a saga's action or compensation to skip its remaining attempts. */
export class PermanentFailure extends Error {
  override readonly name = "PermanentFailure";
}

/** Calls `callback` under `lease`, and reports how it ended. Rejects with its error or `encode`'s. */
export async function runAndReport<L extends LeaseBase, T>(
  lease: L,
  signal: AbortSignal | undefined,
  callback: Callback<RunContext<L>, T>,
  encode: (value: T) => Uint8Array | undefined = () => undefined,
): Promise<void> {
  let value: T;
  try {
    value = await runWithContext(lease, signal, callback);
  } catch (error) {
    const permanent = error instanceof PermanentFailure;
    const request = signal?.aborted
      ? protocol.reportCancelled()
      : protocol.reportError({ error: thrown(error), permanent });
    return reportFailure(lease, request, error);
  }
  let bytes: Uint8Array | undefined;
  try {
    bytes = encode(requireFinished(value));
  } catch (error) {
    return reportFailure(lease, protocol.reportUnencodable({ error: thrown(error) }), error);
  }
  await call(lease.native.handle(), protocol.reportValue({ value: bytes }), lease.name);
}

/** Sends `request`, and rejects with `error`, which a failure of the report must not mask. */
export async function reportFailure(
  lease: LeaseBase,
  request: protocol.Request<void>,
  error: unknown,
): Promise<never> {
  await call(lease.native.handle(), request).catch(() => undefined);
  throw error;
}

/** Describes what a callback threw. */
export function thrown(error: unknown): protocol.Thrown {
  // `instanceof` would miss the errors of other realms.
  const { name, message, constructor } = Object(error) as Partial<Error>;
  if (typeof name !== "string" || typeof message !== "string") {
    const text = typeof error === "string" ? error : formatValue(error);
    return { type_name: typeof error, message: text.toWellFormed() };
  }
  // A subclass often leaves the name at "Error".
  const type = (name === "Error" && constructor?.name) || name;
  return { type_name: type.toWellFormed(), message: message.toWellFormed() };
}
