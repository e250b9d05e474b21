package leasehold.spring

import leasehold.UsedLeases
import org.springframework.transaction.TransactionExecution
import org.springframework.transaction.TransactionExecutionListener
import org.springframework.transaction.TransactionStatus

/**
 * Rolls back a transaction if a lease that its thread had at any time since it began was lost. The commit then throws
 * [leasehold.LockLostException].
 *
 * Spring Boot adds it to every transaction manager that is a bean. Elsewhere, with Spring 6.1 or later:
 *
 *     transactionManager.addListener(new LeaseholdTransactionListener());
 *
 * It covers the locks of a [LeaseholdLockRegistry], other [leasehold.JavaLock]s, and the leases of blocks such as `withLock`.
 */
public class LeaseholdTransactionListener : TransactionExecutionListener {
    override fun afterBegin(transaction: TransactionExecution, beginFailure: Throwable?) {
        // A reactive transaction is not a `TransactionStatus`, and belongs to no thread.
        if (beginFailure == null && transaction is TransactionStatus) UsedLeases.begin(transaction)
    }

    /** Spring calls this after the callbacks of all synchronizations, and rolls the transaction back if it throws. */
    override fun beforeCommit(transaction: TransactionExecution) {
        val lost = UsedLeases.of(transaction).firstOrNull { it.lostReason != null }
        if (lost != null) throw lost.lostError()
    }

    override fun afterCommit(transaction: TransactionExecution, commitFailure: Throwable?): Unit = UsedLeases.end(transaction)

    override fun afterRollback(transaction: TransactionExecution, rollbackFailure: Throwable?): Unit = UsedLeases.end(transaction)
}
