import Foundation

/// An error from leasehold. A task that is cancelled receives a `CancellationError` instead.
///
/// ```swift
/// do {
///     try await client.withLock("report", wait: .seconds(5)) { _ in try await buildReport() }
/// } catch LockError.Code.lockTimeout {
///     print("another process is building the report")
/// }
/// ```
public struct LockError: Error, Hashable {
    /// The kind of an error. Its raw value is stable, and is the same in every language.
    public struct Code: Sendable, Hashable, CaseIterable {
        // It is not an enum, because a `catch` clause does not use `~=` for an enum's case.

        /// The code, such as `LOCK_TIMEOUT`.
        public let rawValue: String

        /// An argument is invalid.
        public static let invalidInput = Code(rawValue: "INVALID_INPUT")
        /// The store, platform or build does not support the operation.
        public static let unsupported = Code(rawValue: "UNSUPPORTED")
        /// The wait expired while the lock was busy.
        public static let lockTimeout = Code(rawValue: "LOCK_TIMEOUT")
        /// The lock already has ``LockOptions/maxQueue`` waiters. Shed load, or retry later.
        public static let queueFull = Code(rawValue: "QUEUE_FULL")
        /// The attempt was cancelled, but not by the caller's task.
        public static let cancelled = Code(rawValue: "CANCELLED")
        /// The wait is part of a deadlock. Release the owner's other leases before retrying.
        public static let deadlock = Code(rawValue: "DEADLOCK")
        /// The lease ended before its release. Stop the work that it protected.
        public static let lockLost = Code(rawValue: "LOCK_LOST")
        /// The store did not respond in time.
        public static let storeUnavailable = Code(rawValue: "STORE_UNAVAILABLE")
        /// The store rejected the request, or is misconfigured or corrupt.
        public static let storeFailed = Code(rawValue: "STORE_FAILED")
        /// The store no longer has the state of a latch, barrier or election, so its outcome is unknown.
        public static let stateLost = Code(rawValue: "STATE_LOST")
        /// A cache's loader failed in another call of this client, whose load the caller had joined.
        public static let loadFailed = Code(rawValue: "LOAD_FAILED")
        /// The lease or call was inherited from the parent process through `fork`.
        public static let forked = Code(rawValue: "FORKED")
        /// The client was closed.
        public static let shutDown = Code(rawValue: "SHUT_DOWN")
        /// A bug in leasehold. Please report it with the message.
        public static let internalError = Code(rawValue: "INTERNAL")

        /// All codes.
        public static let allCases: [Code] = [
            .invalidInput, .unsupported, .lockTimeout, .queueFull, .cancelled, .deadlock, .lockLost,
            .storeUnavailable, .storeFailed, .stateLost, .loadFailed, .forked, .shutDown, .internalError,
        ]

        /// Lets a `catch` clause match an error by its code.
        public static func ~= (code: Code, error: any Error) -> Bool {
            (error as? LockError)?.code == code
        }
    }

    /// The kind of the error.
    public let code: Code
    /// What failed, without the causes.
    public let message: String
    /// Whether the same call may succeed later.
    public private(set) var isRetryable = false
    /// The lock's name, if the error concerns a lock.
    public private(set) var lock: String?
    /// Why the lease was lost, if the error reports a loss.
    public private(set) var reason: LostReason?
    /// For a deadlock, one line for each wait in the cycle, starting with the caller's.
    public private(set) var cycle: [String] = []
    /// The messages of the underlying errors, starting with the direct cause.
    public private(set) var causes: [String] = []

    init(_ code: Code, _ message: String, reason: LostReason? = nil) {
        self.code = code
        self.message = message
        self.reason = reason
    }

    func forLock(_ name: String?) -> LockError {
        var error = self
        // Error reporters record an error's fields, and a URL that was passed as a name may have credentials.
        let afterScheme = name?.components(separatedBy: "://").dropFirst().joined() ?? ""
        error.lock = afterScheme.contains(where: { ":@=".contains($0) }) ? nil : name
        return error
    }
}

extension LockError: CustomStringConvertible, LocalizedError {
    /// The message, followed by the causes.
    public var description: String { ([message] + causes).joined(separator: ": ") }

    /// The same as ``description``.
    public var errorDescription: String? { description }
}

extension LockError: Response {
    init(response: any Decoder) throws {
        let fields = try Fields(response)
        code = try Code(rawValue: fields.decode("code"))
        message = try fields.decode("message")
        isRetryable = try fields.decode("retryable")
        reason = try fields.decode("reason")
        cycle = try fields.decode("cycle")
        causes = try fields.decode("causes")
    }
}
