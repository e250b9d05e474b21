/** Forwards the core's log events to the platform's logging. */

import { forwardEvents } from "./event-stream.js";
import { ROOT, subscribe } from "./messages.js";
import { perThread, publishLog } from "./platform.js";
import * as protocol from "./protocol.js";

/** Starts forwarding, unless this thread already does. */
export function forwardLogs(): void {
  perThread("logs", () => {
    const subscription = subscribe(ROOT, protocol.logs());
    forwardEvents("log events", subscription, (event, bytes) =>
      publishLog(protocol.toLogEvent(event, bytes)),
    );
    return subscription;
  });
}
