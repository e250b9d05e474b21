/** One exception class per error code. */
package leasehold

internal class ErrorDetails(
    val cause: Throwable? = null,
    val reason: LostReason? = null,
    val cycle: List<String> = emptyList(),
)

/**
 * The base class of all leasehold exceptions.
 *
 *     try {
 *         client.withLock("report", wait = 5.seconds) { compute() }
 *     } catch (error: LockException) {
 *         println("${error.code} for ${error.lock}, retryable: ${error.retryable}")
 *     }
 */
public sealed class LockException(
    message: String,
    /** The stable error code, which is the same in every language. */
    public val code: String,
    /** Whether the same call may succeed later. */
    public val retryable: Boolean,
    details: ErrorDetails,
) : RuntimeException(message, details.cause) {
    /** Why the lease was lost, if the exception reports a loss. */
    public val reason: LostReason? = details.reason

    /** The lock's name, if the exception concerns a lock. */
    public var lock: String? = null
        internal set
}

/** An argument is invalid. */
public class InvalidInputException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "INVALID_INPUT", false, details)

/** The store, platform or build does not support the operation. */
public class UnsupportedException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "UNSUPPORTED", false, details)

/** The wait expired while the lock was busy. */
public class LockTimeoutException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "LOCK_TIMEOUT", true, details)

/** The lock already has `maxQueue` waiters. Shed load, or retry later. */
public class QueueFullException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "QUEUE_FULL", true, details)

/**
 * The attempt was cancelled. This is not a `CancellationException`, which would end the caller's coroutine silently. A
 * coroutine that is cancelled itself receives its own `CancellationException`.
 */
public class CancelledException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "CANCELLED", true, details)

/** The wait is part of a deadlock. Release the owner's other leases before retrying. */
public class DeadlockException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "DEADLOCK", false, details) {
    /** One line for each wait in the cycle, starting with the caller's. */
    public val cycle: List<String> = details.cycle
}

/** The lease ended before its release, for the given [reason]. Stop the work that it protected. */
public open class LockLostException internal constructor(
    message: String,
    details: ErrorDetails,
    code: String = "LOCK_LOST",
) : LockException(message, code, false, details)

/** The store did not respond in time. */
public class StoreUnavailableException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "STORE_UNAVAILABLE", true, details)

/** The store rejected the request, or is misconfigured or corrupt. */
public class StoreFailedException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "STORE_FAILED", false, details)

/** The lease or call was inherited from the parent process through `fork`. */
public class ForkedException internal constructor(message: String, details: ErrorDetails) :
    LockLostException(message, details, "FORKED")

/** The store no longer has the state of a latch, barrier or election, so its outcome is unknown. */
public class StateLostException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "STATE_LOST", false, details)

/** A cache's loader failed in another call of this client, whose load the caller had joined. */
public class LoadFailedException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "LOAD_FAILED", false, details)

/** The client was closed. */
public class ShutDownException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "SHUT_DOWN", false, details)

/** A bug in leasehold. Please report it with the message. */
public class InternalException internal constructor(message: String, details: ErrorDetails) :
    LockException(message, "INTERNAL", false, details)

internal val EXCEPTIONS_BY_CODE: Map<String, (String, ErrorDetails) -> LockException> = mapOf(
    "INVALID_INPUT" to ::InvalidInputException,
    "UNSUPPORTED" to ::UnsupportedException,
    "LOCK_TIMEOUT" to ::LockTimeoutException,
    "QUEUE_FULL" to ::QueueFullException,
    "CANCELLED" to ::CancelledException,
    "DEADLOCK" to ::DeadlockException,
    "LOCK_LOST" to { message, details -> LockLostException(message, details) },
    "STORE_UNAVAILABLE" to ::StoreUnavailableException,
    "STORE_FAILED" to ::StoreFailedException,
    "STATE_LOST" to ::StateLostException,
    "LOAD_FAILED" to ::LoadFailedException,
    "FORKED" to ::ForkedException,
    "SHUT_DOWN" to ::ShutDownException,
    "INTERNAL" to ::InternalException,
)

/** One cause of a native error. It has no stack trace. */
internal class NativeCause(message: String, cause: Throwable?) : Exception(message, cause, false, false)

/** Creates the exception for a native failure. */
internal fun fromFailure(failure: Any?): LockException {
    fun string(name: String) = failure.field(name) as String?
    fun strings(name: String) = (failure.field(name) as List<*>).map { it as String }
    val cause = strings("causes").foldRight(null as Throwable?) { message, next -> NativeCause(message, next) }
    val create = EXCEPTIONS_BY_CODE[string("code")] ?: ::InternalException
    return create(string("message").orEmpty(), ErrorDetails(cause, string("reason")?.let(::lostReasonOf), strings("cycle")))
}

internal fun parseFailure(json: String, lock: String?): LockException = fromFailure(parseJson(json)).forLock(lock)

internal fun LockException.forLock(name: String?): LockException = apply { lock = name?.takeUnless(::mayHoldPassword) }

/** Error reporters record an exception's fields, and a URL that was passed as a name may have credentials. */
private fun mayHoldPassword(name: String): Boolean = name.substringAfter("://", "").any { it in ":@=" }

internal fun lostReasonOf(code: String): LostReason = LostReason.valueOf(code.uppercase())

internal fun invalidInput(message: String): LockException = InvalidInputException(message, ErrorDetails())

/** Returns this exception and its causes. The limit guards against a cycle. */
internal fun Throwable.causes(): Sequence<Throwable> = generateSequence(this) { it.cause }.take(10)
