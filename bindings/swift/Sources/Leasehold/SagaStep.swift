import Foundation

/// An error with which an action or a compensation skips its remaining attempts, such as a declined payment.
public struct PermanentFailure: Error, Hashable, CustomStringConvertible {
    /// The text that the saga's status records.
    public let description: String

    /// Creates an error with that text.
    public init(_ description: String) {
        self.description = description
    }
}

/// How an action or a compensation is retried. A property that is nil has its default.
public struct SagaRetry: Sendable, Hashable {
    /// The number of attempts. The default is 3 for an action, and 10 for a compensation.
    public var maxAttempts: Int?
    /// The delay before the first retry, which then doubles. The default is 100 ms.
    public var initialDelay: Duration?
    /// The longest delay between attempts. The default is 10 s.
    public var maxDelay: Duration?

    /// Creates a policy. See the properties for their meaning.
    public init(maxAttempts: Int? = nil, initialDelay: Duration? = nil, maxDelay: Duration? = nil) {
        self.maxAttempts = maxAttempts
        self.initialDelay = initialDelay
        self.maxDelay = maxDelay
    }

    fileprivate var spec: SagaRetrySpec {
        SagaRetrySpec(initialDelay: initialDelay?.text, maxAttempts: maxAttempts, maxDelay: maxDelay?.text)
    }
}

/// Encodes what an action has returned. That is a step of its own, because its failure does not repeat the action.
typealias StepResult = () throws -> Data?

/// One step of a ``Saga``. Its action and compensation can be repeated, so they must be idempotent.
public struct SagaStep<Input: Sendable>: Sendable {
    let spec: SagaStepSpec
    let locks: @Sendable (Input) -> [String]
    private(set) var action: @Sendable (SagaAttempt<Input>) async throws -> StepResult
    let compensate: (@Sendable (SagaAttempt<Input>) async throws -> Void)?

    /// Creates a step whose action has no result.
    ///
    /// - Parameters:
    ///   - name: The step's name, which is unique within the saga.
    ///   - locks: Returns the names of the locks that the step needs for an input.
    ///   - timeout: The time after which an attempt is cancelled and has failed. The default is 60 s. An action
    ///     that returns all the same is compensated, and is not repeated.
    ///   - lockWait: How long an attempt waits for its locks. The default is 60 s.
    ///   - retry: The retry policy of the action.
    ///   - compensationRetry: The retry policy of the compensation.
    ///   - releaseEarly: Releases the locks after the action, instead of at the end of the saga.
    ///   - action: Does the work. Any error but ``PermanentFailure`` is retried.
    ///   - compensate: Undoes the action. It also runs if the action failed, so there may be nothing to undo.
    public init(
        _ name: String, locks: @escaping @Sendable (Input) -> [String] = { _ in [] }, timeout: Duration? = nil,
        lockWait: Duration? = nil, retry: SagaRetry? = nil, compensationRetry: SagaRetry? = nil,
        releaseEarly: Bool = false, action: @escaping @Sendable (SagaAttempt<Input>) async throws -> Void,
        compensate: (@Sendable (SagaAttempt<Input>) async throws -> Void)? = nil
    ) {
        spec = SagaStepSpec(
            name: name, hasCompensation: compensate != nil, compensationRetry: compensationRetry?.spec,
            lockWait: lockWait?.text, releaseEarly: releaseEarly, retry: retry?.spec, timeout: timeout?.text)
        self.locks = locks
        self.compensate = compensate
        self.action = { attempt in
            try await action(attempt)
            return { nil }
        }
    }

    /// Creates a step whose action returns a result, which later attempts read with ``SagaAttempt/result(of:as:)``.
    ///
    /// A result that cannot be encoded is a permanent failure.
    public init<Output: Encodable>(
        _ name: String, locks: @escaping @Sendable (Input) -> [String] = { _ in [] }, timeout: Duration? = nil,
        lockWait: Duration? = nil, retry: SagaRetry? = nil, compensationRetry: SagaRetry? = nil,
        releaseEarly: Bool = false, action: @escaping @Sendable (SagaAttempt<Input>) async throws -> Output,
        compensate: (@Sendable (SagaAttempt<Input>) async throws -> Void)? = nil
    ) {
        self.init(
            name, locks: locks, timeout: timeout, lockWait: lockWait, retry: retry, compensationRetry: compensationRetry,
            releaseEarly: releaseEarly, action: { _ in }, compensate: compensate)
        self.action = { attempt in
            let result = try await action(attempt)
            return { try attempt.codec.encodeChecked(result) }
        }
    }
}

/// The context of one attempt of a step's action or compensation.
public struct SagaAttempt<Input: Sendable>: Sendable {
    let context: SagaContext
    let codec: any Codec

    /// The input with which the saga was started.
    public let input: Input
    /// The leases of the locks that are held for this step and the earlier ones. The saga releases them.
    public let leases: [Lease]

    /// The id with which the saga was started.
    public var sagaID: String { context.sagaId }
    /// The step's name.
    public var step: String { context.step }
    /// The number of this attempt, from 1.
    public var attempt: Int { context.attempt }
    /// The same for all attempts of this action or compensation, and different for every other.
    public var idempotencyKey: String { context.idempotencyKey }
    /// The idempotency key of the step's action, with which a compensation can find its effects.
    public var actionKey: String { context.actionKey }
    /// Greater than the tokens of all earlier attempts in this saga, or nil if the store issues none.
    public var fencingToken: Int? { context.fencingToken }

    /// Returns the result of a step, or nil if its action has not succeeded or has no result.
    ///
    /// - Throws: If the result cannot be decoded. Do not catch that: it leaves the saga to a process that can, and
    ///   uses no attempt.
    public func result<Output: Decodable>(of step: String, as type: Output.Type = Output.self) throws -> Output? {
        try decoding { try context.results.decode(step, with: codec) }
    }
}

extension SagaStatus {
    /// Decodes the input. Pass the saga's codec if it is not the default.
    public func input<Input: Decodable>(as type: Input.Type, codec: any Codec = JSONCodec()) throws -> Input {
        try codec.decodeStored(type, from: input)
    }

    /// Decodes the result of a step. Returns nil if its action has not succeeded or has no result.
    public func result<Output: Decodable>(
        of step: String, as type: Output.Type = Output.self, codec: any Codec = JSONCodec()
    ) throws -> Output? {
        try results.decode(step, with: codec)
    }
}

extension [SagaStepResult] {
    fileprivate func decode<Output: Decodable>(_ step: String, with codec: any Codec) throws -> Output? {
        guard let data = first(where: { $0.step == step })?.value else { return nil }
        return try codec.decode(Output.self, from: data)
    }
}

func decoding<Value>(_ decode: () throws -> Value) throws -> Value {
    do { return try decode() } catch { throw Undecodable(cause: error) }
}
