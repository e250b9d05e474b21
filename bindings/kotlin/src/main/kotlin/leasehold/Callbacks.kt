/** Runs the user's functions for jobs, caches and sagas. Their blocking forms reuse the coroutine code. */
package leasehold

import java.util.concurrent.Executor
import java.util.concurrent.LinkedBlockingQueue
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.async
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.ensureActive
import kotlinx.coroutines.isActive
import kotlinx.coroutines.runInterruptible

/** Code without a result that receives a [T]. Unlike a `Consumer`, it may throw checked exceptions. */
public fun interface TaskCallback<T> {
    @Throws(Exception::class)
    public fun run(task: T)
}

/** Runs [block] on the calling thread. An interrupt cancels it. Unlike `runBlocking`, this then waits for its cleanup. */
internal fun <T> blockOn(block: suspend () -> T): T {
    checkInterrupt()
    val tasks = LinkedBlockingQueue<Runnable>()
    val result = CoroutineScope(Executor { tasks.add(it) }.asCoroutineDispatcher()).async { runCatching { block() } }
    result.invokeOnCompletion { tasks.add(Runnable {}) }
    var interrupt: InterruptedException? = null
    while (!result.isCompleted) {
        try {
            tasks.take().run()
        } catch (error: InterruptedException) {
            interrupt = error
            result.cancel()
        }
    }
    interrupt?.let { throw it }
    return result.getCompleted().getOrThrow()
}

/**
 * Calls a blocking [function], and interrupts it on cancellation. Any other interrupt stays an [InterruptedException]. If
 * the function returns all the same, so does this.
 */
internal suspend fun <T> interruptibly(function: () -> T): T {
    var returned: Result<T>? = null
    return try {
        runInterruptible { function().also { returned = Result.success(it) } }
    } catch (error: CancellationException) {
        val interrupt = error.causes().firstOrNull { it is InterruptedException }
        (returned ?: throw if (interrupt != null && currentCoroutineContext().isActive) interrupt else error).getOrThrow()
    }
}

/** Returns whether [error] is the caller's cancellation or interrupt. A function's own `withTimeout` is an ordinary failure. */
internal suspend fun stopsCaller(error: Throwable): Boolean =
    error is InterruptedException || error is CancellationException && !currentCoroutineContext().isActive

/** Throws if the caller was cancelled or interrupted. It never rethrows a failure, which would fail the caller's parent. */
internal suspend fun throwIfStopped(error: Throwable) {
    if (error is InterruptedException) throw error
    currentCoroutineContext().ensureActive()
}
