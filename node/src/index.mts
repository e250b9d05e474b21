/** The ES module entry point. It re-exports the CommonJS module, so that each class exists once. */

export * from "./index.js";
