package leasehold.testing

import kotlin.time.Duration
import kotlin.time.toKotlinDuration
import leasehold.Client
import leasehold.Dispatcher
import leasehold.Protocol
import leasehold.callLocal
import leasehold.clientSpec
import leasehold.open
import leasehold.rootHandle
import leasehold.toText

/**
 * An in-memory store with a virtual clock, for testing code that uses locks.
 *
 *     val store = TestStore()
 *     val lease = store.client().lock("job").acquire()
 *     store.lose("job")
 *     assertFalse(lease.isHeld)
 *
 * A loss takes effect before [lose] or [advance] returns: its callbacks have run, and its `withLock` block is cancelled. A test
 * is therefore deterministic, also in the virtual time of `runTest`.
 */
public class TestStore {
    private val handle = rootHandle.open(Protocol.openTestStore())

    /** Whether the store is unreachable. During an outage, requests fail and leases are not renewed. */
    @Volatile
    public var outage: Boolean = false
        @Synchronized set(value) {
            handle.callLocal(Protocol.setOutage(value))
            field = value
        }

    /** Creates a client. Clients of one store contend with each other, like separate processes. */
    public fun client(): Client = Client(handle.open(Protocol.connectTestStore(clientSpec())))

    /** Moves the clock forward. The renewals, expiries and timeouts within [duration] happen before it returns. */
    public fun advance(duration: Duration): Unit = Dispatcher.reportingLosses { handle.callLocal(Protocol.advance(duration.toText())) }

    /** Moves the clock forward by a Java duration. */
    public fun advance(duration: java.time.Duration): Unit = advance(duration.toKotlinDuration())

    /** Makes all holders of a lock lose their leases immediately, and returns whether there was one. */
    public fun lose(name: String): Boolean = Dispatcher.reportingLosses { handle.callLocal(Protocol.lose(name), name) }
}
