package leasehold.spring

import leasehold.Hold
import leasehold.LockLostException
import leasehold.Log
import leasehold.quote
import org.springframework.transaction.support.TransactionSynchronization
import org.springframework.transaction.support.TransactionSynchronizationManager

/** Keeps the leases that one transaction has used until it completes, and fails its commit if one was lost. */
internal class TransactionHolds private constructor() : TransactionSynchronization {
    private val holds = LinkedHashSet<Hold>()

    /** Protects a manager without a [LeaseholdTransactionListener], which checks again after all other callbacks. */
    override fun beforeCommit(readOnly: Boolean) = holds.forEach { it.lease.check() }

    override fun afterCompletion(status: Int) {
        for (hold in holds) {
            try {
                hold.leaveTransaction()
            } catch (error: LockLostException) {
                if (status != TransactionSynchronization.STATUS_ROLLED_BACK) {
                    Log.warn("lock ${quote(hold.lease.name)} was found lost after the commit, so another holder may have overlapped", error)
                }
            }
        }
    }

    companion object {
        /** Adds [hold] to the thread's transaction, if there is one. */
        fun join(hold: Hold) {
            // The first alone is true in a scope without a transaction, and the second alone in `afterCompletion`.
            if (!TransactionSynchronizationManager.isSynchronizationActive()) return
            if (!TransactionSynchronizationManager.isActualTransactionActive()) return
            val current = TransactionSynchronizationManager.getSynchronizations().firstNotNullOfOrNull { it as? TransactionHolds }
                ?: TransactionHolds().also(TransactionSynchronizationManager::registerSynchronization)
            if (current.holds.add(hold)) hold.joinTransaction()
        }
    }
}
