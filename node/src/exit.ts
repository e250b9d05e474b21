/**
 * Stops renewal when the process begins to exit. The release itself comes later, in native/exit.rs, when
 * no worker and no pending file operation can run under a lock any more. Node may wait for its thread pool
 * indefinitely before that, and must not keep the locks meanwhile.
 *
 * No handler of a signal is installed: what Ctrl-C does is the program's to say.
 */

import { isMainThread } from "node:worker_threads";

import { native } from "./native.js";

// A test runner may load this module many times in one process, but its binary once. Another copy of the
// package has a binary of its own, with locks of its own to give back.
const mark = Symbol.for("leasehold.exit");
if (isMainThread && !(mark in native)) {
  Object.defineProperty(native, mark, { value: true });
  // Jest gives what it runs a `process` of its own, whose listeners never hear of the end.
  const { process } = native.realm();
  // Ours is none of those that a program may have added too often.
  const most = process.getMaxListeners();
  process.setMaxListeners(most === 0 ? 0 : most + 1);
  process.on("exit", () => native.beginExit());
}
