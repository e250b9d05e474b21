package leasehold

import kotlinx.coroutines.CoroutineScope
import leasehold.internal.Handle

/**
 * Sends the acquires of concurrent callers as one request, from [Client.batcher]. It does not need to be closed. A lock that
 * has an owner or is not fair is acquired without batching.
 *
 *     val batcher = client.batcher()
 *     coroutineScope {
 *         for (id in 1..100) launch { batcher.withLock(client.lock("order:$id")) { compute() } }
 *     }
 */
public class Batcher internal constructor(private val client: Handle, spec: Spec) {
    private val handle = client.open(spec)

    /**
     * Acquires [lock] as part of the next batch, and otherwise like [Lock.acquire].
     *
     * @throws InvalidInputException if the lock belongs to another client.
     * @throws LockTimeoutException if the wait expires.
     */
    public suspend fun acquire(lock: Lock): Lease = attempt(lock).await()

    /** Tries [lock] as part of the next batch. Returns null if it is busy. */
    @CheckReturnValue
    public suspend fun tryAcquire(lock: Lock): Lease? = attempt(lock, tryOnly = true).awaitOrNull()

    /** Calls [acquire], runs [block], and releases the lock, like [Lock.withLock]. */
    public suspend fun <T> withLock(lock: Lock, block: suspend CoroutineScope.(Lease) -> T): T {
        val lease = acquire(lock)
        return runWithLease(lease) { block(lease) }
    }

    internal fun attempt(lock: Lock, tryOnly: Boolean = false): Attempt<Lease> =
        Lock(handle, lock.specFor(client)).attempt(tryOnly)
}
