package leasehold

import java.time.Duration

/** The blocking API of a [RateLimiter]. */
public class BlockingRateLimiter internal constructor(private val limiter: RateLimiter) {
    /** The limiter's name. */
    public val name: String get() = limiter.name

    /** Takes [weight] permits if they are all available, without waiting. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun tryAcquire(weight: Long = 1): RateDecision = limiter.handle.callBlocking(Protocol.rateLimiterTryAcquire(weight), name)

    /** Waits until it has taken [weight] permits. See [RateLimiter.acquire]. */
    @JvmOverloads
    @Throws(InterruptedException::class)
    public fun acquire(weight: Long = 1, wait: Duration? = null): RateDecision =
        limiter.handle.callBlocking(Protocol.rateLimiterAcquire(weight, wait?.toWaitText()), name)

    override fun toString(): String = limiter.toString()
}
