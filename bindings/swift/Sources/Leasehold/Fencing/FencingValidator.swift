internal import LeaseholdNative

/// Records the highest fencing token of each resource in this process, and rejects lower ones.
///
/// A holder can be paused between checking its lease and writing, so the resource must check the token.
/// The check and the write must be atomic: call ``validate(_:fencingToken:)`` on the actor that writes,
/// with no `await` in between. Use a ``FencingTable`` if the record must outlive the process.
///
/// ```swift
/// let tokens = FencingValidator()
/// try tokens.validate("account:42", fencingToken: lease.fencingToken)
/// ```
public final class FencingValidator: Sendable {
    private let handle = try! Handle.root.open(Messages.openValidator())

    /// Creates a validator that has seen no tokens.
    public init() {}

    /// Records a token for a resource.
    ///
    /// - Parameters:
    ///   - resource: The name of what is written.
    ///   - fencingToken: The writer's token, from 1 to 2^53 - 1.
    /// - Throws: ``LockError/Code/lockLost`` with ``LostReason/superseded`` if a higher token was recorded.
    public func validate(_ resource: String, fencingToken: Int) throws {
        try handle.callLocal(Messages.validateToken(resource: resource, fencingToken: checkedToken(fencingToken)))
    }

    /// Removes the record of a resource that no longer exists.
    public func remove(_ resource: String) throws {
        try handle.callLocal(Messages.removeResource(resource: resource))
    }
}

let fencingConstants = Handle.root.callInfallible(Messages.getFencingConstants())

/// Validates a token that may go to a database driver without passing through the core.
func checkedToken(_ token: Int) throws -> Int {
    let range = 1...(1 << 53 - 1)
    guard range.contains(token) else {
        throw LockError(.invalidInput, "the fencing token is \(token): expected 1 to \(range.upperBound)")
    }
    return token
}
