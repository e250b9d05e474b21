/** Cancellation-safe acquisition, and scopes that release a lease without masking the body's exception. */
package leasehold

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.cancel
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.isActive
import kotlinx.coroutines.withContext
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle
import leasehold.internal.Operation

/** Returns a new handle that also has the caller's current span, if there is one. */
@Volatile
internal var traceHook: ((Handle) -> Handle?)? = null

/** An acquisition that has not started. [wrap] creates the result from the native lease. */
internal class Attempt<L : Any>(
    private val handle: Handle,
    private val start: (Handle) -> Operation,
    private val lock: String?,
    private val wrap: (LeaseHandle) -> L,
) {
    constructor(handle: Handle, message: Acquisition, lock: String?, wrap: (LeaseHandle) -> L) :
        this(handle, { it.acquire(message.name, payloadOf(message.json, message.bytes)) }, lock, wrap)

    /** Returns null if the acquisition does not wait and the lock is busy. */
    suspend fun awaitOrNull(take: (Operation) -> LeaseHandle? = Operation::takeLease): L? {
        currentCoroutineContext().ensureActive()
        return execute(take, wrap) { Dispatcher.awaitDone(it) }
    }

    fun blockOrNull(interruptible: Boolean = true, take: (Operation) -> LeaseHandle? = Operation::takeLease): L? {
        if (interruptible) checkInterrupt()
        return execute(take, { wrap(it.also(::recordBlockingAcquire)) }) { it.blockUntilDone(interruptible) }
    }

    suspend fun await(): L = checkNotNull(awaitOrNull(Operation::takeGranted))

    fun block(): L = checkNotNull(blockOrNull(take = Operation::takeGranted))

    /** Returns null if the lock is still busy when the wait, if any, expires. */
    fun blockUnlessBusy(): L? = try {
        blockOrNull()
    } catch (_: LockTimeoutException) {
        null
    }

    private inline fun execute(take: (Operation) -> LeaseHandle?, wrap: (LeaseHandle) -> L, waitFor: (Operation) -> Unit): L? {
        val traced = traceHook?.invoke(handle)
        val nested = (traced ?: handle).withEnclosingLeases()
        val operation = try {
            start(nested ?: traced ?: handle)
        } finally {
            nested?.close()
            traced?.close()
        }
        try {
            waitFor(operation)
            return mapFailure(lock) { take(operation) }?.let(wrap)
        } catch (error: Throwable) {
            // Releases a lease that was granted but will never reach the caller.
            operation.cancel()
            throw error
        } finally {
            operation.close()
        }
    }
}

/** Runs [block] in a scope that is cancelled if [lease] is lost, and then releases the lease. */
internal suspend fun <T> runWithLease(lease: Lease, block: suspend CoroutineScope.() -> T): T {
    val result = try {
        val value = withContext(contextUnder(lease)) {
            // The callback also keeps this coroutine reachable while it is suspended.
            lease.onLost {
                cancel(CancellationException("the lease of lock ${quote(lease.name)} was lost", lease.lostError()))
            }
            // The lease may have been lost while this coroutine waited for a thread.
            if (lease.lostReason != null) throw lease.lostError()
            block()
        }
        requireFinished(lease.name, value)
    } catch (error: Throwable) {
        withContext(NonCancellable) {
            try {
                lease.release()
            } catch (releaseError: Exception) {
                error.addSuppressed(releaseError)
            }
        }
        val onlyScopeCancelled = error is CancellationException && currentCoroutineContext().isActive
        throw (if (onlyScopeCancelled) findLoss(error, lease.name) else null) ?: error
    }
    if (withContext(NonCancellable) { lease.release() } == ReleaseStatus.LOST) {
        throw lease.lostError()
    }
    return result
}

/** Searches the causes, because the coroutine library may wrap an exception in copies of itself. */
private fun findLoss(error: Throwable, lock: String): Throwable? =
    error.causes().firstOrNull { it is LockLostException && it.lock == lock }
