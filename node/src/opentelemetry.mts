/** The ES module entry point of `leasehold/opentelemetry`. See index.mts. */

export * from "./opentelemetry.js";
