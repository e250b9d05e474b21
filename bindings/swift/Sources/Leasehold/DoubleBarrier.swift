internal import LeaseholdNative

/// A reusable barrier that its parties enter and leave together, from ``Client/doubleBarrier(_:parties:ttl:note:)``.
///
/// ```swift
/// try await client.doubleBarrier("step", parties: 3).withBarrier(wait: .seconds(60)) { _ in try await compute() }
/// ```
public struct DoubleBarrier: Sendable {
    let lock: Lock

    /// The number of members that the barrier waits for.
    public let parties: Int

    /// The barrier's name.
    public var name: String { lock.name }

    /// Waits until all parties have arrived. A cancelled task withdraws.
    ///
    /// Call ``BarrierGuard/leave(wait:)`` afterwards, or use ``withBarrier(wait:isolation:_:)``.
    ///
    /// - Parameter wait: The longest wait. The default is unlimited.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires. ``LockError/Code/invalidInput`` if
    ///   an option is invalid, or the name is in use with other parties or as another type.
    public func enter(wait: Duration? = nil) async throws -> BarrierGuard {
        var spec = lock.spec
        spec.options.wait = wait?.text
        let message = Messages.enterBarrier(lock: spec, parties: parties)
        return try await lock.handle.acquire(message, lock: name, wrap: BarrierGuard.init)
    }

    /// Enters the barrier, runs `body`, and leaves. Entering and leaving each take at most `wait`.
    ///
    /// If the body throws, it leaves without waiting for the other members. A loss is handled as in
    /// ``Lock/withLock(isolation:_:)``.
    ///
    /// - Parameters:
    ///   - wait: The longest wait. The default is unlimited.
    ///   - isolation: The actor on which `body` runs. The default is the caller's.
    ///   - body: The work.
    /// - Throws: ``LockError/Code/lockTimeout`` if a wait expires, ``LockError/Code/lockLost`` if the lease was lost,
    ///   or the error of `body`.
    public func withBarrier<Value: Sendable>(
        wait: Duration? = nil, isolation: isolated (any Actor)? = #isolation,
        _ body: (BarrierGuard) async throws -> Value
    ) async throws -> Value {
        let member = try await enter(wait: wait)
        return try await member.state.run(isolation: isolation) {
            let value = try await body(member)
            try await member.leave(wait: wait)
            return value
        }
    }
}

/// Membership of a ``DoubleBarrier``. ``leave(wait:)`` waits for the other members, and ``Lease/release()`` does not.
public final class BarrierGuard: Lease, @unchecked Sendable {
    /// Leaves the barrier, and waits until all members have left or their leases have expired.
    ///
    /// The member has left even after a timeout or a cancellation.
    /// Call it again to continue waiting.
    ///
    /// - Parameter wait: The longest wait. The default is unlimited.
    /// - Throws: ``LockError/Code/lockTimeout`` if the wait expires. ``LockError/Code/lockLost`` if the
    ///   lease was lost, so the other members may have continued without this one.
    public func leave(wait: Duration? = nil) async throws {
        do {
            try await state.handle.call(Messages.leaveBarrier(wait: wait?.text), lock: name)
            state.finish(.released)
        } catch let error as CancellationError {
            // The cancelled request may have ended the lease already, in which case `release` reports nothing.
            await release()
            state.finish(.pending)
            throw error
        } catch {
            // If only the store knew of the loss, the error is its only sign.
            if !isHeld { state.finish(lostReason != nil || LockError.Code.lockLost ~= error ? .lost : .released) }
            throw error
        }
    }
}
