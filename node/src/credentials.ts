/** Credentials that change while a client is running. */

import { forwardEvents } from "./event-stream.js";
import { callSync, open, subscribe } from "./messages.js";
import type { Handle } from "./native.js";
import * as protocol from "./protocol.js";

/** A user and password. */
export interface Credentials {
  /** Default: the user in the store's URL. */
  readonly username?: string | undefined;
  /** The password or access token. */
  readonly password: string;
}

/** Returns the current credentials, or only the password. See `ClientOptions.credentials`. */
export type CredentialsProvider = () => string | Credentials | PromiseLike<string | Credentials>;

/** Opens a client that gets its credentials from `provider`, until it is closed or collected. */
export function openWithCredentials(
  parent: Handle,
  spec: protocol.Spec,
  provider: CredentialsProvider,
): Handle {
  if (typeof provider !== "function") {
    // The value may be a password.
    throw new TypeError(`credentials is of type ${typeof provider}: expected a function`);
  }
  const channel = open(parent, protocol.openCredentialsChannel());
  const client = open(channel, spec);
  const requests = subscribe(channel, protocol.credentialsRequests());
  forwardEvents("credentials requests", requests, (event, bytes) => {
    void respond(channel, provider, protocol.toCredentialsRequest(event, bytes).id);
  });
  return client;
}

async function respond(channel: Handle, provider: CredentialsProvider, id: number): Promise<void> {
  try {
    const value = await provider();
    const { username, password }: Credentials =
      typeof value === "string" ? { password: value } : value;
    callSync(channel, protocol.provideCredentials({ id, username, password }));
  } catch (error) {
    const type = error?.constructor?.name || typeof error;
    callSync(channel, protocol.failCredentials({ id, error_type: type }));
  }
}
