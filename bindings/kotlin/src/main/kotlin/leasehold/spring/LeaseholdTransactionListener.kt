package leasehold.spring

import leasehold.Lease
import leasehold.enclosingLeases
import leasehold.lockedLeases
import org.springframework.transaction.TransactionExecution
import org.springframework.transaction.TransactionExecutionListener
import org.springframework.transaction.support.TransactionSynchronization
import org.springframework.transaction.support.TransactionSynchronizationManager

/**
 * Rolls back a transaction that would commit under a lost lease, although the lock was taken before the transaction began. The
 * commit then throws [leasehold.LockLostException].
 *
 * Spring Boot adds it to every transaction manager that is a bean. Elsewhere, with Spring 6.1 or later:
 *
 *     transactionManager.addListener(new LeaseholdTransactionListener());
 *
 * It covers the locks of a [LeaseholdLockRegistry], other [leasehold.JavaLock]s, and the leases of enclosing blocks such as
 * `withLock`.
 */
public class LeaseholdTransactionListener : TransactionExecutionListener {
    /** Remembers the thread's leases, because it may unlock one, or give up on it, before the commit. */
    override fun afterBegin(transaction: TransactionExecution, beginFailure: Throwable?) {
        if (beginFailure != null || !TransactionSynchronizationManager.isSynchronizationActive()) return
        val leases = currentLeases().ifEmpty { return }
        TransactionSynchronizationManager.registerSynchronization(object : TransactionSynchronization {
            override fun beforeCommit(readOnly: Boolean) = throwIfLost(leases)
        })
    }

    /** Spring rolls the transaction back if this throws. */
    override fun beforeCommit(transaction: TransactionExecution): Unit = throwIfLost(currentLeases())

    private fun currentLeases(): List<Lease> = lockedLeases() + enclosingLeases()

    private fun throwIfLost(leases: List<Lease>) {
        throw (leases.firstOrNull { it.lostReason != null } ?: return).lostError()
    }
}
