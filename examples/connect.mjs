/** Connects with the Node package or the WebAssembly package of this checkout. */

import { createRequire } from "node:module";

export async function connect(url, wasm) {
  if (!wasm) {
    return (await import("../node/dist/index.mjs")).connect(url);
  }
  const leasehold = await import("../bindings/wasm/dist/entry/default.js");
  const { Redis } = createRequire(new URL("../bindings/wasm/", import.meta.url))("ioredis");
  const transport = leasehold.ioredisTransport(new Redis(url, { lazyConnect: true }));
  return leasehold.connect(url, { transport });
}
