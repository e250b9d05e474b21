import Leasehold
import XCTest

/// Mistakes that compile fail with a clear error.
final class MisuseTests: XCTestCase {
    func testABodyThatReturnsUnfinishedWorkIsRejected() async throws {
        try await assertRejected("a Task", Task { 1 })
        try await assertRejected("a Task", Optional(Task { 1 }))
        try await assertRejected("an AsyncSequence", AsyncStream<Int> { nil })
        try await assertRejected("a lazy sequence", [1].lazy)
    }

    private func assertRejected<Value: Sendable>(_ kind: String, _ value: Value) async throws {
        let client = try Client(url: "memory://")
        do {
            _ = try await client.withLock("a") { _ in value }
            XCTFail("\(kind) was accepted")
        } catch let error as LockError {
            XCTAssertEqual(error.code, .invalidInput)
            XCTAssertTrue(error.message.contains(kind), error.message)
        }
        try expect(await client.isLocked("a"), false)
    }
}
