import XCTest

@testable import Leasehold

final class CancelTests: XCTestCase {
    func testCancellingAtTheGrantLeavesNothingHeldInMemory() async throws { try await cancelAtTheGrant(on: .memory) }
    func testCancellingAtTheGrantLeavesNothingHeldInRedis() async throws { try await cancelAtTheGrant(on: .redis) }

    /// Races a cancellation against the release that grants the lock. A leaked lease would stay held for an hour.
    private func cancelAtTheGrant(on store: Store) async throws {
        let url = try await store.newURL(in: temporaryDirectory())
        let (holder, waiter) = (try Client(url: url), try Client(url: url))
        let lock = waiter.lock("job", ttl: oneHour)
        let attempts: [@Sendable () async throws -> Void] = [
            { try await lock.acquire().release() },
            { try await lock.withLock { _ in } },
            { try await waiter.acquireAll([lock]).release() },
        ]
        for round in 0..<300 {
            let lease = try await holder.lock("job", ttl: oneHour).acquire()
            let attempt = Task(operation: attempts[round % attempts.count])
            try await holder.waitUntilQueued("job")
            let release = Task { await lease.release() }
            // Spins, because a sleep is too coarse. The delays are from 0 to 4 ms, and most are short.
            let deadline = ContinuousClock.now + .nanoseconds(round * round * round * 4_000 / 27_000)
            while ContinuousClock.now < deadline {}
            attempt.cancel()
            do { try await attempt.value } catch is CancellationError {}
            _ = await release.value
            try await holder.waitUntilUnused("job")
        }
    }

    func testACancelledTaskDoesNotAcquireButStillReleases() async throws {
        let client = try Client(url: await Store.sqlite.newURL(in: temporaryDirectory()))
        let lease = try await client.lock("held", ttl: oneHour).acquire()
        try await Task {
            withUnsafeCurrentTask { $0?.cancel() }
            _ = try await failure(CancellationError.self) { try await client.lock("free").acquire() }
            await lease.release()
        }.value
        try await client.waitUntilUnused("held")
        try expect(await client.isLocked("free"), false)
    }

    func testCancellingTheCallerCancelsTheBodyAndReleasesAfterIt() async throws {
        let client = try Client(url: "memory://")
        let (entered, enter) = AsyncStream<Void>.makeStream()
        let task = Task {
            try await client.withLock("job", ttl: oneHour) { lease in
                enter.yield()
                defer { XCTAssertTrue(lease.isHeld) }
                try await Task.sleep(for: oneHour)
            }
        }
        try await entered.firstElement()
        task.cancel()
        _ = try await failure(CancellationError.self) { try await task.value }
        try await client.waitUntilUnused("job")
    }

    func testCancellingTheWaitToLeaveABarrierEndsTheMembership() async throws {
        let barrier = try Client(url: "memory://").doubleBarrier("step", parties: 2, ttl: oneHour)
        async let other = barrier.enter()
        let member = try await barrier.enter()
        let leaving = Task { try await member.leave() }
        leaving.cancel()
        _ = try await failure(CancellationError.self) { try await leaving.value }
        XCTAssertFalse(member.isHeld)
        try await other.leave(wait: hangTimeout)
    }

    func testACancelledConsumerLosesNoEvent() async throws {
        let election = try Client(url: "memory://").election("primary", ttl: oneHour)
        let leadership = try await election.campaign("start")
        let subscription = try election.lock.handle.subscribe(Messages.leaderChanges(name: "primary"))
        let changes = EventStream<Leader?>(lock: nil) { subscription }
        try expect(await changes.firstElement()??.text, "start")
        try await withHangTimeout {
            for round in 0..<200 {
                let consumer = Task { try await changes.firstElement() }
                try await leadership.proclaim("\(round)")
                for _ in 0..<round % 20 { await Task.yield() }
                consumer.cancel()
                var leader = try? await consumer.value
                if leader == nil { leader = try await changes.firstElement() }
                try expect(leader??.text, "\(round)")
            }
        }
        await leadership.resign()
    }

    func testCancellingAConsumerOfLeaseEventsKeepsTheLease() async throws {
        let lease = try await Client(url: "memory://").lock("job", ttl: oneHour).acquire()
        let consumer = Task { try await lease.events.firstElement() }
        consumer.cancel()
        try expect(await consumer.value, nil)
        let events = lease.events
        try expect(await lease.release(), .released)
        try expect(await events.reduce([]) { $0 + [$1] }, [.released(.released)])
    }
}
