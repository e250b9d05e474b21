/**
 * An in-memory store for testing code that uses locks.
 *
 * @packageDocumentation
 */

// Instantiates the module in the way that suits the runtime.
import "leasehold-wasm";

export * from "../shared/testing.js";
