package leasehold

import com.sun.jna.internal.Cleaner
import java.lang.ref.WeakReference
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.AtomicBoolean
import kotlin.time.Duration
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.launch
import leasehold.internal.Handle
import leasehold.internal.LeaseHandle
import leasehold.internal.Operation

/** JNA's cleaner, which uniffi's code also uses, because Android has `java.lang.ref.Cleaner` only from API 33. */
internal val CLEANER: Cleaner = Cleaner.getCleaner()

/** Keeps leases reachable while a callback or a collector waits for their end. */
private val ROOTS: MutableSet<Any> = ConcurrentHashMap.newKeySet()

/**
 * One grant of a lock, from its acquisition until its release or loss.
 *
 * A holder can be paused between checking [isHeld] and writing, so send the [fencingToken] with every write. Garbage
 * collection never releases a lease. An unreachable one stays held and renewed, and a warning is logged.
 *
 *     client.withLock("import") { lease ->
 *         lease.check(minRemaining = 5.seconds)
 *         save(row, lease.fencingToken)
 *     }
 */
public open class Lease internal constructor(
    /** The lock's name. */
    public val name: String,
    internal val native: LeaseHandle,
    /** The combined lease of a multi-lock, which its parts keep reachable. */
    private val parent: Lease? = null,
) {
    internal val handle: Handle by lazy { native.toHandle() }
    internal val requestStream by lazy { EventStream(handle, Protocol.releaseRequests(), name) }

    /** The individual leases, if this is a combined lease. */
    internal var parts: List<Lease> = emptyList()

    internal val interrupts = LossInterrupts()

    private val end = CompletableDeferred<LeaseEvent>()
    private val isListening = AtomicBoolean()
    private val cleanup = Cleanup(name, native, shouldWarn = parent == null)
    private val cleanable = CLEANER.register(this, cleanup)

    /**
     * A number that increases with every grant of the lock, up to 2^53 - 1. Only [upgrade] changes it. Do not use the token
     * of permits for writes.
     *
     * @throws UnsupportedException if the lease is a read lease, [is degraded][isDegraded], or is from ShedLock's table.
     */
    public val fencingToken: Long get() = mapFailure(name) { native.fencingToken() }

    /**
     * Whether the lease was granted without the store, under [OnUnavailable.LOCAL]. It then excludes only this client's
     * leases, has no fencing token, and is lost when the store returns.
     */
    public val isDegraded: Boolean get() = details().degraded

    /** The mode in which the lock is held. */
    public val mode: LockMode get() = details().mode

    /** For a read lease, at least the previous writer's fencing token, and below the next one's. Otherwise null. */
    public val epoch: Long? get() = details().epoch

    /** The owner with which the lock was acquired. */
    public val owner: Owner? get() = details().owner?.let(::ownerOf)

    /** Whether the lease is valid. Every read checks the clock, so it is correct after a pause. It never becomes true again. */
    public val isHeld: Boolean get() = native.isHeld()

    /** How long the lease stays valid without a renewal. It is zero after the lease has ended. */
    public val remaining: Duration get() = native.remainingSeconds().seconds

    /** Why the lease was lost, or null if it was not. */
    public val lostReason: LostReason? get() = native.lostReason()?.let(::lostReasonOf)

    /** Emits one event when the lease ends, or immediately if it has ended, and then completes. */
    public val events: Flow<LeaseEvent>
        get() = flow {
            listenForLoss()
            val root = Any() to this@Lease
            ROOTS.add(root)
            val event = try {
                end.await()
            } finally {
                ROOTS.remove(root)
            }
            emit(event)
        }

    /**
     * Emits the requests from [Client.requestRelease], including earlier ones that are still in effect, and completes when
     * the lease ends. The holder decides whether to release. Each request goes to one collector or callback.
     *
     * Collecting it adds a read of the store to every renewal. It throws [UnsupportedException] if the store does not
     * support release requests.
     */
    public val releaseRequests: Flow<ReleaseRequest> get() = requestStream.asFlow()

    /**
     * Calls [callback] once if the lease is lost, or immediately if it has been lost. It runs on a background thread, or in
     * the release that detects the loss. It may block, which delays only this lease's other loss callbacks.
     *
     *     lease.onLost { reason -> println("lost the lock: $reason") }
     */
    public fun onLost(callback: (LostReason) -> Unit) {
        onEnd("loss callback") { event -> if (event is LeaseEvent.Lost) callback(event.reason) }
    }

    /** Calls [callback] once when the lease has ended. The log calls it [what] if it fails. */
    internal fun onEnd(what: String, callback: (LeaseEvent) -> Unit) {
        listenForLoss()
        ROOTS.add(this)
        end.invokeOnCompletion {
            ROOTS.remove(this)
            logFailure(what) { callback(end.getCompleted()) }
        }
    }

    /**
     * Calls [callback] on a background thread with each of the [releaseRequests]. It may block and release the lease. The
     * next request waits for it to return.
     *
     *     lease.onReleaseRequested { request -> println("stopping because of ${request.reason}") }
     */
    public fun onReleaseRequested(callback: (ReleaseRequest) -> Unit) {
        // Started here, so that a request with a short grace period is not missed while the coroutine is dispatched.
        val first = requestStream.ready()
        Dispatcher.scope.launch {
            logFailure("subscription to release requests") {
                first.awaitResponse(name)
                releaseRequests.collect { if (isHeld) logFailure("release request callback") { callback(it) } }
            }
        }
    }

    /**
     * Checks that the lease is valid for at least [minRemaining].
     *
     *     lease.check(minRemaining = 5.seconds) // before a step that takes up to 5 s
     *
     * @throws LockLostException if it is not.
     */
    public fun check(minRemaining: Duration = Duration.ZERO): Unit =
        handle.callLocal(Protocol.check(minRemaining.toText()), name)

    /**
     * Renews the lease now for [ttl], and uses that ttl for later renewals. This also works for a non-renewing lease. It
     * never shortens the current deadline.
     *
     *     lease.extend(5.minutes)
     *
     * @param ttl the new ttl, from 10 ms to 365 days, counted from now.
     * @throws LockLostException if the lease has ended.
     * @throws StoreUnavailableException if the store does not respond.
     */
    public suspend fun extend(ttl: Duration): Unit = handle.call(Protocol.extend(ttl.toText()), name)

    /**
     * Turns a write lease into a read lease, with no other writer in between. After a store error it is a read lease that
     * may exclude other readers until it is released or downgraded again.
     *
     *     client.rwlock("prices").write().withLock { lease ->
     *         save(row, lease.fencingToken)
     *         lease.downgrade()
     *         readPrices()
     *     }
     *
     * @throws InvalidInputException if the lease holds permits.
     * @throws LockLostException if the lease has ended.
     */
    public suspend fun downgrade(): Unit = handle.call(Protocol.downgrade(), name)

    /**
     * Turns the only read lease into a write lease, with a new fencing token. After a failure it is still a read lease.
     *
     *     client.rwlock("prices").read().withLock { lease ->
     *         lease.upgrade()
     *         save(row, lease.fencingToken)
     *     }
     *
     * @throws DeadlockException if there are other readers, because two upgrades would wait for each other forever.
     */
    public suspend fun upgrade(): Unit = handle.call(Protocol.upgrade(), name)

    /**
     * Restarts the `maxHold` timer.
     *
     *     client.withLock("import", maxHold = 2.minutes) { lease ->
     *         for (row in rows) {
     *             save(row, lease.fencingToken)
     *             lease.touch()
     *         }
     *     }
     */
    public fun touch(): Unit = handle.callLocal(Protocol.touch(), name)

    /** Makes the release free the lock immediately despite `minHold`, for example so that a failed job can be retried. */
    public fun cancelMinHold(): Unit = handle.callLocal(Protocol.cancelMinHold(), name)

    /**
     * Ends this lease without releasing the lock, and returns a single-use ticket for [Client.resume] in any process.
     *
     * The lock stays held for one ttl, so call [extend] first if the ticket may wait longer. Leaving a `withLock` block
     * afterwards does nothing. After a store error or a cancellation, the lock is released or expires.
     *
     *     val ticket = client.lock("export", ttl = 5.minutes).acquire().detach()
     *
     * @throws UnsupportedException if the lease is re-entered or not fair, or its `minHold` has not passed. It stays held.
     * @throws LockLostException if the lease has ended.
     */
    public suspend fun detach(): String = detachWith { handle.call(it, name) }

    /**
     * Releases the lock. It is safe to call repeatedly, and never affects another holder's lease. If the store does not
     * respond within one second, or the caller is cancelled, the release continues in the background.
     *
     *     if (lease.release() == ReleaseStatus.LOST) println("another holder may have overlapped")
     *
     * @return the outcome. A loss is returned as [ReleaseStatus.LOST], not thrown.
     */
    public suspend fun release(): ReleaseStatus = releaseWith { it.awaitStatus(name) }

    override fun toString(): String {
        val token = runCatching { ", fencing token $fencingToken" }.getOrDefault("")
        return "<${javaClass.simpleName} of ${quote(name)}$token, ${describeState()}>"
    }

    internal fun describeState(): String = when {
        isHeld -> "held"
        end.isCompleted && end.getCompleted() == LeaseEvent.Detached -> "detached"
        else -> lostReason?.code ?: "released"
    }

    internal fun interruptOnLoss() {
        interrupts.addCaller()
        listenForLoss()
        reportLoss()
    }

    internal fun detachBlocking(): String = detachWith { handle.callBlocking(it, name) }

    internal fun releaseBlocking(): ReleaseStatus = releaseWith { it.awaitStatusBlocking(name) }

    /** Releases the lease at the end of a blocking scope, and throws if it was lost. An interrupt only ends the wait. */
    internal fun closeBlocking() {
        if (releaseBlocking() == ReleaseStatus.LOST) {
            throw lostError()
        }
    }

    internal fun releaseInBackground() {
        native.release().close()
        finish(ReleaseStatus.PENDING)
    }

    internal fun lostError(): LockException {
        val error = handle.callLocal(Protocol.lostError())
        return (error ?: LockLostException("the lease of lock ${quote(name)} was lost", ErrorDetails())).forLock(name)
    }

    /** Reports the end of this lease and of its parts. */
    internal fun finish(status: ReleaseStatus, event: LeaseEvent = LeaseEvent.Released(status)) {
        interrupts.stop()
        if (status != ReleaseStatus.RELEASED) {
            reportLoss()
        }
        val isFirst = end.complete(event)
        cleanup.shouldWarn = false
        cleanable.clean()
        val statusUnlessLost = if (status == ReleaseStatus.LOST) ReleaseStatus.RELEASED else status
        parts.forEach { it.finish(if (it.lostReason == null) statusUnlessLost else ReleaseStatus.LOST) }
        if (isFirst && parent != null && parent.parts.all { it.end.isCompleted } && !parent.end.isCompleted) {
            parent.finish(status)
        }
    }

    private fun details() = handle.callLocal(Protocol.describeLease(), name)

    private inline fun releaseWith(waitFor: (Operation) -> ReleaseStatus): ReleaseStatus {
        interrupts.stop()
        parts.forEach { it.interrupts.stop() }
        val operation = native.release()
        cleanup.shouldWarn = false
        val status = try {
            waitFor(operation)
        } catch (error: Exception) {
            if (error.isCancellation()) finish(ReleaseStatus.PENDING)
            throw error
        }
        if (status != ReleaseStatus.ALREADY_RELEASED) {
            finish(status)
        }
        return status
    }

    private inline fun detachWith(send: (Request<String>) -> String): String {
        val ticket = try {
            send(Protocol.detach())
        } catch (error: Exception) {
            if (!isHeld) finish(ReleaseStatus.PENDING)
            throw error
        }
        finish(ReleaseStatus.RELEASED, LeaseEvent.Detached)
        return ticket
    }

    private fun listenForLoss() {
        if (end.isCompleted || !isListening.compareAndSet(false, true)) {
            return
        }
        // Weak, so that an unreachable lease is still detected.
        val weak = WeakReference(this)
        val id = try {
            Dispatcher.addLossListener(native) { weak.get()?.reportLoss() }
        } catch (error: Throwable) {
            isListening.set(false)
            throw error
        }
        cleanup.listenerId = id
        // The lease may have ended before the id was stored.
        if (end.isCompleted) {
            Dispatcher.removeLossListener(id)
        }
    }

    private fun reportLoss() {
        val reason = lostReason ?: return
        interrupts.interruptAll()
        end.complete(LeaseEvent.Lost(reason))
    }

    private inline fun logFailure(what: String, action: () -> Unit) {
        try {
            action()
        } catch (error: Throwable) {
            Log.warn("the $what of lock ${quote(name)} failed", error)
        }
    }

    /** Runs when the lease ends or becomes unreachable. It must not refer to the [Lease]. */
    private class Cleanup(val name: String, val native: LeaseHandle, @Volatile var shouldWarn: Boolean) : Runnable {
        @Volatile
        var listenerId: Long? = null

        override fun run() {
            listenerId?.let(Dispatcher::removeLossListener)
            if (shouldWarn && native.anyHeld()) {
                Log.warn(
                    "the lease of lock ${quote(name)} is unreachable but was never released; " +
                        "the lock stays held until maxHold or the end of the process",
                )
            }
        }
    }
}

/** Returns whether this reports the cancellation of a coroutine or the interrupt of a thread. */
internal fun Throwable.isCancellation(): Boolean = this is CancellationException || this is InterruptedException
