import Leasehold
import XCTest

/// How `close` learns which leases a caller runs under. The core's tests cover what follows.
final class CloseTests: XCTestCase {
    func testRunningWorkMayTakeNestedLocksButOtherCallsAreRejected() async throws {
        let client = try Client(url: "memory://")
        var closed: Task<Bool, any Error>?
        try await client.withLock("a") { lease in
            // A detached task is outside of this body.
            closed = Task.detached { try await client.close(timeout: hangTimeout) }
            let waiter = await Task.detached { _ = try await client.lock("a").acquire() }.result
            XCTAssertThrowsError(try waiter.get()) { XCTAssertEqual(($0 as? LockError)?.code, .shutDown) }
            try await client.withLock("nested") { _ in XCTAssertTrue(lease.isHeld) }
        }
        try expect(await closed?.value, true)
    }

    func testTheCallersOwnLeaseIsNotWaitedFor() async throws {
        try await withHangTimeout {
            let client = try Client(url: "memory://")
            let closed = try? await client.withLock("a") { _ in try await client.close(timeout: oneHour) }
            XCTAssertNil(closed, "the lease was lost")
        }
    }
}
