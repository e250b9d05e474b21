import Foundation
import LeaseholdNative
import LeaseholdTesting
import XCTest

@testable import Leasehold

/// One test for each feature that testkit/scenarios does not cover. The core's tests cover the
/// details.
final class FeaturesTests: XCTestCase {
    func testEveryErrorCodeHasACase() throws {
        let codes = try Handle.root.callLocal(Messages.errorCodes())
        XCTAssertEqual(Set(codes), Set(LockError.Code.allCases.map(\.rawValue)))
    }

    func testOptionsAreParsedOnceForAllNamesAndOwners() throws {
        let client = try Client(url: "memory://")
        let handles = try ["a", "b"].map { name in
            let lock = client.lock(name, ttl: oneHour, options: LockOptions(owner: client.newOwner()))
            return try LockAttempt(lock: lock.spec, tryOnly: false).parsedOptions()
        }
        XCTAssertTrue(handles[0] === handles[1])
    }

    func testBytesCrossBesideTheJSON() async throws {
        let value = Data((0..<50_000).map(UInt8.init(truncatingIfNeeded:))).dropFirst(3)
        XCTAssertLessThan(Messages.cacheSet(key: "page", value: value).json.count, 50)
        let election = try Client(url: "memory://").election("a", ttl: oneHour)
        let leadership = try await election.campaign(value)
        let leader = try await election.leader()
        XCTAssertEqual(leader?.value, value)
        await leadership.resign()
    }

