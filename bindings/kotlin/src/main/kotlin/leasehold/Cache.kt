package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.launch
import leasehold.internal.Handle

/**
 * A cache in the store, from [Client.cache]. Null means that the source has no value, which is cached too. An encoded value
 * has at most 60 KiB. Reuse this object, because it owns the local tier.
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
     * in the background, outside the caller's coroutine context.
     *
     * @throws LockTimeoutException if the wait for another loader expires.
     * @throws LoadFailedException if the loader of another call of this client fails.
     * @throws LockLostException if the loader was cancelled because it timed out or lost its lease.
     */
    public suspend fun getOrCompute(key: String, loader: suspend () -> T?): T? {
        handle.call(Protocol.cacheGet(key), name)?.let { entry ->
            if (entry.stale) refresh(key, loader)
            return entry.value?.let(codec::decode)
        }
        val miss = handle.open(Protocol.cacheOpenMiss(key), name)
        attempt(Protocol.cacheBeginLoad(), miss).awaitOrNull()?.let { return produce(it, loader) }
        return miss.call(Protocol.cacheLoaded(), name).value?.let(codec::decode)
    }

    /**
     * Runs [writer], which updates the source and returns the new value, and caches that value. Other writers and loaders
     * of [key] wait meanwhile. If the writer fails, the key is invalidated. See [getOrCompute] for the exceptions.
     */
    public suspend fun writeThrough(key: String, writer: suspend () -> T?): T? =
        produce(attempt(Protocol.cacheBeginWrite(key)).await(), writer)

    /** Returns the cached value, even if it is stale, or null if there is none. It does not wait for a loader. */
    public suspend fun get(key: String): T? = handle.call(Protocol.cacheGet(key), name)?.value?.let(codec::decode)

    /** Caches [value], or its absence. A load in progress cannot overwrite it. */
    public suspend fun set(key: String, value: T?): Unit = handle.call(Protocol.cacheSet(key, value?.let(codec::encode)), name)

    /** Removes the value of [key]. The result of a load in progress is not cached. */
    public suspend fun invalidate(key: String): Unit = handle.call(Protocol.cacheInvalidate(key), name)

    override fun toString(): String = "<Cache ${quote(name)}>"

    private fun attempt(message: Acquisition, on: Handle = handle) = Attempt(on, message, name) { Lease(it.name(), it) }

    private suspend fun refresh(key: String, loader: suspend () -> T?) {
        val lease = attempt(Protocol.cacheBeginRefresh(key)).awaitOrNull() ?: return
        // The core logs a failure.
        Dispatcher.scope.launch { runCatching { produce(lease, loader) } }
    }

    private suspend fun produce(lease: Lease, function: suspend () -> T?): T? = runWithLease(lease, checkRelease = false) {
        try {
            coroutineScope { function() }.also { lease.handle.call(Protocol.cacheStore(it?.let(codec::encode)), name) }
        } catch (error: Throwable) {
            if (!stopsCaller(error) || !lease.isHeld) lease.handle.callLocal(Protocol.cacheFail(error.toText()), name)
            throw error
        }
    }
}
