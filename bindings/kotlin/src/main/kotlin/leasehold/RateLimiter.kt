package leasehold

import kotlin.time.Duration
import leasehold.internal.Handle

/** How a [RateLimiter] counts permits. */
public enum class RateAlgorithm {
    /** Admits at most the limit in any window. This is the default. */
    SLIDING_WINDOW,

    /** Refills at the limit per window, and holds at most the burst. */
    TOKEN_BUCKET,
}

/**
 * A rate limit that all clients of a store share, from [Client.rateLimiter].
 *
 *     val limiter = client.rateLimiter("api:alice", 100, 1.minutes)
 *     if (!limiter.tryAcquire().allowed) println("too many requests")
 */
public class RateLimiter internal constructor(
    internal val handle: Handle,
    /** The limiter's name. */
    public val name: String,
) {
    /**
     * Takes [weight] permits if they are all available, without waiting.
     *
     * @throws InvalidInputException if an option is invalid, or [weight] is below 1 or can never be admitted.
     */
    @CheckReturnValue
    public suspend fun tryAcquire(weight: Long = 1): RateDecision = handle.call(Protocol.rateLimiterTryAcquire(weight), name)

    /**
     * Waits until it has taken [weight] permits.
     *
     * @param wait the longest wait, by default unlimited.
     * @throws LockTimeoutException as soon as the permits cannot be available within [wait].
     */
    public suspend fun acquire(weight: Long = 1, wait: Duration? = null): RateDecision =
        handle.call(Protocol.rateLimiterAcquire(weight, wait?.toWaitText()), name)

    /** Like [tryAcquire], but takes nothing. */
    @CheckReturnValue
    public suspend fun peek(weight: Long = 1): RateDecision = handle.call(Protocol.rateLimiterPeek(weight), name)

    /** Frees all permits, for example after a successful login. It never fails open. */
    public suspend fun reset(): Unit = handle.call(Protocol.rateLimiterReset(), name)

    override fun toString(): String = "<RateLimiter ${quote(name)}>"
}
