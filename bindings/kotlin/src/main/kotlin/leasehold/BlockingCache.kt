package leasehold

import java.time.Duration
import java.util.concurrent.Callable

/** Immutable cache options for the blocking API: `new CacheOptions(Duration.ofMinutes(5))`. See [Client.cache]. */
@CheckReturnValue
public class CacheOptions private constructor(private val values: Values) {
    /** Creates options under which a value is fresh for [ttl]. */
    public constructor(ttl: Duration) : this(Values(ttl.toText()))

    private data class Values(
        val ttl: String,
        val absentTtl: String? = null,
        val failOpen: Boolean? = null,
        val leaseTtl: String? = null,
        val loadTimeout: String? = null,
        val localCapacity: Int? = null,
        val localTtl: String? = null,
        val stale: String? = null,
        val wait: String? = null,
    )

    /** Sets how long after its ttl a value is still served while it is reloaded. The default is zero. */
    public fun staleWhileRevalidate(period: Duration): CacheOptions = CacheOptions(values.copy(stale = period.toText()))

    /** Sets how long an absent value is cached. The default is the ttl, and zero disables it. */
    public fun absentTtl(ttl: Duration): CacheOptions = CacheOptions(values.copy(absentTtl = ttl.toText()))

    /** Sets how many entries are also kept in memory. The default is 0. */
    public fun localCapacity(capacity: Int): CacheOptions = CacheOptions(values.copy(localCapacity = capacity))

    /** Sets the longest time for which an entry stays in memory. The default is 5 s. */
    public fun localTtl(ttl: Duration): CacheOptions = CacheOptions(values.copy(localTtl = ttl.toText()))

    /** Sets the time after which a loader that has crashed is replaced. The default is 30 s. */
    public fun leaseTtl(ttl: Duration): CacheOptions = CacheOptions(values.copy(leaseTtl = ttl.toText()))

    /** Sets the time after which a loader or writer is interrupted. The default is unlimited. */
    public fun loadTimeout(timeout: Duration): CacheOptions = CacheOptions(values.copy(loadTimeout = timeout.toText()))

    /** Sets how long a call waits for another loader or writer. The default is unlimited. */
    public fun wait(wait: Duration): CacheOptions = CacheOptions(values.copy(wait = wait.toWaitText()))

    /** Sets whether a read during an outage runs its loader instead of failing. The default is false. */
    public fun failOpen(failOpen: Boolean): CacheOptions = CacheOptions(values.copy(failOpen = failOpen))

    internal fun toSpec(name: String): Spec =
        with(values) { Protocol.cacheOpen(name, ttl, absentTtl, failOpen, leaseTtl, loadTimeout, localCapacity, localTtl, stale, wait) }
}

/**
 * The blocking API of a [Cache]. A loader or writer runs on the calling thread, unless it refreshes a stale value, and
 * then cannot see the caller's thread-locals. It is interrupted if it times out or loses its lease.
 */
public class BlockingCache<T : Any> internal constructor(private val cache: Cache<T>) {
    /** The cache's name. */
    public val name: String get() = cache.name

    /** Returns the value of [key], and calls [loader] on a miss. See [Cache.getOrCompute]. */
    @Throws(Exception::class)
    public fun getOrCompute(key: String, loader: Callable<out T?>): T? =
        blockOn { cache.getOrCompute(key) { interruptibly { loader.call() } } }

    /** Runs [writer], and caches its result. See [Cache.writeThrough]. */
    @Throws(Exception::class)
    public fun writeThrough(key: String, writer: Callable<out T?>): T? =
        blockOn { cache.writeThrough(key) { interruptibly { writer.call() } } }

    /** Returns the cached value, or null if there is none. */
    @Throws(InterruptedException::class)
    public fun get(key: String): T? = blockOn { cache.get(key) }

    /** Caches [value], or its absence. */
    @Throws(InterruptedException::class)
    public fun set(key: String, value: T?): Unit = blockOn { cache.set(key, value) }

    /** Removes the value of [key]. */
    @Throws(InterruptedException::class)
    public fun invalidate(key: String): Unit = blockOn { cache.invalidate(key) }

    override fun toString(): String = cache.toString()
}
