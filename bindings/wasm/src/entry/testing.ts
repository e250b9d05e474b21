/**
 * An in-memory store for testing code that uses locks.
 *
 * @module leasehold-wasm/testing
 */

// Instantiates the module in the way that suits the runtime.
import "leasehold-wasm";

export * from "../shared/testing.js";
