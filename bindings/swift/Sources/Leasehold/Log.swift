import Foundation
internal import LeaseholdNative

/// The destination of leasehold's log events in this process.
///
/// ```swift
/// LeaseholdLog.setHandler { event in print("[\(event.level)] \(event.message)") }
/// ```
///
/// What no caller is told is a warning, such as a lost lease, or a wait without a limit that
/// has lasted 10 s. Without a handler, warnings and errors go to stderr.
public enum LeaseholdLog {
    private struct State {
        var handler: (@Sendable (LogEvent) -> Void)?
        var isForwarding = false
    }

    private static let state = Mutex(State())

    /// Replaces the handler, or removes it if `handler` is nil. It is called on any thread. If it blocks, later
    /// events wait for it.
    public static func setHandler(_ handler: (@Sendable (LogEvent) -> Void)?) {
        // The old handler is deinitialized outside the mutex, because it may own a lease that logs.
        let old = state.withLock { state in
            defer { state.handler = handler }
            return state.handler
        }
        withExtendedLifetime(old) {}
    }

    static func warn(_ message: String) {
        write(LogEvent(level: .warn, message: message))
    }

    /// Starts forwarding the core's events, unless that has been done. After a failure, the next call tries again.
    static func forwardCoreEvents() {
        state.withLock { state in
            guard !state.isForwarding, let subscription = try? Handle.root.subscribe(Messages.logs()) else { return }
            state.isForwarding = true
            // In a task, warnings would wait for a busy pool, and a handler that blocks would take one of its threads.
            startThread(named: "leasehold-log") { try? forward(subscription) }
        }
    }

    private static func forward(_ subscription: Subscription) throws {
        while try subscription.ready().blockingValue() {
            guard let event = subscription.tryNext() else { continue }
            write(try LogEvent(parsing: event.json, bytes: event.bytes))
        }
    }

    private static func write(_ event: LogEvent) {
        if let handler = state.withLock({ $0.handler }) {
            handler(event)
        } else if event.level == .warn || event.level == .error {
            try? FileHandle.standardError.write(contentsOf: Data("leasehold: warning: \(event.message)\n".utf8))
        }
    }
}
