import Foundation
internal import LeaseholdNative

/// Runs steps in order. If one fails, the steps that have started are compensated in reverse order.
///
/// Progress is kept in the store, so ``recover()`` in any process can finish a saga whose process crashed or
/// whose task was cancelled. The input and all results together have at most 32 KiB.
///
/// ```swift
/// let orders = try client.saga("order", steps: [SagaStep<String>("charge") { print($0.input) }])
/// print(try await orders.run("order-42", input: "sku:7").state)
/// ```
public struct Saga<Input: Codable & Sendable>: Sendable {
    fileprivate let handle: Handle
    fileprivate let steps: [SagaStep<Input>]
    fileprivate let codec: any Codec

    /// The name of the definition.
    public let name: String

    /// Runs a saga to its end. A step's error is not thrown, so check ``SagaStatus/state``.
    ///
    /// If the id exists, it waits until no other process runs that saga, and continues it or returns its outcome.
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if the definition, the id or the input is invalid or the
    ///   saga has values that cannot be decoded, or
    ///   ``LockError/Code/lockLost`` if this process has lost the right to run the saga.
    public func run(_ id: String, input: Input) async throws -> SagaStatus {
        let locks = steps.map { SagaStepLocks(step: $0.spec.name, names: $0.locks(input)) }
        let message = Messages.startSaga(id: id, locks: locks, input: try codec.encodeChecked(input))
        return try await finish(handle.acquire(message, lock: name) { $0 })
    }

    /// Takes over a saga, and runs it to its end. Returns nil if another process runs it.
    public func resume(_ id: String) async throws -> SagaStatus? {
        guard let run = try await handle.tryAcquire(Messages.resumeSaga(id: id), lock: name, wrap: { $0 }) else { return nil }
        return try await drive(run)
    }

    /// Continues the compensation of a saga in the state ``SagaState/failed``.
    public func retry(_ id: String) async throws -> SagaStatus {
        try await finish(handle.acquire(Messages.retrySaga(id: id), lock: name) { $0 })
    }

    /// Resumes each unfinished saga that no process runs. Call it at startup, and then periodically.
    ///
    /// - Returns: The sagas that it has finished. One that cannot be continued is logged and skipped.
    @discardableResult
    public func recover() async throws -> [SagaStatus] {
        var statuses: [SagaStatus] = []
        let recovery = try handle.open(Messages.openSagaRecovery(), lock: name)
        while let run = try await recovery.tryAcquire(Messages.nextRecoveredSaga(), lock: name, wrap: { $0 }) {
            if let status = try await drive(run) { statuses.append(status) }
        }
        return statuses
    }

    /// Returns the status of a saga, or nil if it does not exist or has expired.
    public func status(_ id: String) async throws -> SagaStatus? {
        try await handle.call(Messages.getSagaStatus(id: id), lock: name)
    }

    /// Returns all sagas of this definition, sorted by id. It scans the keyspace on Redis.
    public func list() async throws -> [SagaStatus] {
        try await handle.call(Messages.listSagas(), lock: name)
    }

    private func finish(_ run: LeaseState) async throws -> SagaStatus {
        guard let status = try await drive(run) else { throw LockError(.internalError, "internal error: the saga is unfinished") }
        return status
    }

    /// Returns nil only for a saga that a recovery has skipped.
    private func drive(_ run: LeaseState) async throws -> SagaStatus? {
        do {
            while let task = try await run.handle.tryAcquire(Messages.nextSagaTask(), lock: name, wrap: { $0 }) {
                // The next request fails if the run cannot continue.
                try? await task.runAndReport(isolation: nil, encode: { try $0() }) { try await perform(task) }
            }
            let status = try run.handle.callLocal(Messages.getSagaOutcome(), lock: name)
            _ = await run.release()
            return status
        } catch {
            _ = await run.release()
            throw error
        }
    }

    /// Calls a task's action or compensation.
    private func perform(_ task: LeaseState) async throws -> StepResult {
        let context = try task.handle.callLocal(Messages.describeSagaTask(), lock: name)
        guard let step = steps.first(where: { $0.spec.name == context.step }) else {
            throw LockError(.internalError, "internal error: the saga has no step \(context.step.debugDescription)")
        }
        // The task's own lease and the saga's precede those of the locks.
        let leases = Array(task.split().suffix(context.locks.count))
        let input = try decoding { try codec.decodeStored(Input.self, from: context.input) }
        let attempt = SagaAttempt(context: context, codec: codec, input: input, leases: leases)
        guard context.isCompensation else { return try await step.action(attempt) }
        try await step.compensate?(attempt)
        return { nil }
    }
}

extension Client {
    /// Defines a saga.
    ///
    /// - Parameters:
    ///   - name: The name of the definition. To change the steps, use a new name.
    ///   - input: The type of the input.
    ///   - steps: Up to 100 steps. Inspecting sagas requires none.
    ///   - ttl: The ttl of all leases. The default is 30 s.
    ///   - retention: How long a completed or compensated saga is kept. The default is 24 hours.
    ///   - codec: Converts the input and the results to and from bytes.
    public func saga<Input>(
        _ name: String, input: Input.Type = Input.self, steps: [SagaStep<Input>], ttl: Duration? = nil,
        retention: Duration? = nil, codec: any Codec = JSONCodec()
    ) throws -> Saga<Input> {
        let spec = Messages.openSaga(name: name, steps: steps.map(\.spec), retention: retention?.text, ttl: ttl?.text)
        return Saga(handle: try handle.open(spec, lock: name), steps: steps, codec: codec, name: name)
    }
}
