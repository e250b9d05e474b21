// Cancellation-safe acquisition, and the scope that releases a lease without masking the body's error.

import Foundation
internal import LeaseholdNative

/// Starts an acquisition on a handle that has the caller's enclosing leases.
protocol Acquirable {
    func start(on handle: Handle) throws -> LeaseholdNative.Operation
}

extension Acquisition: Acquirable {
    func start(on handle: Handle) -> LeaseholdNative.Operation {
        handle.acquire(name: name, message: Payload(json: json, bytes: bytes ?? Data()))
    }
}

extension Handle {
    /// Returns nil if the acquisition does not wait and the lock is busy. `wrap` creates the result.
    func tryAcquire<Grant>(
        _ acquisition: some Acquirable, lock: String?, wrap: (LeaseState) throws -> Grant
    ) async throws -> Grant? {
        try Task.checkCancellation()
        let dispatcher = try Dispatcher.shared()
        let operation = try acquisition.start(on: withEnclosingLeases())
        do {
            try await dispatcher.wait(for: operation)
            try Task.checkCancellation()
            guard let native = try mapFailure(lock: lock, operation.takeLease) else { return nil }
            return try wrap(LeaseState(name: lock ?? native.name(), native: native, dispatcher: dispatcher))
        } catch {
            // Releases a lease that was granted but will never reach the caller.
            operation.cancel()
            throw error
        }
    }

    /// Starts an acquisition that waits for the lock.
    func acquire<Grant>(
        _ acquisition: some Acquirable, lock: String?, wrap: (LeaseState) throws -> Grant
    ) async throws -> Grant {
        guard let grant = try await tryAcquire(acquisition, lock: lock, wrap: wrap) else {
            throw LockError(.internalError, "internal error: an acquisition that waits returned no lease")
        }
        return grant
    }
}

extension LeaseState {
    /// Runs `body` in a child task that is cancelled if the lease is lost, and then releases the lease.
    func run<Value: Sendable>(
        isolation: isolated (any Actor)?, _ body: () async throws -> Value
    ) async throws -> Value {
        let result = await withoutActuallyEscaping(body) { body in
            await Scope(body).run(isolation: isolation, holding: self)
        }
        let status = await release()
        switch result {
        case .success where status == .lost:
            throw lostError()
        case .failure(is CancellationError) where lostReason != nil && !Task.isCancelled:
            throw lostError()
        default:
            let value = try result.get()
            try requireFinished(value, lock: name)
            return value
        }
    }
}

extension Error {
    /// Whether the error results from cancelling the current task, and is therefore not a failure of its work.
    var isCancellationOfCurrentTask: Bool { self is CancellationError && Task.isCancelled }
}

/// Lends a closure that is not `Sendable` to a child task.
///
/// This is safe, because the parent does nothing but wait while the child runs, and the child runs on
/// the parent's actor.
private final class Scope<Value: Sendable>: @unchecked Sendable {
    private var body: (() async throws -> Value)?
    private var result: Result<Value, any Error> = .failure(CancellationError())

    init(_ body: @escaping () async throws -> Value) {
        self.body = body
    }

    func run(isolation: isolated (any Actor)?, holding lease: LeaseState) async -> Result<Value, any Error> {
        // A finished child task may still refer to this object, and the closure must not escape.
        defer { body = nil }
        let enclosing = Enclosing.entering(lease.native)
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                await Enclosing.$leases.withValue(enclosing) { await self.callBody(isolation: isolation, holding: lease) }
            }
        }
        return result
    }

    private func callBody(isolation: isolated (any Actor)?, holding lease: LeaseState) async {
        // The task is cancelled directly, because a sibling task would wait for a thread of the cooperative pool.
        // The reference is valid only while the task runs, which the mutex ensures.
        let task = withUnsafeCurrentTask { Mutex($0) }
        defer { task.withLock { $0 = nil } }
        lease.setLossHandler { task.withLock { $0?.cancel() } }
        // The lease may have been lost while this task waited for a thread or for its actor.
        guard let body, lease.lostReason == nil else { return }
        do {
            result = .success(try await body())
        } catch {
            result = .failure(error)
        }
    }
}
