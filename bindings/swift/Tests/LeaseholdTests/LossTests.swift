import LeaseholdTesting
import XCTest

@testable import Leasehold

/// The behavior of `withLock`, and of leases that are lost or unreachable.
final class LossTests: XCTestCase {
    func testLossCancelsTheBodyButNotTheCaller() async throws {
        let store = try TestStore()
        let error = try await failure {
            try await store.client().withLock("job") { _ in
                try store.lose("job")
                try await Task.sleep(for: hangTimeout)
                XCTFail("the body was not cancelled")
            }
        }
        XCTAssertEqual(error.code, .lockLost)
        XCTAssertEqual(error.lock, "job")
        XCTAssertNotNil(error.reason)
        XCTAssertFalse(Task.isCancelled)
    }

    func testLossIsThrownIfTheBodyReturns() async throws {
        let store = try TestStore()
        try expect(await failure { try await store.client().withLock("job") { _ in try store.lose("job") } }.code, .lockLost)
    }

    func testLossDoesNotMaskTheErrorOfTheBody() async throws {
        let store = try TestStore()
        let error = try await failure(TestFailure.self) {
            try await store.client().withLock("job") { _ in
                try store.lose("job")
                throw TestFailure("from the body")
            }
        }
        XCTAssertEqual(error, TestFailure("from the body"))
    }

    func testLosingOneLockOfAMultiLockCancelsTheBodyAndReleasesTheOthers() async throws {
        let store = try TestStore()
        let client = try store.client()
        let error = try await failure {
            try await client.withLocks([client.lock("b"), client.lock("a")]) { leases in
                XCTAssertEqual(leases.map(\.name), ["b", "a"])
                try store.lose("a")
                try await Task.sleep(for: hangTimeout)
                XCTFail("the body was not cancelled")
            }
        }
        XCTAssertEqual(error.code, .lockLost)
        try await client.waitUntilUnused("b")
    }

    func testTheBodyMayReleaseItsLeaseAndContinue() async throws {
        let value = try await Client(url: "memory://").withLock("job", ttl: oneHour) { lease in
            await lease.release()
            try await Task.sleep(for: .milliseconds(10))
            return 7
        }
        XCTAssertEqual(value, 7)
    }

    @TaskLocal static var requestID = 0

    func testTheBodyInheritsIsolationAndTaskLocals() async throws {
        actor Counter {
            var count = 0

            func increment(_ client: Client) async throws {
                var local = 0
                try await client.withLock("counter", ttl: oneHour) { _ in
                    assertIsolated()
                    local = count + LossTests.requestID
                    await Task.yield()
                    count = local
                }
            }
        }
        let (client, counter) = (try Client(url: "memory://"), Counter())
        try await Self.$requestID.withValue(1) {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<200 { group.addTask { try await counter.increment(client) } }
                try await group.waitForAll()
            }
        }
        try expect(await counter.count, 200)
    }

    func testAnUnreachableLeaseStaysHeldAndLogsOneWarning() async throws {
        let messages = Mutex<[String]>([])
        LeaseholdLog.setHandler { event in messages.withLock { $0.append(event.message) } }
        defer { LeaseholdLog.setHandler(nil) }
        func warnings(about name: String) -> Int {
            messages.withLock { $0.filter { $0.contains(name) && $0.contains("unreachable") }.count }
        }
        let client = try Client(url: "memory://")
        try await client.withLock("scoped", ttl: oneHour) { _ in }
        _ = try await client.lock("dropped", ttl: oneHour).acquire()
        _ = try await client.acquireAll(["part-1", "part-2"].map { client.lock($0, ttl: oneHour) })
        try await eventually("the warnings") { warnings(about: "dropped") > 0 && warnings(about: "part-") > 0 }
        XCTAssertEqual(["scoped", "dropped", "part-"].map(warnings), [0, 1, 1])
        try expect(await client.list().map(\.name), ["dropped", "part-1", "part-2"])
        try await client.close()
    }

    func testAScopeDoesNotRetainItsLease() async throws {
        weak var state: LeaseState?
        try await Client(url: "memory://").withLock("job", ttl: oneHour) { state = $0.state }
        try await eventually("the lease to be deinitialized") { state == nil }
    }

    func testALossIsLogged() async throws {
        let warnings = Mutex<[String]>([])
        LeaseholdLog.setHandler { event in if event.level == .warn { warnings.withLock { $0.append(event.message) } } }
        defer { LeaseholdLog.setHandler(nil) }
        let store = try TestStore()
        let lease = try await store.client().lock("logged").acquire()
        try store.lose("logged")
        try await eventually("the warning") { warnings.withLock { $0.contains { $0.contains("logged") } } }
        try expect(await lease.release(), .lost)
    }
}
