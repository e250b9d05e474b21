/** Runs the function of a job, a cache or a saga, and reports its outcome. The core decides the rest. */
package leasehold

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.job
import kotlinx.coroutines.withContext

/** A stored value that a saga's function asked for cannot be decoded. */
internal class UndecodableException(cause: Throwable) : RuntimeException("cannot decode a stored value: $cause", cause)

/** Calls [function] under this lease, and reports how it ended. Throws its exception, or that of [encode]. */
internal suspend fun <T> Lease.runAndReport(encode: (T) -> ByteArray?, function: suspend CoroutineScope.() -> T) {
    // A cancelled scope discards the value of a function that has returned.
    var returned: Result<T>? = null
    val value = try {
        coroutineScope { function().also { if (coroutineContext.job.children.none()) returned = Result.success(it) } }
    } catch (error: Throwable) {
        (returned ?: reportFailure(describe(error), error)).getOrThrow()
    }
    val bytes = try {
        encode(value)
    } catch (error: Throwable) {
        reportFailure(Protocol.reportUnencodable(error.toThrown()), error)
    }
    report(Protocol.reportValue(bytes))
}

private suspend fun describe(error: Throwable): Request<Unit> {
    // The coroutine library may wrap an exception in copies of itself.
    val undecodable = error.causes().lastOrNull { it is UndecodableException }?.cause
    return when {
        stopsCaller(error) -> Protocol.reportCancelled()
        undecodable != null -> Protocol.reportUndecodable(undecodable.toThrown())
        else -> Protocol.reportError(error.toThrown(), permanent = error is PermanentFailure)
    }
}

private suspend fun Lease.report(request: Request<Unit>) = withContext(NonCancellable) { handle.call(request, name) }

private suspend fun Lease.reportFailure(request: Request<Unit>, error: Throwable): Nothing {
    try {
        report(request)
    } catch (reportError: LockException) {
        error.addSuppressed(reportError)
    }
    throw error
}

/** Describes an exception. Lone surrogates are replaced, because a message cannot have them. */
internal fun Throwable.toThrown() =
    Thrown(typeName = javaClass.name, message = message.orEmpty().encodeToByteArray().decodeToString())
