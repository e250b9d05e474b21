internal import LeaseholdNative

/// Carries a fencing token in an HTTP header.
///
/// ```swift
/// let value = try HTTPFencing.format(lease)  // the client sends it as `HTTPFencing.header`
/// let token = try HTTPFencing.parse(value).fencingToken  // in the server
/// ```
public enum HTTPFencing {
    /// The header's name.
    public static var header: String { fencingConstants.httpHeader }

    /// The response status for a stale token: 412 Precondition Failed.
    public static var staleStatus: Int { fencingConstants.httpStaleStatus }

    /// Returns the header's value for a lease, such as `1795487746175228; lock=invoice:42`.
    public static func format(_ lease: Lease) throws -> String {
        try Handle.root.callLocal(Messages.formatHeader(lock: lease.name, fencingToken: lease.fencingToken))
    }

    /// Parses the header's value. The server must check that the lock is the one that protects the resource.
    ///
    /// - Throws: ``LockError/Code/invalidInput`` if the value is malformed.
    public static func parse(_ value: String) throws -> FencingHeader {
        try Handle.root.callLocal(Messages.parseHeader(value: value))
    }
}
