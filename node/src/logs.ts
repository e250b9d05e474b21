/** Forwards the core's log events to the platform's logging. */

import { exitHooks } from "./dispatcher.js";
import { forwardEvents } from "./event-stream.js";
import { ROOT, callSync, subscribe } from "./messages.js";
import { perThread, publishLog } from "./platform.js";
import * as protocol from "./protocol.js";

/** Starts forwarding, unless this thread already does. */
export function forwardLogs(): void {
  perThread("logs", () => {
    const subscription = subscribe(ROOT, protocol.logs());
    const { flush } = forwardEvents("log events", subscription, (event, bytes) =>
      publishLog(protocol.toLogEvent(event, bytes)),
    );
    exitHooks.push(() => {
      callSync(ROOT, protocol.flushLogs());
      flush();
    });
    return subscription;
  });
}
