import Foundation
internal import LeaseholdNative

/// Drains the native completion queue on one dedicated thread, and resumes the callers.
///
/// The thread blocks, so it is not part of the cooperative pool. It never runs user code.
final class Dispatcher: Sendable {
    private struct State {
        var lastID: Int64 = 0
        var listeners: [Int64: Listener] = [:]
    }

    /// Receives nil if the event happened, or the error that ended the wait.
    typealias Listener = @Sendable (CancellationError?) -> Void

    /// An operation that finishes immediately yields to other tasks if its id is a multiple of this
    /// number. It is prime, so that a loop with a fixed number of operations reaches it with each one.
    private static let yieldInterval: Int64 = 61
    private static let instance = Mutex<Dispatcher?>(nil)

    private let queue: CompletionQueue
    private let state = Mutex(State())

    /// Throws if the process has no free file descriptor. The next call tries again.
    static func shared() throws -> Dispatcher {
        try instance.withLock { instance in
            let dispatcher = try instance ?? Dispatcher()
            instance = dispatcher
            return dispatcher
        }
    }

    private init() throws {
        queue = try mapFailure { try CompletionQueue() }
        startThread(named: "leasehold-swift") { [self] in
            while true {
                for id in queue.waitForIds() { removeListener(id)?(nil) }
            }
        }
    }

    /// Suspends until the operation has finished. A cancellation ends the wait, but not the operation.
    func wait(for operation: LeaseholdNative.Operation, cancellable: Bool = true) async throws {
        let id = nextID()
        if operation.waitTimeout(millis: 0) {
            if id.isMultiple(of: Self.yieldInterval) { await Task.yield() }
            return
        }
        let cancel: @Sendable () -> Void = { [self] in
            if cancellable { removeListener(id)?(CancellationError()) }
        }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                addListener(id) { continuation.resume(with: $0.map { .failure($0) } ?? .success(())) }
                if !operation.notifyDone(queue: queue, id: id) {
                    removeListener(id)?(nil)
                } else if Task.isCancelled {
                    // The handler may have run before the listener was added.
                    cancel()
                }
            }
        } onCancel: {
            cancel()
        }
    }

    /// Calls `listener` when the lease is lost. Returns an id for `removeListener`.
    ///
    /// It gets a thread of its own, because cancelling a task runs the user's cancellation handlers, which may block.
    func onLoss(of lease: LeaseHandle, _ listener: @escaping @Sendable () -> Void) -> Int64 {
        let id = nextID()
        addListener(id) { _ in startThread(named: "leasehold-loss", listener) }
        lease.notifyLost(queue: queue, id: id)
        return id
    }

    /// Only one caller receives the listener, so a continuation is resumed exactly once.
    @discardableResult
    func removeListener(_ id: Int64) -> Listener? {
        state.withLock { $0.listeners.removeValue(forKey: id) }
    }

    private func addListener(_ id: Int64, _ listener: @escaping Listener) {
        state.withLock { $0.listeners[id] = listener }
    }

    private func nextID() -> Int64 {
        state.withLock {
            $0.lastID += 1
            return $0.lastID
        }
    }
}

/// Runs `body` outside the cooperative pool. A global dispatch queue would share that pool's threads on Linux.
func startThread(named name: String, _ body: @escaping @Sendable () -> Void) {
    let thread = Thread(block: body)
    thread.name = name
    thread.qualityOfService = .userInitiated
    thread.start()
}
