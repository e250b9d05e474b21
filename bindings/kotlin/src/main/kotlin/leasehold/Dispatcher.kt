package leasehold

import com.sun.jna.Platform
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.AtomicInteger
import java.util.concurrent.atomic.AtomicLong
import kotlin.coroutines.EmptyCoroutineContext
import kotlin.coroutines.intrinsics.COROUTINE_SUSPENDED
import kotlin.coroutines.intrinsics.intercepted
import kotlin.coroutines.intrinsics.suspendCoroutineUninterceptedOrReturn
import kotlin.coroutines.resume
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.SupervisorJob
import kotlinx.coroutines.launch
import kotlinx.coroutines.suspendCancellableCoroutine
import kotlinx.coroutines.yield
import leasehold.internal.CompletionQueue
import leasehold.internal.LeaseHandle
import leasehold.internal.Operation

/**
 * Drains the native completion queue on one daemon thread, and resumes the callers.
 *
 * Native threads never enter the JVM, because a garbage collection would pause them and delay renewals. User code never
 * runs on the dispatcher's thread, because it would deadlock if it waited for leasehold.
 */
internal object Dispatcher {
    /** One in this many operations that finish immediately yields to other coroutines. */
    private const val YIELD_INTERVAL = 64

    private const val THREAD_NAME = "leasehold-dispatcher"

    /** Runs user callbacks. Its pool is unbounded, so that callbacks that block cannot delay the report of a loss. */
    val scope = CoroutineScope(SupervisorJob() + Dispatchers.IO.limitedParallelism(Int.MAX_VALUE))

    /** Lazy, so that a failure to get a file descriptor is retried on the next use. */
    private val queue: CompletionQueue by lazy { mapFailure { CompletionQueue() }.also { thread.start() } }
    private val ids = AtomicLong()
    private val immediateCompletions = AtomicInteger()
    private val waiters = ConcurrentHashMap<Long, () -> Unit>()
    private val lossListeners = ConcurrentHashMap<Long, LossListener>()

    /** Held to claim a loss listener, so that [reportingLosses] gets all of its own. */
    private val claiming = Any()

    private class LossListener(val lease: LeaseHandle, val report: () -> Unit)

    val lossListenerCount: Int get() = lossListeners.size

    /** Inherits no thread locals and no class loader, which would leak an application in an application server. */
    private val thread: Thread = (if (Platform.isAndroid()) Thread(::drain, THREAD_NAME) else isolatedThread(::drain)).apply {
        contextClassLoader = null
        isDaemon = true
    }

    @JvmOnly
    private fun isolatedThread(task: Runnable) = Thread(null, task, THREAD_NAME, 0, false)

    /** Suspends until [operation] has finished. */
    suspend fun awaitDone(operation: Operation) {
        val queue = queue
        var pending = true
        try {
            suspendCancellableCoroutine<Unit> { continuation ->
                val id = ids.incrementAndGet()
                waiters[id] = { continuation.resume(Unit) }
                pending = operation.notifyDone(queue, id)
                if (pending) {
                    continuation.invokeOnCancellation { waiters.remove(id) }
                } else {
                    waiters.remove(id)
                    continuation.resume(Unit)
                }
            }
        } finally {
            // An unconfined coroutine resumes on the dispatcher's thread.
            if (Thread.currentThread() === thread) {
                switchThread()
            }
        }
        if (!pending && immediateCompletions.incrementAndGet() % YIELD_INTERVAL == 0) {
            yield()
        }
    }

    /** Parks the calling thread until [operation] has finished. */
    fun parkUntilDone(operation: Operation, interruptible: Boolean) {
        val done = java.util.concurrent.Semaphore(0)
        val id = ids.incrementAndGet()
        waiters[id] = { done.release() }
        try {
            if (operation.notifyDone(queue, id)) {
                if (interruptible) done.acquire() else done.acquireUninterruptibly()
            }
        } finally {
            waiters.remove(id)
        }
    }

    /** Calls [listener] in [scope] when [lease] is lost. Returns an id for [removeLossListener]. */
    fun addLossListener(lease: LeaseHandle, listener: () -> Unit): Long {
        val queue = queue
        val id = ids.incrementAndGet()
        lossListeners[id] = LossListener(lease, listener)
        lease.notifyLost(queue, id)
        return id
    }

    fun removeLossListener(id: Long) {
        lossListeners.remove(id)
    }

    /** Runs [action], and then the listeners of the leases that it has ended, in the calling thread. */
    fun <T> reportingLosses(action: () -> T): T {
        val claimed = ArrayList<LossListener>()
        val result = synchronized(claiming) {
            action().also {
                for ((id, listener) in lossListeners) {
                    if (listener.lease.lostReason() != null) lossListeners.remove(id)?.let(claimed::add)
                }
            }
        }
        claimed.forEach { it.report() }
        return result
    }

    /** Survives every error, even an `OutOfMemoryError`, because all waiting callers would hang without it. */
    private fun drain() {
        while (true) {
            runCatching { queue.waitForIds().forEach(::complete) }
        }
    }

    private fun complete(id: Long) {
        try {
            waiters.remove(id)?.invoke()
            if (lossListeners.containsKey(id)) {
                scope.launch { synchronized(claiming) { lossListeners.remove(id) }?.report?.invoke() }
            }
        } catch (error: Throwable) {
            // For example, the coroutine's dispatcher was closed. A logger may block, so it runs on another thread.
            runCatching { scope.launch { Log.warn("cannot deliver the result of an operation", error) } }
        }
    }

    /** Always continues on another thread. `withContext` does not if the caller is cancelled or its block is quick. */
    private suspend fun switchThread() {
        suspendCoroutineUninterceptedOrReturn<Unit> { continuation ->
            Dispatchers.Default.dispatch(EmptyCoroutineContext, Runnable { continuation.intercepted().resume(Unit) })
            COROUTINE_SUSPENDED
        }
    }
}
