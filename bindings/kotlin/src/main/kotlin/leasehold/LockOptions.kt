package leasehold

import java.time.Duration

/**
 * Immutable lock options for the blocking API. Each method returns a changed copy.
 *
 *     LockOptions options = new LockOptions().ttl(Duration.ofSeconds(10)).wait(Duration.ofSeconds(5));
 *
 * See [Client.lock] for their ranges. An option that is not set has its default, or the value from a manager's configuration.
 */
@CheckReturnValue
public class LockOptions private constructor(private val spec: LockSpec) {
    /** Creates the default options. */
    public constructor() : this(LockSpec("", OptionsSpec()))

    /** Sets how long the lease lasts without a renewal. The default is 30 s. */
    public fun ttl(ttl: Duration): LockOptions = withOptions(spec.options.copy(ttl = ttl.toText()))

    /** Sets how long an acquire waits. The default is unlimited, and zero does not wait. */
    public fun wait(wait: Duration): LockOptions = withOptions(spec.options.copy(wait = wait.toWaitText()))

    /** Sets whether the lease is renewed in the background. The default is true. */
    public fun renew(renew: Boolean): LockOptions = withOptions(spec.options.copy(renew = renew))

    /** Sets the longest time for which the lease is renewed. [BlockingLease.touch] restarts it. */
    public fun maxHold(maxHold: Duration): LockOptions = withOptions(spec.options.copy(maxHold = maxHold.toText()))

    /** Keeps the lock held for at least this long, even if it is released earlier. It must not exceed the ttl. */
    public fun minHold(minHold: Duration): LockOptions = withOptions(spec.options.copy(minHold = minHold.toText()))

    /** Makes an acquire throw [QueueFullException] if the lock already has this many waiters. */
    public fun maxQueue(maxQueue: Int): LockOptions = withOptions(spec.options.copy(maxQueue = maxQueue))

    /** Sets the identity for reentrancy and deadlock detection. */
    public fun owner(owner: Owner): LockOptions = LockOptions(spec.copy(owner = owner.toHex()))

    /** Requests a read lock. */
    public fun shared(): LockOptions = LockOptions(spec.withMode(shared = true))

    /** Requests [count] permits of a semaphore with [capacity] permits. */
    public fun permits(count: Int, capacity: Int): LockOptions =
        LockOptions(spec.withMode(permits = count, capacity = capacity))

    /** Sets the priority in the queue. Higher values are served first, and the default is 0. */
    public fun priority(priority: Int): LockOptions = withOptions(spec.options.copy(priority = priority))

    /** Sets the priority in a deadlock, where the wait with the lowest value fails. The default is the queue priority. */
    public fun deadlockPriority(priority: Int): LockOptions = withOptions(spec.options.copy(deadlockPriority = priority))

    /** Sets whether waiters are served in arrival order across processes. The default is true. */
    public fun fair(fair: Boolean): LockOptions = withOptions(spec.options.copy(fair = fair))

    /** Sets what an acquire does during a store outage. The default is to wait. */
    public fun onUnavailable(policy: OnUnavailable): LockOptions = withOptions(spec.options.copy(onUnavailable = policy.toText()))

    /** Sets free text of at most 256 bytes, which is shown when the lock is inspected. */
    public fun note(note: String): LockOptions = withOptions(spec.options.copy(note = note))

    internal fun toSpec(name: String): LockSpec = spec.copy(name = name)

    /** For a caller that chooses the mode itself, and would otherwise ignore this one. */
    internal fun toSpecWithoutMode(name: String, advice: String): LockSpec {
        if (spec != spec.withMode()) {
            throw invalidInput("the options of ${quote(name)} must not have shared() or permits(): $advice")
        }
        return toSpec(name)
    }

    private fun withOptions(options: OptionsSpec) = LockOptions(spec.copy(options = options))
}
