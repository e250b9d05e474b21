/** The shared scenarios, in memory and on Redis with pub/sub. */

import { connect } from "leasehold-wasm";

import { defineScenarios } from "./scenario-runner.mjs";
import { REDIS, TRANSPORTS } from "./stores.mjs";

defineScenarios({ name: "memory", skip: false, url: () => "memory://" }, connect);
defineScenarios(REDIS, (url) => connect(url, { transport: TRANSPORTS.ioredis }));
