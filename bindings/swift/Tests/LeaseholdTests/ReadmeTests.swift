import Leasehold
import LeaseholdTesting
import XCTest

final class ReadmeTests: XCTestCase {
    func testEverySnippetIsCompiled() throws {
        func text(of path: String) throws -> String {
            try String(contentsOfFile: path, encoding: .utf8).filter { $0 != " " }
        }
        let sources = try text(of: #filePath) + text(of: "\(repository.path)/examples/first.swift")
        let blocks = try text(of: "\(repository.path)/bindings/swift/README.md").components(separatedBy: "```")
        let snippets = blocks.filter { $0.hasPrefix("swift\n") }.map { $0.dropFirst("swift\n".count) }
            .filter { !$0.contains(".package(") }
        XCTAssertFalse(snippets.isEmpty)
        for snippet in snippets { XCTAssertTrue(sources.contains(snippet), "not compiled:\n\(snippet)") }
    }

    func testTestingSnippet() async throws {
        let store = try TestStore()
        let lease = try await store.client().lock("job").acquire()
        try store.advance(by: .seconds(3600))  // returns immediately, and the lease has been renewed
        try store.lose("job")  // the lease is lost now
        XCTAssertFalse(lease.isHeld)
        store.setOutage(true)  // requests fail until it is set to false
    }

    /// Only compiled, because it waits for other processes.
    func coordinationSnippet(client: Client) async throws {
        // Acquire all locks or none. Each exclusive lease has its own fencing token.
        try await client.withLocks([client.lock("account:1"), client.rwlock("prices").read]) { leases in
            print(try leases[0].fencingToken)
        }
        // Try each lock independently. A result is a lease, nil if the lock is busy, or an error.
        for case .success(let lease?) in try await client.tryAcquireEach([client.lock("row:1"), client.lock("row:2")]) {
            await lease.release()
        }
        // Elect a leader. `observe` is an AsyncSequence of the current leader and each change.
        let election = client.election("primary", ttl: .seconds(10))
        try await election.withLeadership("10.0.0.7:5432") { leadership in
            try await leadership.proclaim("10.0.0.8:5432")
        }
        for try await leader in election.observe() {
            print(leader?.text ?? "no leader")
        }
        // A latch opens once and is then kept for an hour, so give each run its own name.
        let ready = try client.countDownLatch("ready:run-17", count: 2)
        try await ready.countDown(by: 2)
        try await ready.wait(timeout: .seconds(5))
        // The parties of a double barrier enter together and leave together.
        try await client.doubleBarrier("step", parties: 3).withBarrier { _ in
            print("all parties have arrived")
        }
    }

    /// Only compiled, because it never returns.
    func recipeSnippets(client: Client) async throws {
        try await client.scheduled("report", cron: "0 2 * * *", timezone: "Europe/Berlin").run { tick in
            print("building the report for \(tick.scheduledAt)")
        }
        // Inside a scheduler that fires on every host:
        let ran = try await client.runOnce("cleanup", period: .seconds(3600)) { _ in print("cleaning up") }
        if !ran { print("another host has cleaned up") }

        let limiter = try client.rateLimiter("api:ada", limit: 100, window: .seconds(60))
        let decision = try await limiter.tryAcquire()
        if !decision.allowed { print("retry after \(decision.retryAfter)") }

        let names = try client.cache("names", of: String.self, ttl: .seconds(300))
        print(try await names.getOrCompute("42") { "Ada" } ?? "no such user")

        let charge = SagaStep<Int>("charge", locks: { ["account:\($0)"] }) { context in
            print("charging account \(context.input) with key \(context.idempotencyKey)")
        } compensate: { context in
            print("refunding \(context.actionKey)")
        }
        let orders = try client.saga("order", steps: [charge])
        print(try await orders.run("order-42", input: 3).state)
        try await orders.recover()  // at startup and periodically, to finish the sagas of crashed processes

        let payments = client.service("payments")
        try await payments.withRegistration(metadata: ["address": "10.0.0.7:8080"]) { _ in
            for try await instances in payments.watch() { print(instances.compactMap { $0["address"] }) }
        }

        let batcher = try client.batcher(size: 100, flushInterval: .milliseconds(2))
        try await batcher.withLock("order:42") { lease in print(lease) }
    }
}
