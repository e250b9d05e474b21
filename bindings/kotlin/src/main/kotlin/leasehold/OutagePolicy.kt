package leasehold

import java.time.Duration

/** What an acquire does while the store is unavailable. It never applies to a busy lock or a wrong password. */
public enum class OnUnavailable {
    /** Retries until the wait expires. This is the default. */
    WAIT,

    /** Throws [StoreUnavailableException], however long the wait is. */
    FAIL,

    /**
     * Grants a [degraded][Lease.isDegraded] lease. **Other processes can hold the lock at the same time.** It requires a
     * single, fair, exclusive lock, and a client that has reached its store before.
     */
    LOCAL,
}

/**
 * How a client retries failed requests, and when its circuit breaker opens. A property that is null has its default.
 *
 *     RetryPolicy policy = new RetryPolicy().maxDelay(Duration.ofSeconds(2)).breakerThreshold(5);
 *
 * @property initialDelay the delay before the first retry, which then doubles. The default is 50 ms.
 * @property maxDelay the longest delay between retries. The default is 500 ms.
 * @property breakerThreshold the number of probe intervals without a successful ping that opens the breaker. The default is 3.
 * @property probeInterval how often a store that has stopped responding is pinged. The default is 1 s.
 */
public data class RetryPolicy(
    val initialDelay: Duration? = null,
    val maxDelay: Duration? = null,
    val breakerThreshold: Int? = null,
    val probeInterval: Duration? = null,
) {
    /** Returns a copy with this [initialDelay], for Java. */
    @CheckReturnValue
    public fun initialDelay(initialDelay: Duration): RetryPolicy = copy(initialDelay = initialDelay)

    /** Returns a copy with this [maxDelay], for Java. */
    @CheckReturnValue
    public fun maxDelay(maxDelay: Duration): RetryPolicy = copy(maxDelay = maxDelay)

    /** Returns a copy with this [breakerThreshold], for Java. */
    @CheckReturnValue
    public fun breakerThreshold(breakerThreshold: Int): RetryPolicy = copy(breakerThreshold = breakerThreshold)

    /** Returns a copy with this [probeInterval], for Java. */
    @CheckReturnValue
    public fun probeInterval(probeInterval: Duration): RetryPolicy = copy(probeInterval = probeInterval)
}

internal fun OnUnavailable.toText(): String = name.lowercase()

internal fun RetryPolicy.toSpec(): RetrySpec = RetrySpec(
    initialDelay = initialDelay?.toText(),
    maxDelay = maxDelay?.toText(),
    breakerThreshold = breakerThreshold,
    probeInterval = probeInterval?.toText(),
)
