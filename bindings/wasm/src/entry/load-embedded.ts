/**
 * Instantiates the module from a string. This needs no file system, `fetch`, top-level `await` or
 * bundler plugin, so it works in every bundle.
 */

import base64 from "../generated/base64.js";
import { initSync } from "../generated/leasehold.js";
import { decodeBase64 } from "../transports/base64.js";

initSync({ module: decodeBase64(base64) });