    func testEventsMetricsAndStatistics() async throws {
        let client = try Client(url: "memory://", metrics: .init(groups: ["jo"], labels: ["service": "billing"]))
        let events = try client.events()
        try await client.withLock("job", ttl: oneHour) { _ in }
        try await client.close(timeout: oneHour)
        var kinds: [LockEventKind] = []
        for try await event in events { kinds.append(event.kind) }
        XCTAssertEqual(kinds, [.acquired, .released])
        XCTAssertTrue(try client.metricsText().contains(#"leasehold_acquires_total{group="jo",service="billing"} 1"#))
        XCTAssertEqual(try client.stats().locks.map(\.holdTime.count), [1])
    }

    func testAnErrorHasItsDetails() async throws {
        let client = try Client(url: "memory://")
        let error = try await client.withLock("job", ttl: oneHour) { _ in
            try await failure { try await client.lock("job", wait: .zero).acquire() }
        }
        do { throw error } catch LockError.Code.lockTimeout {}
        XCTAssertFalse(LockError.Code.lockLost ~= error)
        XCTAssertTrue(error.isRetryable)
        XCTAssertEqual(error.lock, "job")
        XCTAssertTrue(error.localizedDescription.contains("job"))
    }

    func testExtremeArgumentsAreRejected() async throws {
        let client = try Client(url: "memory://")
        let locks = [
            client.lock("job", ttl: .seconds(-1)), client.lock("job", ttl: .seconds(Int64.max)),
            client.lock("job", options: .init(priority: .max)), client.semaphore("job", capacity: -1).permits(),
        ]
        for lock in locks { try expect(await failure { try await lock.acquire() }.code, .invalidInput) }
        let foreign = try Client(url: "memory://").lock("job")
        try expect(await failure { try await client.acquireAll([foreign]) }.code, .invalidInput)
    }

    func testTextAndBytesSurviveEncoding() async throws {
        let (text, bytes) = ("\"\\ é 🔒", Data([0, 10, 255]))
        let election = try Client(url: "memory://").election(text, ttl: oneHour, options: .init(note: text))
        let leader = try await election.withLeadership(bytes) { _ in try await election.leader() }
        XCTAssertEqual(leader?.value, bytes)
        XCTAssertEqual(leader?.client.note, text)
        XCTAssertEqual(leader?.client.language, "swift")
        XCTAssertEqual(try String(parsing: "\0\n\u{1f}".json), "\0\n\u{1f}")
    }

    func testOwners() async throws {
        let client = try Client(url: "memory://")
        let owner = client.newOwner()
        XCTAssertEqual(Owner(owner.description.uppercased()), owner)
        XCTAssertNil(Owner("not hexadecimal"))
        try await client.withLock("job", ttl: oneHour, options: .init(owner: owner)) { XCTAssertEqual($0.owner, owner) }
        XCTAssertEqual(client.deadlockStats.victims, 0)
    }

    func testADeadlockErrorNamesTheCycle() async throws {
        let client = try Client(url: "memory://")
        let first = client.newOwner()
        let second = client.newOwner()
        let held = try await client.lock("a", options: .init(owner: first)).acquire()
        let blocking = try await client.lock("b", options: .init(owner: second)).acquire()
        let wanted = client.lock("b", options: .init(owner: first, deadlockPriority: 1))
        let waiter = Task { try await wanted.acquire() }
        try await client.waitUntilQueued("b")
        let error = try await failure { try await client.lock("a", options: .init(owner: second)).acquire() }
        XCTAssertEqual(error.cycle.map { $0.contains(#"waits for lock "a""#) }, [true, false])
        _ = await blocking.release()
        _ = try await waiter.value.release()
        _ = await held.release()
    }

    func testAnUnfairLockIsHandedOffLocally() async throws {
        let lock = try Client(url: "memory://").lock("hot", options: .init(fair: false))
        let tokens = try await withThrowingTaskGroup(of: Int.self) { group in
            for _ in 0..<100 {
                group.addTask {
                    let lease = try await lock.acquire()
                    let token = try lease.fencingToken
                    try await Task.sleep(for: .milliseconds(1))
                    _ = await lease.release()
                    return token
                }
            }
            return try await group.reduce(into: [Int]()) { $0.append($1) }.sorted()
        }
        XCTAssertEqual(Set(tokens).count, 100)
        // Tokens from the store are clock readings, at least a millisecond apart here.
        XCTAssertTrue(zip(tokens, tokens.dropFirst()).contains { $1 == $0 + 1 })
    }

    func testAdministrationAndAudit() async throws {
        let audit = try temporaryDirectory().appendingPathComponent("audit.jsonl").path
        let client = try Client(url: "memory://", auditFile: audit)
        try await client.ping()
        XCTAssertTrue(client.url.hasPrefix("memory:"))
        let leases = try await client.acquireAll(["a:1", "a:2", "b:1"].map { client.lock($0, ttl: oneHour) })
        try expect(await client.list(prefix: "a:", after: "a:1").map(\.name), ["a:2"])
        try expect(await client.forceRelease("b:1", reason: "stuck"), true)
        XCTAssertTrue(try String(contentsOfFile: audit, encoding: .utf8).contains("stuck"))
        await leases.release()
    }

    func testAMultiLeaseEndsWithItsLastPart() async throws {
        let client = try Client(url: "memory://")
        let leases = try await client.acquireAll(["a", "b"].map { client.lock($0, ttl: oneHour) })
        for lease in leases { await lease.release() }
        try expect(await leases.events.firstElement(), .released(.released))
        try await client.withLocks([]) { XCTAssertNil($0.remaining) }
    }

    func testDetachingInAScope() async throws {
        let client = try Client(url: "memory://")
        let (lease, ticket) = try await client.withLock("job", ttl: oneHour) { ($0, try await $0.detach()) }
        try expect(await lease.events.firstElement(), .detached)
        try expect(await client.withResumed(ticket) { $0.name }, "job")
        try await client.waitUntilUnused("job")
    }

    func testManager() async throws {
        let file = try temporaryDirectory().appendingPathComponent("locks.toml").path
        let config = """
            stores.main.url = "memory://"
            defaults = { store = "main", ttl = "1h" }
            name.workers = { kind = "semaphore", capacity = 3 }
            name.prices = { kind = "rwlock" }
            permissions.force_release = true
            """
        try config.write(toFile: file, atomically: false, encoding: .utf8)
        XCTAssertEqual(try Manager(toml: config).semaphore("workers").capacity, 3)
        let manager = try Manager(file: file)
        try expect(await failure { try manager.lock("workers") }.code, .invalidInput)
        try expect(await manager.rwlock("prices").read.withLock { $0.mode }, .shared)
        let lease = try await manager.lock("job").acquire()
        XCTAssertGreaterThan(lease.remaining, .seconds(1800))
        XCTAssertEqual(try manager.usage(of: "job")?.held, 1)
        try expect(await manager.holder(of: "job")?.fencingToken, lease.fencingToken)
        try expect(await manager.list(prefix: "job").map(\.store), ["main"])
        try expect(await manager.health().map(\.store), ["main"])
        try expect(await manager.revoke("job", reason: "stuck", gracePeriod: .milliseconds(10)).status, .forceReleased)
        try expect(await manager.isLocked("job"), false)
        try await manager.close()
        XCTAssertFalse(lease.isHeld)
    }

    func testAdaptiveTTL() async throws {
        let history = AdaptiveTTL()
        try await history.wrap(TestStore().client().lock("job")).withLock { _ in }
        try history.record(hold: .milliseconds(20))
        XCTAssertEqual(history.estimate.samples, 2)
        XCTAssertEqual(history.estimate.ttl, .seconds(30))
    }

    func testTestStore() async throws {
        let store = try TestStore()
        let lease = try await store.client().lock("job", options: .init(maxHold: oneHour)).acquire()
        for _ in 0..<2 {
            try store.advance(by: .seconds(2400))
            try lease.touch()
        }
        XCTAssertTrue(lease.isHeld)
        store.setOutage(true)
        try store.advance(by: .seconds(60))
        XCTAssertEqual(lease.lostReason, .storeUnreachable)
    }

    func testTheRetryPolicyReachesTheCore() async throws {
        let policies: [String: RetryPolicy] = [
            "initial_delay": .init(initialDelay: .zero), "max_delay": .init(maxDelay: .zero),
            "breaker_threshold": .init(breakerThreshold: 0), "probe_interval": .init(probeInterval: .zero),
        ]
        for (key, policy) in policies {
            let error: LockError = try await failure { try Client(url: "memory://", retry: policy) }
            XCTAssertTrue("\(error)".contains("retry.\(key) is"), "\(error)")
        }
    }

    func testCancellingTheMinimumHold() async throws {
        let client = try TestStore().client()
        try await client.withLock("job", ttl: oneHour, options: .init(minHold: oneHour)) { $0.cancelMinHold() }
        try await client.waitUntilUnused("job")
    }

    func testFencingValidator() async throws {
        let validator = FencingValidator()
        try validator.validate("account", fencingToken: 2)
        try expect(await failure { try validator.validate("account", fencingToken: 1) }.reason, .superseded)
        try validator.remove("account")
        try validator.validate("account", fencingToken: 1)
    }

    func testHTTPAndRedisFencing() async throws {
        try await TestStore().client().withLock("invoice:42") { lease in
            try expect(HTTPFencing.parse(HTTPFencing.format(lease)), .init(lock: lease.name, fencingToken: lease.fencingToken))
        }
        XCTAssertEqual(try RedisFencing.arguments(fencingToken: 7, command: ["DEL", "key"]), ["7", "DEL", "key"])
        XCTAssertThrowsError(try RedisFencing.arguments(fencingToken: 0, command: []))
        XCTAssertTrue(RedisFencing.isStaleTokenError(TestFailure("ERR \(fencingConstants.redisStaleError) 7")))
        XCTAssertFalse(RedisFencing.isStaleTokenError(TestFailure("ERR unknown command")))
    }

    func testEtcdFencingRejectsAnotherStore() async throws {
        let lease = try await TestStore().client().lock("a").acquire()
        try expect(await failure { try EtcdFencing.condition(lease) }.code, .unsupported)
        _ = await lease.release()
    }

    func testSQLFencing() async throws {
        let table = try FencingTable("tokens", vendor: .mysql)
        var statements: [String] = []
        try await table.validate("account", fencingToken: 2) { sql, _, _ in
            statements.append(sql)
            return 1
        }
        XCTAssertEqual(statements, table.validateSQL)
        try expect(await failure { try await table.validate("account", fencingToken: 1) { _, _, _ in 0 } }.reason, .superseded)
        try expect(await failure { try await table.validate("account", fencingToken: 1) { _, _, _ in 2 } }.code, .invalidInput)
        XCTAssertTrue(try FencingColumn("token", vendor: .postgresql, placeholder: "$3").whereSQL.contains("$3"))
    }
}
