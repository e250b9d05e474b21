internal import LeaseholdNative

/// Makes a write to etcd conditional on a lock in the same cluster. It works with any etcd client.
///
/// ```swift
/// let held = try EtcdFencing.condition(lease)
/// // In the transaction, compare the create revision of `held.key` with `held.createRevision`.
/// ```
///
/// etcd evaluates the comparison atomically with the transaction, which does not succeed after the lease has ended.
public enum EtcdFencing {
    /// Returns the comparison that is true only while etcd has a lease.
    ///
    /// - Throws: ``LockError/Code/lockLost`` if the lease has ended, or ``LockError/Code/unsupported`` if
    ///   the lock is in another store.
    public static func condition(_ lease: Lease) throws -> EtcdCondition {
        try lease.state.handle.callLocal(Messages.getEtcdCondition(), lock: lease.name)
    }
}
