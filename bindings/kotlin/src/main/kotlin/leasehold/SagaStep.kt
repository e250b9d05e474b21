package leasehold

import kotlin.time.Duration

/** Fails an action or a compensation without further attempts. */
public open class PermanentFailure @JvmOverloads constructor(message: String, cause: Throwable? = null) :
    RuntimeException(message, cause)

/**
 * How an action or a compensation is retried. A property that is null has its default.
 *
 * @property maxAttempts the default is 3 for an action, and 10 for a compensation.
 * @property initialDelay the delay before the first retry, which then doubles. The default is 100 ms.
 * @property maxDelay the longest delay between retries. The default is 10 s.
 */
public data class SagaRetry(
    val maxAttempts: Int? = null,
    val initialDelay: java.time.Duration? = null,
    val maxDelay: java.time.Duration? = null,
) {
    /** Returns a copy with this [maxAttempts], for Java. */
    @CheckReturnValue
    public fun maxAttempts(maxAttempts: Int): SagaRetry = copy(maxAttempts = maxAttempts)

    /** Returns a copy with this [initialDelay], for Java. */
    @CheckReturnValue
    public fun initialDelay(initialDelay: java.time.Duration): SagaRetry = copy(initialDelay = initialDelay)

    /** Returns a copy with this [maxDelay], for Java. */
    @CheckReturnValue
    public fun maxDelay(maxDelay: java.time.Duration): SagaRetry = copy(maxDelay = maxDelay)
}

internal fun SagaRetry.toSpec() = SagaRetrySpec(initialDelay?.toText(), maxAttempts, maxDelay?.toText())

/** One attempt of a step's action or compensation. */
public class SagaTask<I> internal constructor(
    private val context: SagaContext,
    private val lease: Lease,
    /** The input with which the saga was started. */
    public val input: I,
) {
    /** The id with which the saga was started. */
    public val sagaId: String get() = context.sagaId

    /** The step's name. */
    public val step: String get() = context.step

    /** The number of this attempt, from 1. */
    public val attempt: Int get() = context.attempt

    /** The same for all attempts of this action or compensation, and different for every other. */
    public val idempotencyKey: String get() = context.idempotencyKey

    /** The idempotency key of the step's action, with which a compensation can find its effects. */
    public val actionKey: String get() = context.actionKey

    /** Greater than the tokens of all earlier attempts in this saga, or null if the store issues none. */
    public val fencingToken: Long? get() = context.fencingToken

    /** The locks that are held for this step and the earlier ones, with their fencing tokens. */
    public val locks: List<SagaLock> get() = context.locks

    /** Whether the attempt has all its leases, and has not timed out. */
    public val isHeld: Boolean get() = lease.isHeld

    /**
     * Returns the result of the action of [step], or null if it has not succeeded or has none. Do not catch the exception for
     * a result that cannot be decoded: it leaves the saga to a process that can, and uses no attempt.
     */
    public fun <R> result(step: String, codec: Codec<R>): R? = decoding { context.results.decode(step, codec) }

    /** Returns the result of the action of [step], decoded from JSON, or null if it has not succeeded. */
    public inline fun <reified R> result(step: String): R? = result(step, Codec.json<R?>())
}

/** One step of a saga whose input is an [I], from [sagaStep]. */
public class SagaStep<I> internal constructor(
    internal val spec: SagaStepSpec,
    internal val locks: (I) -> List<String>,
    internal val compensate: (suspend (SagaTask<I>) -> Unit)?,
    internal val action: suspend (SagaTask<I>) -> StepResult,
) {
    @PublishedApi
    internal constructor(
        name: String,
        compensate: (suspend (SagaTask<I>) -> Unit)?,
        locks: (I) -> List<String>,
        timeout: Duration?,
        lockWait: Duration?,
        retry: SagaRetry?,
        compensationRetry: SagaRetry?,
        releaseEarly: Boolean,
        action: suspend (SagaTask<I>) -> StepResult,
    ) : this(
        SagaStepSpec(name, compensate != null, compensationRetry?.toSpec(), lockWait?.toWaitText(), releaseEarly, retry?.toSpec(), timeout?.toText()),
        locks,
        compensate,
        action,
    )

    /** The step's name. */
    public val name: String get() = spec.name
}

/**
 * Creates a step of a saga. An exception from [action] or [compensate] is retried, unless it is a [PermanentFailure].
 *
 * @param compensate undoes the action. It also runs for the step that failed, so it must succeed if there is nothing to undo.
 * @param locks returns the names of the locks that the step needs for an input.
 * @param timeout the time after which an attempt is cancelled. The default is 60 s. An action that returns all the same
 *   is compensated, and is not repeated.
 * @param lockWait how long an attempt waits for its locks. The default is 60 s.
 * @param releaseEarly releases the step's locks after its action, instead of at the end of the saga.
 * @param codec encodes the action's result, by default as JSON.
 */
public inline fun <I, reified R> sagaStep(
    name: String,
    noinline compensate: (suspend (SagaTask<I>) -> Unit)? = null,
    noinline locks: (I) -> List<String> = { emptyList() },
    timeout: Duration? = null,
    lockWait: Duration? = null,
    retry: SagaRetry? = null,
    compensationRetry: SagaRetry? = null,
    releaseEarly: Boolean = false,
    codec: Codec<R> = Codec.json<R>(),
    noinline action: suspend (SagaTask<I>) -> R,
): SagaStep<I> = SagaStep(name, compensate, locks, timeout, lockWait, retry, compensationRetry, releaseEarly) { resultOf(name, codec, action(it)) }

/** Encodes what an action has returned. That is a step of its own, because its failure does not repeat the action. */
internal typealias StepResult = () -> ByteArray?

internal val NO_RESULT: StepResult = { null }

@PublishedApi
internal fun <R> resultOf(step: String, codec: Codec<R>, value: R): StepResult = { codec.encodeChecked(requireFinished(step, value)) }

internal fun <R> List<SagaStepResult>.decode(step: String, codec: Codec<R>): R? = find { it.step == step }?.value?.let(codec::decode)

internal fun <T> decoding(decode: () -> T): T = try {
    decode()
} catch (error: Exception) {
    throw UndecodableException(error)
}
