package leasehold.fencing

import leasehold.causes
import leasehold.requireUnicode

/**
 * A Lua script that runs a Redis command unless a higher fencing token has been seen. It works with any Redis client.
 *
 *     jedis.eval(
 *         RedisFencing.script,
 *         RedisFencing.keys("{stock}:token", "{stock}:left"),
 *         RedisFencing.arguments(lease.fencingToken, "DECRBY", "{stock}:left", "3"),
 *     )
 *
 * The script returns the command's reply, or an error that [isStaleTokenError] recognizes.
 */
public object RedisFencing {
    /** The script's source. */
    @JvmStatic
    public val script: String get() = CONSTANTS.redisScript

    /**
     * Returns the script's keys, which must share a slot on Redis Cluster.
     *
     * @param tokenKey stores the highest token. It never expires, and deleting it lets a stale holder write again.
     * @param keys the keys that the command accesses.
     */
    @JvmStatic
    public fun keys(tokenKey: String, vararg keys: String): List<String> =
        (listOf(tokenKey) + keys).map { requireUnicode("key", it) }

    /** Returns the script's arguments: the token, followed by the command. */
    @JvmStatic
    public fun arguments(fencingToken: Long, vararg command: String): List<String> =
        listOf("${requireToken(fencingToken)}") + command

    /** Returns whether a Redis client's [error] is the script's rejection of a stale token. */
    @JvmStatic
    public fun isStaleTokenError(error: Throwable): Boolean =
        error.causes().any { it.message.orEmpty().substringAfter("ERR ").startsWith(CONSTANTS.redisStaleError) }
}
