package leasehold

import java.util.Optional

/**
 * The blocking API of a [Batcher].
 *
 *     BlockingBatcher batcher = client.batcher();
 *     try (BlockingLease lease = batcher.acquire(client.lock("order:1"))) {
 *         save(row, lease.getFencingToken());
 *     }
 */
public class BlockingBatcher internal constructor(private val batcher: Batcher) {
    /** Acquires [lock] as part of the next batch. Use the lease in try-with-resources. */
    @Throws(InterruptedException::class)
    public fun acquire(lock: Lock): BlockingLease = BlockingLease(batcher.attempt(lock).block())

    /** Tries [lock] as part of the next batch, and returns an empty result if it is busy. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryAcquire(lock: Lock): Optional<BlockingLease> =
        Optional.ofNullable(batcher.attempt(lock, tryOnly = true).blockOrNull()?.let(::BlockingLease))

    /** Calls [acquire], runs [body], and releases the lock, like [BlockingClient.withLock]. */
    @Throws(Exception::class)
    public fun <T> withLock(lock: Lock, body: LockCallback<BlockingLease, T>): T = acquire(lock).runScoped(body::run)
}
