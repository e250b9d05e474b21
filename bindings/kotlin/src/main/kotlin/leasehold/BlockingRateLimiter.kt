package leasehold

import java.time.Duration
import kotlin.time.toKotlinDuration

/**
 * An immutable rate and its options, for the blocking API. Each method returns a changed copy.
 *
 *     RateLimiterOptions options = new RateLimiterOptions(100, Duration.ofMinutes(1)).algorithm(RateAlgorithm.TOKEN_BUCKET).burst(20);
 */
@CheckReturnValue
public class RateLimiterOptions private constructor(private val values: Values) {
    /** Creates options that admit [limit] permits per [window]. */
    public constructor(limit: Long, window: Duration) : this(Values(limit, window))

    private data class Values(
        val limit: Long,
        val window: Duration,
        val algorithm: RateAlgorithm? = null,
        val burst: Long? = null,
        val failOpen: Boolean = false,
    )

    /** Sets how permits are counted. The default is a sliding window. */
    public fun algorithm(algorithm: RateAlgorithm): RateLimiterOptions = RateLimiterOptions(values.copy(algorithm = algorithm))

    /** Sets how many permits a token bucket holds. The default is the limit. */
    public fun burst(permits: Long): RateLimiterOptions = RateLimiterOptions(values.copy(burst = permits))

    /** Sets whether calls are allowed during an outage instead of failing. The default is false. */
    public fun failOpen(failOpen: Boolean): RateLimiterOptions = RateLimiterOptions(values.copy(failOpen = failOpen))

    internal fun open(client: Client, name: String): RateLimiter =
        with(values) { client.rateLimiter(name, limit, window.toKotlinDuration(), algorithm, burst, failOpen) }
}

/** The blocking API of a [RateLimiter]. */
public class BlockingRateLimiter internal constructor(private val limiter: RateLimiter) {
    /** The limiter's name. */
    public val name: String get() = limiter.name

    /** Takes [weight] permits if they are all available, without waiting. */
    @JvmOverloads
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun tryAcquire(weight: Long = 1): RateDecision = limiter.handle.callBlocking(Protocol.rateLimiterTryAcquire(weight), name)

    /** Waits until it has taken [weight] permits. See [RateLimiter.acquire]. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun acquire(weight: Long = 1, wait: Duration? = null): RateDecision =
        limiter.handle.callBlocking(Protocol.rateLimiterAcquire(weight, wait?.toWaitText()), name)

    /** Like [tryAcquire], but takes nothing. */
    @JvmOverloads
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun peek(weight: Long = 1): RateDecision = limiter.handle.callBlocking(Protocol.rateLimiterPeek(weight), name)

    /** Frees all permits, for example after a successful login. It never fails open. */
    @Throws(InterruptedException::class)
    public fun reset(): Unit = limiter.handle.callBlocking(Protocol.rateLimiterReset(), name)

    override fun toString(): String = limiter.toString()
}
