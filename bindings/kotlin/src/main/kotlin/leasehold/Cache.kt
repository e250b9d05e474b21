package leasehold

import kotlin.coroutines.ContinuationInterceptor
import kotlin.time.Duration
import kotlinx.coroutines.Job
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.launch
import leasehold.internal.Handle

/**
 * A cache in the store, from [Client.cache]. Null means that the source has no value, which is cached too. An encoded value
 * has at most 60 KiB. Reuse this object, because it owns the local tier.
 *
 *     val users = client.cache<String>("users", ttl = 5.minutes)
 *     println(users.getOrCompute("42") { "Ada" })
 */
public class Cache<T : Any> internal constructor(
    client: Client,
    /** The cache's name. */
    public val name: String,
    private val codec: Codec<T>,
    spec: Spec,
) {
    @PublishedApi
    internal constructor(
        client: Client,
        name: String,
        ttl: Duration,
        codec: Codec<T>,
        staleWhileRevalidate: Duration?,
        absentTtl: Duration?,
        localCapacity: Int?,
        localTtl: Duration?,
        leaseTtl: Duration?,
        loadTimeout: Duration?,
        wait: Duration?,
        failOpen: Boolean,
    ) : this(
        client,
        name,
        codec,
        Protocol.cacheOpen(
            name = name,
            ttl = ttl.toText(),
            absentTtl = absentTtl?.toText(),
            failOpen = failOpen,
            leaseTtl = leaseTtl?.toText(),
            loadTimeout = loadTimeout?.toText(),
            localCapacity = localCapacity,
            localTtl = localTtl?.toText(),
            staleWhileRevalidate = staleWhileRevalidate?.toText(),
            wait = wait?.toWaitText(),
        ),
    )

    private val handle = client.handle.open(spec, name)

    /**
     * Returns the value of [key]. On a miss, one caller of all processes runs its [loader] while the others wait. An
     * exception from the loader is thrown and not cached. A stale value is returned immediately, and the loader then runs
     * in the background, in the caller's coroutine context without its job and dispatcher. A value that cannot be decoded is
     * loaded again.
     *
     * @param key at most 1,000 bytes, together with the cache's name.
     * @throws DeadlockException if the caller is the key's own loader or writer.
     * @throws LockTimeoutException if the wait for another loader expires.
     * @throws LoadFailedException if the loader of another call of this client fails.
     * @throws LockLostException if the loader was cancelled because it timed out or lost its lease.
     */
    public suspend fun getOrCompute(key: String, loader: suspend () -> T?): T? {
        var entry = handle.call(Protocol.cacheGet(key), name)
        while (true) {
            val decoded = entry?.let { runCatching { it.value?.let(codec::decode) } }
            if (decoded?.isSuccess == true) {
                if (entry?.stale == true) refresh(key, loader)
                return decoded.getOrThrow()
            }
            val miss = handle.open(Protocol.cacheOpenMiss(key), name)
            val load = Protocol.cacheBeginLoad(undecodable = entry?.value, error = decoded?.exceptionOrNull()?.toThrown())
            attempt(load, miss).awaitOrNull()?.let { return produce(it, loader) }
            entry = miss.call(Protocol.cacheLoaded(), name)
        }
    }

    /**
     * Runs [writer], which updates the source and returns the new value, and caches that value. Other writers and loaders
     * of [key] wait meanwhile. If the writer fails or returns null, the key is invalidated. See [getOrCompute] for the exceptions.
     */
    public suspend fun writeThrough(key: String, writer: suspend () -> T?): T? =
        produce(attempt(Protocol.cacheBeginWrite(key)).await(), writer)

    /** Returns the cached value, even if it is stale, or null if there is none. It does not wait for a loader. */
    public suspend fun get(key: String): T? = handle.call(Protocol.cacheGet(key), name)?.value?.let(codec::decode)

    /** Caches [value], or its absence. A load in progress cannot overwrite it. */
    public suspend fun set(key: String, value: T?): Unit = handle.call(Protocol.cacheSet(key, codec.encodeChecked(value)), name)

    /** Removes the value of [key]. The result of a load in progress is not cached. */
    public suspend fun invalidate(key: String): Unit = handle.call(Protocol.cacheInvalidate(key), name)

    override fun toString(): String = "<Cache ${quote(name)}>"

    private fun attempt(message: Acquisition, on: Handle = handle) = Attempt(on, message, name) { Lease(it.name(), it) }

    private suspend fun refresh(key: String, loader: suspend () -> T?) {
        val lease = attempt(Protocol.cacheBeginRefresh(key)).awaitOrNull() ?: return
        // The caller's job and dispatcher may end before the refresh does.
        val context = currentCoroutineContext().minusKey(Job).minusKey(ContinuationInterceptor) + contextOutsideLeases()
        // The core logs a failure.
        Dispatcher.scope.launch(context) { runCatching { produce(lease, loader) } }
    }

    private suspend fun produce(lease: Lease, function: suspend () -> T?): T? = runWithLease(lease) {
        var decoded: T? = null
        val encode = { value: T? -> requireFinished(name, value)?.let(codec::encode)?.also { decoded = codec.decode(it) } }
        lease.runAndReport(encode) { function() }
        decoded
    }
}
