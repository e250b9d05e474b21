/** The shared scenarios over HTTP, where waiters poll. */

import { connect } from "leasehold-wasm";

import { defineScenarios } from "./scenario-runner.mjs";
import { REDIS, TRANSPORTS } from "./stores.mjs";

defineScenarios(REDIS, (url) => connect(url, { transport: TRANSPORTS.rest }));
