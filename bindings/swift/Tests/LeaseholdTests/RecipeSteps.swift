import XCTest

@testable import Leasehold

extension Client {
    /// Performs a scenario step of a recipe that keeps no state in the runner.
    func performRecipe(_ step: Step) async throws -> String {
        let name = step.lock ?? ""
        do {
            switch step.do {
            case "rate", "peek", "reset": return try await rate(step)
            case "run_once": return try await runOnce(step)
            case "last_run": return try await lastRun(name)?.status.rawValue ?? "none"
            case "schedule": return try await schedule(step)
            case "saga", "recover": return try await runSaga(step)
            case "instances": return try await service(name).instances().map(\.summary).joined(separator: ",")
            default: return try await useCache(step)
            }
        } catch let failure as TestFailure where failure.description == step.note ?? step.function {
            return "failed"
        }
    }

    private func rate(_ step: Step) async throws -> String {
        let limiter = try rateLimiter(
            step.lock ?? "", limit: step.capacity ?? 0, window: millis(step.period) ?? .zero,
            algorithm: step.algorithm.flatMap(RateAlgorithm.init))
        let (weight, wait) = (step.count ?? 1, millis(step.wait))
        let decision: RateDecision
        switch step.do {
        case "reset":
            try await limiter.reset()
            return "ok"
        case "peek": decision = try await limiter.peek(weight: weight)
        default: decision = try await wait == nil ? limiter.tryAcquire(weight: weight) : limiter.acquire(weight: weight, wait: wait)
        }
        return decision.allowed ? String(decision.remaining) : "denied"
    }

    private func runOnce(_ step: Step) async throws -> String {
        let name = step.lock ?? ""
        let ran = try await runOnce(name, period: millis(step.period) ?? .zero) { _ in
            if step.function == "takes_own_lock" { try await withLock("other") { _ in try await withLock(name) { _ in } } }
            try step.failIfNoted()
        }
        return ran ? "ran" : "skipped"
    }

    private func schedule(_ step: Step) async throws -> String {
        let job = try scheduled(step.lock ?? "", cron: step.cron, every: millis(step.period))
        var calls = 0
        try await job.run { _ in
            calls += 1
            if calls == step.count {
                if step.function == "cancels" { job.cancel() } else { job.stop() }
                try await Task.sleep(for: step.function == "cancels" ? hangTimeout : .milliseconds(50))
            }
            try step.failIfNoted()
        }
        return "ok"
    }

    private func useCache(_ step: Step) async throws -> String {
        let cache = try cache(step.lock ?? "", of: String.self, ttl: oneHour, codec: StepCodec(step))
        let produce: @Sendable () async throws -> String? = {
            try step.failIfNoted()
            return step.function == "takes_own_lock" ? try await cache.getOrCompute("k") { nil } : step.value
        }
        switch step.do {
        case "cached": return try await cache.getOrCompute("k", loader: produce) ?? "absent"
        case "write_through": return try await cache.writeThrough("k", writer: produce) ?? "absent"
        default:
            try await cache.invalidate("k")
            return "ok"
        }
    }

    private func runSaga(_ step: Step) async throws -> String {
        let calls = Mutex<[String]>([])
        let isLate = step.function == "late"
        let steps = (step.locks ?? []).map { name in
            SagaStep<String>(name, locks: { _ in [name] }, timeout: isLate ? .seconds(2) : nil) { _ -> String in
                if isLate { try? await Task.sleep(for: hangTimeout) }
                calls.withLock { $0.append(name) }
                if name == step.note { throw PermanentFailure("declined") }
                if step.function == "takes_own_lock" { try await self.withLock(name) { _ in } }
                return "new"
            } compensate: { _ in
                calls.withLock { $0.append("undo \(name)") }
            }
        }
        let saga = try saga(step.lock ?? "", steps: steps, codec: StepCodec(step))
        let statuses = try await step.do == "recover" ? saga.recover() : [saga.run(step.who ?? "", input: "old")]
        return (calls.withLock { $0 } + statuses.map(\.state.rawValue)).joined(separator: ",")
    }
}

private struct StepCodec: Codec {
    private let function: String?
    private let isCheckingInput: Mutex<Bool>

    init(_ step: Step) {
        function = step.function
        isCheckingInput = Mutex(step.do == "saga")
    }

    func encode(_ value: some Encodable) throws -> Data {
        if function == "unencodable", value as? String == "new" { throw TestFailure("unencodable") }
        return try JSONCodec().encode(value)
    }

    func decode<Value: Decodable>(_ type: Value.Type, from data: Data) throws -> Value {
        let value = try JSONCodec().decode(type, from: data)
        defer { isCheckingInput.withLock { $0 = false } }
        if function == "undecodable", !isCheckingInput.withLock({ $0 }), value as? String == "old" { throw TestFailure("undecodable") }
        return value
    }
}

extension Step {
    var metadata: [String: String] { ["value": value ?? ""] }

    fileprivate func failIfNoted() throws {
        if let note { throw TestFailure(note) }
    }
}

extension ServiceInstance {
    var summary: String { "\(id)=\(self["value"] ?? "")" }
}
