import Foundation
internal import LeaseholdNative

/// Runs steps in order. If one fails, the steps that have started are compensated in reverse order.
///
/// Progress is kept in the store, so ``recover()`` in any process can finish a saga whose process crashed or
/// whose task was cancelled. The input and all results together have at most 32 KiB.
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
    /// - Throws: ``LockError/Code/invalidInput`` if the definition, the id or the input is invalid, or
    ///   ``LockError/Code/lockLost`` if this process has lost the right to run the saga.
    public func run(_ id: String, input: Input) async throws -> SagaStatus {
        let locks = steps.map { SagaStepLocks(step: $0.spec.name, names: $0.locks(input)) }
        let message = Messages.startSaga(id: id, input: try codec.encode(input), locks: locks)
        return try await drive(handle.acquire(message, lock: name) { $0 })
    }

    /// Takes over a saga, and runs it to its end. Returns nil if another process runs it.
    public func resume(_ id: String) async throws -> SagaStatus? {
        guard let run = try await handle.tryAcquire(Messages.resumeSaga(id: id), lock: name, wrap: { $0 }) else { return nil }
        return try await drive(run)
    }

    /// Continues the compensation of a saga in the state ``SagaState/failed``.
    public func retry(_ id: String) async throws -> SagaStatus {
        try await drive(handle.acquire(Messages.retrySaga(id: id), lock: name) { $0 })
    }

    /// Resumes each unfinished saga that no process runs, and returns their outcomes.
    ///
    /// Call it at startup, and then periodically.
    @discardableResult
    public func recover() async throws -> [SagaStatus] {
        var statuses: [SagaStatus] = []
        for id in try await handle.call(Messages.listUnfinishedSagas(), lock: name) {
            if let status = try await resume(id) { statuses.append(status) }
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

    private func drive(_ run: LeaseState) async throws -> SagaStatus {
        do {
            while let task = try await run.handle.tryAcquire(Messages.nextSagaTask(), lock: name, wrap: { $0 }) {
                do {
                    try await task.run(isolation: nil) { try await perform(task) }
                } catch LockError.Code.lockLost where task.lostReason != nil {
                    // The attempt has failed. The request for the next task fails if the run cannot continue.
                }
            }
            let status = try run.handle.callLocal(Messages.getSagaRunStatus(), lock: name)
            _ = await run.release()
            return status
        } catch {
            _ = await run.release()
            throw error
        }
    }

    /// Calls a task's action or compensation, and reports the outcome.
    private func perform(_ task: LeaseState) async throws {
        let context = try task.handle.callLocal(Messages.describeSagaTask(), lock: name)
        let report: Request<Empty>
        do {
            // The task's own lease and the saga's precede those of the locks.
            let leases = Array(task.split().suffix(context.locks.count))
            let input = try codec.decode(Input.self, from: context.input)
            let result = try await call(SagaAttempt(context: context, codec: codec, input: input, leases: leases))
            report = Messages.completeSagaTask(result: result)
        } catch let error where !error.isCancellationOfCurrentTask {
            report = Messages.failSagaTask(error: "\(error)", permanent: error is PermanentFailure)
        }
        try await task.handle.call(report, lock: name, cancellable: false)
    }

    private func call(_ attempt: SagaAttempt<Input>) async throws -> Data? {
        guard let step = steps.first(where: { $0.spec.name == attempt.step }) else {
            throw LockError(.internalError, "internal error: the saga has no step \(attempt.step.debugDescription)")
        }
        guard attempt.context.isCompensation else { return try await step.action(attempt) }
        try await step.compensate?(attempt)
        return nil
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
