import Foundation
import LeaseholdTesting
import XCTest

@testable import Leasehold

/// A loss is reported while user code blocks the cooperative pool or a callback.
final class BusyProcessTests: XCTestCase {
    func testLossCancelsTheBodyWhileThePoolIsBusy() async throws {
        let store = try TestStore()
        let error = try await failure {
            try await store.client().withLock("job") { _ in
                try withBusyPool {
                    try store.lose("job")
                    XCTAssertTrue(block { Task.isCancelled })
                }
            }
        }
        XCTAssertEqual(error.code, .lockLost)
    }

    func testLossIsLoggedWhileThePoolIsBusy() async throws {
        let isLogged = Mutex(false)
        LeaseholdLog.setHandler { event in if event.message.contains("busy-pool") { isLogged.withLock { $0 = true } } }
        defer { LeaseholdLog.setHandler(nil) }
        let store = try TestStore()
        let lease = try await store.client().lock("busy-pool").acquire()
        try withBusyPool {
            try store.lose("busy-pool")
            XCTAssertTrue(block { isLogged.withLock { $0 } })
        }
        await lease.release()
    }

    func testABlockingCancellationHandlerDelaysNoOtherLoss() async throws {
        let store = try TestStore()
        let other = try await store.client().lock("other").acquire()
        let isReported = Mutex(false)
        _ = try Dispatcher.shared().onLoss(of: other.state.native) { isReported.withLock { $0 = true } }
        _ = try await failure {
            try await store.client().withLock("job") { _ in
                try await withTaskCancellationHandler {
                    try store.lose("job")
                    try await Task.sleep(for: hangTimeout)
                } onCancel: {
                    _ = try? store.lose("other")
                    XCTAssertTrue(block { isReported.withLock { $0 } })
                }
            }
        }
    }
}

/// Polls without suspending, so that the caller keeps its thread. Returns false if the wait hangs.
private func block(until condition: () -> Bool) -> Bool {
    let deadline = ContinuousClock.now + hangTimeout
    while !condition() {
        if ContinuousClock.now > deadline { return false }
        Thread.sleep(forTimeInterval: 0.002)
    }
    return true
}

/// Runs `body` while no further task can start.
private func withBusyPool(_ body: () throws -> Void) rethrows {
    let isDone = Mutex(false)
    defer { isDone.withLock { $0 = true } }
    // The pool has a queue for each priority. On Linux it adds threads if its own are asleep, so there are spare tasks.
    for priority in Set([Task.currentPriority.rawValue, TaskPriority.medium.rawValue]) {
        for _ in 0..<2000 {
            Task.detached(priority: TaskPriority(rawValue: priority)) {
                while !block(until: { isDone.withLock { $0 } }) {}
            }
        }
    }
    try body()
}
