import Foundation
internal import LeaseholdNative

/// The destination of leasehold's log events in this process.
///
/// ```swift
/// try LeaseholdLog.setHandler { event in print("[\(event.level)] \(event.message)") }
/// ```
///
/// Failed renewals, reconnects and lost leases are warnings. Without a handler they are discarded. The
/// warnings about an unreachable lease and a failed job concern the application's code, so they then go to stderr.
public enum LeaseholdLog {
    private struct State {
        var handler: (@Sendable (LogEvent) -> Void)?
        var isForwarding = false
    }

    private static let state = Mutex(State())

    /// Replaces the handler, or removes it if `handler` is nil. It is called on any thread, and should not block.
    public static func setHandler(_ handler: (@Sendable (LogEvent) -> Void)?) throws {
        // The old handler is deinitialized outside the mutex, because it may own a lease that logs.
        let old = try state.withLock { state in
            if handler != nil && !state.isForwarding {
                try forwardCoreEvents()
                state.isForwarding = true
            }
            defer { state.handler = handler }
            return state.handler
        }
        withExtendedLifetime(old) {}
    }

    static func warn(_ message: String) {
        guard let handler = state.withLock({ $0.handler }) else {
            try? FileHandle.standardError.write(contentsOf: Data("leasehold: warning: \(message)\n".utf8))
            return
        }
        handler(LogEvent(level: .warn, message: message))
    }

    private static func forwardCoreEvents() throws {
        _ = try Dispatcher.shared()
        let subscription = try Handle.root.subscribe(Messages.logs())
        Task.detached {
            for try await event in EventStream<LogEvent>(lock: nil, subscribe: { subscription }) {
                state.withLock { $0.handler }?(event)
            }
        }
    }
}
