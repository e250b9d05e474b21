/** The entry point for Cloudflare Workers. */

import "./load-workerd.js";

export * from "../index.js";
