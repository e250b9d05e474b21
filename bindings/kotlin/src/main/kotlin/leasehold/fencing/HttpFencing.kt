package leasehold.fencing

import leasehold.BlockingLease
import leasehold.FencingHeader
import leasehold.InvalidInputException
import leasehold.Lease
import leasehold.Protocol
import leasehold.callLocal
import leasehold.rootHandle

/**
 * Carries a fencing token in an HTTP header.
 *
 *     val headers = mapOf(HttpFencing.header to HttpFencing.format(lease)) // in the client
 *     val token = HttpFencing.parse(headers.getValue(HttpFencing.header)).fencingToken // in the server
 */
public object HttpFencing {
    /** The header's name. */
    @JvmStatic
    public val header: String get() = CONSTANTS.httpHeader

    /** The response status for a stale token: 412 Precondition Failed. */
    @JvmStatic
    public val staleStatus: Int get() = CONSTANTS.httpStaleStatus

    /** Returns the header's value for [lease], such as `1795487746175228; lock=invoice:42`. */
    @JvmStatic
    public fun format(lease: Lease): String = rootHandle.callLocal(Protocol.formatHeader(lease.name, lease.fencingToken))

    /** Returns the header's value for [lease]. */
    @JvmStatic
    public fun format(lease: BlockingLease): String = format(lease.lease)

    /**
     * Parses the header's value. The server must check that the lock is the one that protects the resource.
     *
     * @throws InvalidInputException if the value is malformed.
     */
    @JvmStatic
    public fun parse(value: String): FencingHeader = rootHandle.callLocal(Protocol.parseHeader(value))
}
