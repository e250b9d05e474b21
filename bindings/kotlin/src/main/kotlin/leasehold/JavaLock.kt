package leasehold

import java.util.concurrent.TimeUnit
import java.util.concurrent.locks.Condition
import kotlin.time.Duration.Companion.nanoseconds
import leasehold.internal.Operation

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
 * `ReentrantLock`. Store errors are thrown as [LockException]s.
 *
 * Re-entering after a loss throws [LockLostException]. Once the thread knows of the loss, from that exception or from
 * [isHeldByCurrentThread], its next acquisition takes a new lease, whether or not it has unlocked.
 *
 * If a thread dies without unlocking, the lock stays held, and a warning is logged after a garbage collection.
 */
public class JavaLock internal constructor(
    private val lock: Lock,
    private val holds: ThreadHolds = ThreadHolds(),
    /** Is called after each acquisition and before each unlock. */
    private val onUse: (Hold) -> Unit = {},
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

    /**
     * Whether the current thread has acquired the lock, and its lease is still valid. If not, it need not [unlock], so the loss
     * does not fail the Spring transactions that it begins afterwards, except within `executeLocked`.
     */
    public val isHeldByCurrentThread: Boolean get() = holds[lock.name]?.reportHeld() == true

    /**
     * Waits for the lock. An interrupt does not end the wait, and remains set.
     *
     * @throws LockTimeoutException if the lock has a `wait` option, and it expires.
     */
    override fun lock() {
        acquire { lock.attempt().blockOrNull(interruptible = false, Operation::takeGranted) }
    }

    /**
     * Waits for the lock until the thread is interrupted.
     *
     * @throws LockTimeoutException if the lock has a `wait` option, and it expires.
     */
    @Throws(InterruptedException::class)
    override fun lockInterruptibly() {
        checkInterrupt()
        acquire { lock.attempt().block() }
    }

    /** Acquires the lock if it is free, and returns whether it did. */
    @CheckReturnValue
    override fun tryLock(): Boolean = acquire { lock.attempt(tryOnly = true).blockOrNull(interruptible = false) }

    /**
     * Waits for the lock, and returns whether it was acquired.
     *
     * @param time the longest wait, which replaces the lock's `wait` option. It is limited to 365 days.
     * @param unit the unit of [time].
     */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    override fun tryLock(time: Long, unit: TimeUnit): Boolean {
        checkInterrupt()
        val wait = minOf(unit.toNanos(time).nanoseconds, MAX_WAIT)
        val attempt = if (wait.isPositive()) lock.attempt(wait = wait.toText()) else lock.attempt(tryOnly = true)
        return acquire { attempt.blockUnlessBusy() }
    }

    /**
     * Undoes one acquisition by the current thread. The last one releases the lease.
     *
     * @throws IllegalMonitorStateException if the thread has not acquired the lock.
     * @throws LockLostException if the lease was lost. The acquisition is still undone.
     */
    override fun unlock() {
        val hold = currentHold()
        onUse(hold)
        hold.unlock()
    }

    /** Always throws `UnsupportedOperationException`. */
    override fun newCondition(): Condition = throw UnsupportedOperationException("a distributed lock has no conditions")

    override fun toString(): String = "<JavaLock ${quote(lock.name)}>"

    private inline fun acquire(newLease: () -> Lease?): Boolean {
        val hold = holds[lock.name]?.takeIf { it.reenter() } ?: holds.add(newLease() ?: return false)
        onUse(hold)
        return true
    }

    internal fun currentHold(): Hold = holds[lock.name]?.takeIf { it.isLocked }
        ?: throw IllegalMonitorStateException("the current thread has not acquired lock ${quote(lock.name)}")
}
