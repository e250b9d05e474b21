package leasehold

import kotlin.time.Duration
import leasehold.internal.Handle

/**
 * A distributed countdown that opens once, from [Client.countDownLatch]. Its name can be reused after the retention time.
 *
 * Reuse this object for repeated calls, because the store keeps a record per object to make retries idempotent.
 *
 *     val loaded = client.countDownLatch("loaded:run-17", count = 3)
 *     loaded.countDown() // in each of three workers
 *     loaded.await(10.minutes) // in the coordinator
 */
public class CountDownLatch internal constructor(
    internal val handle: Handle,
    /** The latch's name. */
    public val name: String,
) {
    /**
     * Decreases the count by [count], but not below zero, and returns the remaining count. It takes effect even if the
     * caller is cancelled.
     *
     * @throws InvalidInputException if [count] is zero, or the name is in use with another count or as another type.
     */
    public suspend fun countDown(count: Long = 1): Long = handle.call(Protocol.countDown(count), name)

    /** Returns the remaining count, which is zero once the latch is open. */
    public suspend fun count(): Long = handle.call(Protocol.latchCount(), name)

    /**
     * Waits until the latch is open.
     *
     * @param wait the longest wait, by default unlimited.
     * @throws LockTimeoutException if the wait expires.
     * @throws StateLostException if the store no longer has the latch.
     */
    public suspend fun await(wait: Duration? = null): Unit = handle.call(Protocol.awaitLatch(wait?.toWaitText()), name)

    override fun toString(): String = "<CountDownLatch ${quote(name)}>"
}
