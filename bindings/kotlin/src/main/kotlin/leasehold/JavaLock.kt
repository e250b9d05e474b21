package leasehold

import java.util.concurrent.TimeUnit
import java.util.concurrent.locks.Condition
import kotlin.time.Duration
import kotlin.time.Duration.Companion.nanoseconds

/**
 * A distributed lock as a `java.util.concurrent.locks.Lock`, from [Lock.asJavaLock].
 *
 *     JavaLock lock = client.lock("invoice:42").asJavaLock();
 *     lock.lock();
 *     try {
 *         save(row, lock.getLease().getFencingToken());
 *     } finally {
 *         lock.unlock();
 *     }
 *
 * Each thread holds its own lease. A thread can re-enter through the same `JavaLock` object, so share one as you would a
 * `ReentrantLock`. Re-entering after the lease was lost throws [LockLostException]. The lock's `wait` option is ignored,
 * because each method defines its own wait, up to a limit of 365 days. Store errors are thrown as [LockException]s.
 */
public class JavaLock internal constructor(
    private val lock: Lock,
    private val holds: ThreadHolds = ThreadHolds(),
) : java.util.concurrent.locks.Lock {
    init {
        if (lock.spec.owner != null) {
            throw invalidInput("lock ${quote(lock.name)} has an owner, so its threads would not exclude each other")
        }
    }

    /**
     * The current thread's lease.
     *
     * @throws IllegalMonitorStateException if the thread has not acquired the lock.
     */
    public val lease: BlockingLease get() = BlockingLease(currentHold().lease)

    /** Whether the current thread has acquired the lock, and its lease is still valid. */
    public val isHeldByCurrentThread: Boolean get() = holds[lock.name]?.lease?.isHeld == true

    /** Waits for the lock. An interrupt does not end the wait, and remains set. */
    override fun lock() {
        acquire(Duration.INFINITE, interruptible = false)
    }

    /** Waits for the lock until the thread is interrupted. */
    @Throws(InterruptedException::class)
    override fun lockInterruptibly() {
        acquire(Duration.INFINITE, interruptible = true)
    }

    /** Acquires the lock if it is free, and returns whether it did. */
    override fun tryLock(): Boolean = acquire(Duration.ZERO, interruptible = false)

    /** Waits up to [time] for the lock, and returns whether it was acquired. */
    @Throws(InterruptedException::class)
    override fun tryLock(time: Long, unit: TimeUnit): Boolean = try {
        acquire(unit.toNanos(time).nanoseconds, interruptible = true)
    } catch (_: LockTimeoutException) {
        false
    }

    /**
     * Undoes one acquisition by the current thread. The last one releases the lease.
     *
     * @throws IllegalMonitorStateException if the thread has not acquired the lock.
     * @throws LockLostException if the lease was lost. The acquisition is still undone.
     */
    override fun unlock() {
        val hold = currentHold()
        if (--hold.count == 0L) {
            holds.remove(lock.name)
            hold.lease.closeBlocking()
        } else if (hold.lease.lostReason != null) {
            throw hold.lease.lostError()
        }
    }

    /** Always throws `UnsupportedOperationException`. */
    override fun newCondition(): Condition = throw UnsupportedOperationException("a distributed lock has no conditions")

    override fun toString(): String = "<JavaLock ${quote(lock.name)}>"

    private fun acquire(wait: Duration, interruptible: Boolean): Boolean {
        if (interruptible) checkInterrupt()
        holds[lock.name]?.let { hold ->
            hold.lease.check()
            hold.count++
            return true
        }
        val attempt = if (wait.isPositive()) {
            lock.attempt(wait = minOf(wait, MAX_WAIT).toText())
        } else {
            lock.attempt(tryOnly = true)
        }
        holds[lock.name] = Hold(attempt.blockOrNull(interruptible) ?: return false)
        return true
    }

    private fun currentHold(): Hold = holds[lock.name]
        ?: throw IllegalMonitorStateException("the current thread has not acquired lock ${quote(lock.name)}")
}
