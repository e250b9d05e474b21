/**
 * Resource-side checks of fencing tokens.
 *
 * A holder can be paused between checking its lease and writing. A resource therefore records the highest token that it
 * has seen, and rejects writes with a lower one. The check and the write must be atomic: one SQL transaction, one Redis
 * script, or one task that serializes all writes.
 */
package leasehold.fencing

import leasehold.FencingConstants
import leasehold.LockLostException
import leasehold.LostReason
import leasehold.Protocol
import leasehold.callLocal
import leasehold.invalidInput
import leasehold.open
import leasehold.rootHandle

/**
 * Records the highest fencing token of each resource in this process. The caller must serialize each validation with its
 * write. Use a [FencingTable] if the record must outlive the process.
 *
 *     val tokens = FencingValidator()
 *     synchronized(tokens) {
 *         tokens.validate("account:42", lease.fencingToken)
 *         compute()
 *     }
 */
public class FencingValidator {
    private val handle = rootHandle.open(Protocol.openValidator())

    /**
     * Records [fencingToken] for [resource].
     *
     * @param resource the name of what is written.
     * @param fencingToken the writer's token, from 1 to 2^53 - 1.
     * @throws LockLostException with [LostReason.SUPERSEDED] if a higher token was recorded.
     */
    public fun validate(resource: String, fencingToken: Long): Unit =
        handle.callLocal(Protocol.validateToken(resource, requireToken(fencingToken)))

    /** Removes the record of a resource that no longer exists. */
    public fun remove(resource: String): Unit = handle.callLocal(Protocol.removeResource(resource))
}

internal val CONSTANTS: FencingConstants by lazy { rootHandle.callLocal(Protocol.getFencingConstants()) }

private const val MAX_FENCING_TOKEN = (1L shl 53) - 1

/** Validates a token that may go to a database driver without passing through the core. */
internal fun requireToken(token: Long): Long {
    if (token !in 1L..MAX_FENCING_TOKEN) {
        throw invalidInput("the fencing token is $token: expected 1 to $MAX_FENCING_TOKEN")
    }
    return token
}
