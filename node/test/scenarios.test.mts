/** The shared scenarios. */

import { connect } from "leasehold";

import { STORES } from "./helpers.mjs";
import { defineScenarios } from "./scenario-runner.mjs";

STORES.forEach((store) => defineScenarios(store, connect));
