internal import LeaseholdNative

/// A distributed countdown that opens once, from ``Client/countDownLatch(_:count:retention:)``.
///
/// Reuse this value for repeated calls, because the store keeps a record for each one that is created,
/// to make retries idempotent. The name can be reused after the retention time.
///
/// ```swift
/// let loaded = try client.countDownLatch("loaded:run-17", count: 3)
/// try await loaded.countDown()  // in each of three workers
/// try await loaded.wait(timeout: .seconds(600))  // in the coordinator
/// ```
public struct CountDownLatch: Sendable {
    let handle: Handle

    /// The latch's name.
    public let name: String

    /// Decreases the count, but not below zero, and returns the remaining count.
    ///
    /// It takes effect even if the task is cancelled.
    ///
    /// - Parameter count: How much to subtract, at least 1.
    /// - Throws: ``LockError/Code/invalidInput`` if `count` is not positive, or the name is in use with
    ///   another count or as another type.
    @discardableResult
    public func countDown(by count: Int = 1) async throws -> Int {
        try await handle.call(Messages.countDown(count: count), lock: name)
    }

    /// Returns the remaining count, which is zero once the latch is open.
    public func count() async throws -> Int {
        try await handle.call(Messages.latchCount(), lock: name)
    }

    /// Waits until the latch is open.
    ///
    /// - Parameter timeout: The longest wait. The default is unlimited.
    /// - Throws: ``LockError/Code/lockTimeout`` if the timeout expires.
    public func wait(timeout: Duration? = nil) async throws {
        try await handle.call(Messages.awaitLatch(wait: timeout?.text), lock: name)
    }
}
