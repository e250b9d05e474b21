/** The entry point for Node, Deno, Bun, browsers and bundlers. */

import "./load-embedded.js";

export * from "../index.js";
