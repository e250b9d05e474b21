internal import LeaseholdNative

/// A distributed countdown that opens once, from ``Client/countDownLatch(_:count:retention:)``.
///
/// Reuse this value for repeated calls, because the store keeps a record for each one that is created,
/// to make retries idempotent. The name can be reused after the retention time.
public struct CountDownLatch: Sendable {
    let handle: Handle

    /// The latch's name.
    public let name: String

    /// Decreases the count, but not below zero, and returns the remaining count.
    ///
    /// It takes effect even if the task is cancelled.
    ///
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

    /// Waits until the latch is open, by default without a limit.
    ///
    /// - Throws: ``LockError/Code/lockTimeout`` if the timeout expires.
    public func wait(timeout: Duration? = nil) async throws {
        try await handle.call(Messages.awaitLatch(wait: timeout?.text), lock: name)
    }
}
