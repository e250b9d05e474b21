package leasehold

import java.time.Duration

/**
 * The blocking API of a [CountDownLatch].
 *
 *     BlockingCountDownLatch loaded = client.countDownLatch("loaded:run-17", 3);
 *     loaded.countDown(); // in each of three workers
 *     loaded.await(Duration.ofMinutes(10)); // in the coordinator
 */
public class BlockingCountDownLatch internal constructor(private val latch: CountDownLatch) {
    /** The latch's name. */
    public val name: String get() = latch.name

    /** Decreases the count by [count], but not below zero, and returns the remaining count. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun countDown(count: Long = 1): Long = latch.handle.callBlocking(Protocol.countDown(count), name)

    /** Returns the remaining count, which is zero once the latch is open. */
    @Throws(InterruptedException::class)
    public fun count(): Long = latch.handle.callBlocking(Protocol.latchCount(), name)

    /**
     * Waits until the latch is open.
     *
     * @param wait the longest wait, by default unlimited.
     * @throws LockTimeoutException if the wait expires.
     */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun await(wait: Duration? = null): Unit = latch.handle.callBlocking(Protocol.awaitLatch(wait?.toWaitText()), name)

    override fun toString(): String = latch.toString()
}
