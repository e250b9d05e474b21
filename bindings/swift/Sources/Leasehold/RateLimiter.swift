internal import LeaseholdNative

/// How a ``RateLimiter`` counts permits.
public enum RateAlgorithm: String, Sendable, CaseIterable {
    /// Admits at most `limit` permits in any period of the window's length.
    case slidingWindow = "sliding_window"
    /// Admits at most `burst + limit × elapsed / window` permits in any period.
    case tokenBucket = "token_bucket"
}

/// Bounds how many permits all clients together can take per window.
///
/// A request takes all of its weight or nothing. A call that fails or is cancelled may have taken its permits.
///
/// ```swift
/// let limiter = try client.rateLimiter("api:alice", limit: 100, window: .seconds(60))
/// if try await !limiter.tryAcquire().allowed { print("too many requests") }
/// ```
public struct RateLimiter: Sendable {
    fileprivate let handle: Handle

    /// The limiter's name.
    public let name: String

    /// Takes `weight` permits if they are all available, without waiting for them.
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if an option is invalid, or `weight` can never be admitted.
    public func tryAcquire(weight: Int = 1) async throws -> RateDecision {
        try await handle.call(Messages.rateLimiterTryAcquire(weight: weight), lock: name)
    }

    /// Waits until it has taken `weight` permits, by default without a limit.
    ///
    /// - Throws: ``LockError/Code/lockTimeout`` as soon as the permits cannot be available within `wait`,
    ///   or the errors of ``tryAcquire(weight:)``.
    @discardableResult
    public func acquire(weight: Int = 1, wait: Duration? = nil) async throws -> RateDecision {
        try await handle.call(Messages.rateLimiterAcquire(weight: weight, wait: wait?.text), lock: name)
    }

    /// Like ``tryAcquire(weight:)``, but takes nothing.
    public func peek(weight: Int = 1) async throws -> RateDecision {
        try await handle.call(Messages.rateLimiterPeek(weight: weight), lock: name)
    }

    /// Frees all permits, for example after a successful login. It never fails open.
    public func reset() async throws {
        try await handle.call(Messages.rateLimiterReset(), lock: name)
    }
}

extension Client {
    /// Creates a rate limiter that admits `limit` permits per `window`.
    ///
    /// The default algorithm is the sliding window. A token bucket holds `burst` permits, by default `limit`.
    /// With `failOpen`, calls are allowed during an outage instead of failing.
    public func rateLimiter(
        _ name: String, limit: Int, window: Duration, algorithm: RateAlgorithm? = nil, burst: Int? = nil,
        failOpen: Bool = false
    ) throws -> RateLimiter {
        let spec = Messages.openRateLimiter(
            name: name, limit: limit, window: window.text, algorithm: algorithm?.rawValue, burst: burst,
            failOpen: failOpen)
        return RateLimiter(handle: try handle.open(spec, lock: name), name: name)
    }
}
