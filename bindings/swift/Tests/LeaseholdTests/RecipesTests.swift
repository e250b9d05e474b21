import XCTest

@testable import Leasehold

final class RecipesTests: XCTestCase {
    @TaskLocal private static var tenant = "public"

    /// Starts `call`, and cancels it after it has entered the body that it is given.
    private func cancelInBody(
        _ call: @escaping @Sendable (@escaping @Sendable () async throws -> Void) async throws -> Void
    ) async throws {
        let entered = Mutex(false)
        let task = Task {
            try await call {
                entered.withLock { $0 = true }
                try await Task.sleep(for: oneHour)
            }
        }
        try await eventually("the body to start") { entered.withLock { $0 } }
        task.cancel()
        _ = try await failure(CancellationError.self) { try await task.value }
    }

    func testCancellingItsTaskCancelsARun() async throws {
        let client = try Client(url: "memory://")
        try await cancelInBody { body in
            try await client.scheduled("job", every: .seconds(1), ttl: oneHour).run { _ in try await body() }
        }
        try await client.waitUntilUnused("job")
        try expect(await client.lastRun("job")?.status, .cancelled)
    }

    func testClosingTheClientEndsAJob() async throws {
        let client = try Client(url: "memory://")
        try await withHangTimeout {
            try await client.scheduled("job", every: .seconds(1)).run { tick in
                let run = try await client.lastRun("job")
                XCTAssertEqual(run?.scheduledAt, tick.scheduledAt)
                XCTAssertEqual(run?.fencingToken, try tick.lease.fencingToken)
                try await client.close()
            }
        }
    }

    func testACancelledLoaderIsReplaced() async throws {
        let cache = try Client(url: "memory://").cache("c", of: Int.self, ttl: oneHour, leaseTTL: oneHour, wait: hangTimeout)
        try await cancelInBody { body in
            _ = try await cache.getOrCompute("k") {
                try await body()
                return 1
            }
        }
        try expect(await cache.getOrCompute("k") { 2 }, 2)
    }

    func testAStaleValueIsRefreshedInTheBackground() async throws {
        let cache = try Client(url: "memory://").cache("c", of: Int.self, ttl: .milliseconds(20), staleWhileRevalidate: oneHour)
        try await cache.set("k", to: 1)
        let (started, mayFinish) = (Mutex(false), Mutex(false))
        try await eventually("the refresh to start") {
            let value = try await cache.getOrCompute("k") {
                started.withLock { $0 = true }
                try await eventually("the stale value to be returned") { mayFinish.withLock { $0 } }
                return 2
            }
            try expect(value, 1)
            return started.withLock { $0 }
        }
        mayFinish.withLock { $0 = true }
        try await eventually("the new value") { try await cache.get("k") == 2 }
    }

    func testARefreshHasItsCallersTaskLocals() async throws {
        let cache = try Client(url: "memory://").cache("c", of: String.self, ttl: .milliseconds(20), staleWhileRevalidate: oneHour)
        try await cache.set("k", to: "old")
        try await Self.$tenant.withValue("acme") {
            try await eventually("a refresh") { try await cache.getOrCompute("k") { Self.tenant } != "old" }
        }
        try expect(await cache.get("k"), "acme")
    }

    func testValuesAreJSONUnlessTheCodecIsReplaced() async throws {
        struct RawText: Codec {
            func encode(_ value: some Encodable) -> Data { Data("\(value)".utf8) }
            func decode<Value: Decodable>(_: Value.Type, from data: Data) throws -> Value {
                try XCTUnwrap(String(decoding: data, as: UTF8.self) as? Value)
            }
        }
        let client = try Client(url: "memory://")
        let json = try client.cache("c", of: [String: Int].self, ttl: oneHour)
        let text = try client.cache("c", of: String.self, ttl: oneHour, codec: RawText())
        try await json.set("k", to: ["é": 1])
        try expect(await text.get("k"), #"{"é":1}"#)
        try await text.set("k", to: "not JSON")
        _ = try await failure(DecodingError.self) { try await json.get("k") }
    }

    func testAStepTimeoutCancelsTheAction() async throws {
        let step = SagaStep<Int>("slow", timeout: .milliseconds(50), retry: .init(maxAttempts: 2)) { _ in
            try await Task.sleep(for: oneHour)
        }
        let saga = try Client(url: "memory://").saga("s", steps: [step])
        try await withHangTimeout {
            let status = try await saga.run("x", input: 0)
            try expect(status.state, .compensated)
            try expect(status.failedStep, "slow")
        }
    }

    func testACancelledSagaIsRecoveredWithItsInputAndResults() async throws {
        let client = try Client(url: "memory://")
        @Sendable func saga(_ pause: @escaping @Sendable () async throws -> Void) throws -> Saga<Int> {
            let double = SagaStep<Int>("double", locks: { ["account:\($0)"] }) { $0.input * 2 }
            let describe = SagaStep<Int>("describe") { context in
                try await pause()
                let doubled = try context.result(of: "double", as: Int.self) ?? 0
                return "\(doubled), attempt \(context.attempt), \(context.leases.map(\.name).joined())"
            }
            return try client.saga("s", steps: [double, describe], ttl: oneHour)
        }
        try await cancelInBody { body in _ = try await saga(body).run("x", input: 21) }
        try await client.waitUntilUnused("account:21")
        let statuses = try await saga {}.recover()
        try expect(statuses.map { try $0.result(of: "describe", as: String.self) }, ["42, attempt 2, account:21"])
        try expect(statuses.first?.input(as: Int.self), 21)
        try expect(await saga {}.list(), statuses)
    }

    func testAFailedCompensationCanBeRetried() async throws {
        let isBroken = Mutex(true)
        let step = SagaStep<Int>("a", retry: .init(maxAttempts: 1)) { _ in
            throw TestFailure("declined")
        } compensate: { _ in
            if isBroken.withLock({ $0 }) { throw PermanentFailure("no refund") }
        }
        let saga = try Client(url: "memory://").saga("s", steps: [step])
        try expect(await saga.run("x", input: 0).state, .failed)
        let status = try await saga.status("x")
        try expect([status?.cause, status?.lastError], ["TestFailure: declined", "PermanentFailure: no refund"])
        isBroken.withLock { $0 = false }
        try expect(await saga.retry("x").state, .compensated)
    }

    func testARegistrationEndsWithItsScope() async throws {
        let service = try Client(url: "memory://").service("s")
        try await service.withRegistration { try expect(await service.instances().map(\.id), [$0.id]) }
        try expect(await service.instances(), [])
    }

    func testAManagerSpreadsNamesOverShards() async throws {
        let config = """
            stores = { a.url = "memory://", b.url = "memory://" }
            shards.all = ["a", "b"]
            defaults.store = "all"
            """
        let manager = try Manager(toml: config)
        var leases: [Lease] = []
        for index in 0..<16 { leases.append(try await manager.lock("order:\(index)").acquire()) }
        try expect(Set(await manager.list().map(\.store)), ["a", "b"])
        for lease in leases { await lease.release() }
    }
}
