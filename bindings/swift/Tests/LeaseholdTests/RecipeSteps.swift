import XCTest

@testable import Leasehold

extension Client {
    /// Performs a scenario step of a recipe that keeps no state in the runner.
    func performRecipe(_ step: Step) async throws -> String {
        let (name, period) = (step.lock ?? "", millis(step.period))
        do {
            switch step.do {
            case "rate": return try await rate(step)
            case "run_once": return try await runOnce(name, period: period ?? .zero) { _ in try step.failIfNoted() } ? "ran" : "skipped"
            case "last_run": return try await lastRun(name)?.status.rawValue ?? "none"
            case "schedule": return try await schedule(step)
            case "saga": return try await runSaga(step)
            case "instances": return try await service(name).instances().map(\.summary).joined(separator: ",")
            default: return try await useCache(step)
            }
        } catch let failure as TestFailure where failure.description == step.note {
            return "failed"
        }
    }

    private func rate(_ step: Step) async throws -> String {
        let limiter = try rateLimiter(
            step.lock ?? "", limit: step.capacity ?? 0, window: millis(step.period) ?? .zero,
            algorithm: step.algorithm.flatMap(RateAlgorithm.init))
        let (weight, wait) = (step.count ?? 1, millis(step.wait))
        let decision = try await wait == nil ? limiter.tryAcquire(weight: weight) : limiter.acquire(weight: weight, wait: wait)
        return decision.allowed ? String(decision.remaining) : "denied"
    }

    private func schedule(_ step: Step) async throws -> String {
        let job = try scheduled(step.lock ?? "", cron: step.cron, every: millis(step.period))
        let calls = Mutex(0)
        let task = Task {
            try await job.run { _ in
                calls.withLock { $0 += 1 }
                try step.failIfNoted()
            }
        }
        defer { task.cancel() }
        try await eventually("the job's runs") { calls.withLock { $0 } >= step.count ?? 1 }
        task.cancel()
        _ = try await failure(CancellationError.self) { try await task.value }
        return "ok"
    }

    private func useCache(_ step: Step) async throws -> String {
        let cache = try cache(step.lock ?? "", of: String.self, ttl: oneHour)
        let produce: @Sendable () throws -> String? = {
            try step.failIfNoted()
            return step.value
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
        let steps = (step.locks ?? []).map { name in
            SagaStep<Int>(name, locks: { _ in [name] }) { _ in
                calls.withLock { $0.append(name) }
                if name == step.note { throw PermanentFailure("declined") }
            } compensate: { _ in
                calls.withLock { $0.append("undo \(name)") }
            }
        }
        let status = try await saga(step.lock ?? "", steps: steps).run(step.who ?? "", input: 0)
        return (calls.withLock { $0 } + [status.state.rawValue]).joined(separator: ",")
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
