/** Instantiates the module from an import, because Workers cannot compile WebAssembly at run time. */

import { setContextCheck } from "../connector.js";
import { initSync } from "../generated/leasehold.js";
// @ts-expect-error: the runtime provides a `WebAssembly.Module` as the default export.
import module from "../generated/leasehold_bg.wasm";
import { InvalidInputError } from "../shared/errors.js";

initSync({ module });

// Workers cancel a request's timers when it ends, so a client that outlived its request would no
// longer renew leases. A signal belongs to the request that created it, which reveals such a client.
setContextCheck(() => {
  const { signal } = new AbortController();
  return () => {
    try {
      signal.throwIfAborted();
    } catch {
      throw new InvalidInputError(
        "this client belongs to another request; on Cloudflare Workers, call connect() in each request",
      );
    }
  };
});
