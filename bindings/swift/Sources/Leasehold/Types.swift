// The value types that are not generated, and extensions of those that are.

/// The end of a lease, from ``Lease/events``.
public enum LeaseEvent: Sendable, Hashable {
    /// The lease was released.
    case released(ReleaseStatus)
    /// The lease ended before its release.
    case lost(LostReason)
    /// The lease was detached, and the lock is still held.
    case detached
}

/// An identity for the locks of one unit of work, from ``Client/newOwner()``.
///
/// Reentrancy and deadlock detection use it instead of the task or thread.
public struct Owner: Sendable, Hashable, LosslessStringConvertible {
    /// The 128-bit id as 32 hexadecimal digits, which may be passed to another process.
    public let description: String

    /// Creates an owner from 1 to 32 hexadecimal digits. Returns nil for any other text.
    public init?(_ id: String) {
        guard (1...32).contains(id.count), id.allSatisfy({ $0.isASCII && $0.isHexDigit }) else { return nil }
        description = String(repeating: "0", count: 32 - id.count) + id.lowercased()
    }
}

extension Leader {
    /// The leader's value, decoded as UTF-8.
    public var text: String { String(decoding: value, as: UTF8.self) }
}

extension StoreHealth {
    /// Whether the store responded.
    public var isReachable: Bool { roundTrip != nil }
}
