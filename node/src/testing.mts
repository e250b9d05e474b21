/** The ES module entry point of `leasehold/testing`. See index.mts. */

export * from "./testing.js";
