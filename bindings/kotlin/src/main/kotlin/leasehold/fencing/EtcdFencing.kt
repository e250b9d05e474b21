package leasehold.fencing

import leasehold.BlockingLease
import leasehold.EtcdCondition
import leasehold.Lease
import leasehold.LockLostException
import leasehold.Protocol
import leasehold.UnsupportedException
import leasehold.callLocal

/**
 * Makes a write to etcd conditional on a lock in the same cluster. It works with any etcd client, such as jetcd:
 *
 *     val held = EtcdFencing.condition(lease)
 *     val key = ByteSequence.from(held.key, Charsets.UTF_8)
 *     kv.txn().If(Cmp(key, Cmp.Op.EQUAL, CmpTarget.createRevision(held.createRevision))).Then(write).commit()
 *
 * etcd evaluates the comparison atomically with the transaction, which does not succeed after the lease has ended.
 */
public object EtcdFencing {
    /**
     * Returns the comparison that is true only while etcd has [lease].
     *
     * @throws LockLostException if the lease has ended.
     * @throws UnsupportedException if the lock is in another store.
     */
    @JvmStatic
    public fun condition(lease: Lease): EtcdCondition = lease.handle.callLocal(Protocol.getEtcdCondition(), lease.name)

    /** Returns the comparison that is true only while etcd has [lease]. */
    @JvmStatic
    public fun condition(lease: BlockingLease): EtcdCondition = condition(lease.lease)
}
