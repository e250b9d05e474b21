package leasehold.shedlock

import java.util.Optional
import leasehold.BlockingClient
import leasehold.BlockingLease
import leasehold.LockOptions
import net.javacrumbs.shedlock.core.ExtensibleLockProvider
import net.javacrumbs.shedlock.core.LockConfiguration
import net.javacrumbs.shedlock.core.SimpleLock

/**
 * A `LockProvider` for ShedLock 7. Add `shedlock-core` or `shedlock-spring` to your dependencies.
 *
 *     @Bean
 *     LockProvider lockProvider(BlockingClient client) {
 *         return new LeaseholdLockProvider(client);
 *     }
 *
 * `lockAtMostFor` is the lease's ttl, and `lockAtLeastFor` is its `minHold`. If a lease is lost, the task continues, and a
 * warning is logged when it ends.
 *
 * @param renew whether leases are renewed while their tasks run. The default is false, so a lease expires after
 *   `lockAtMostFor`. If true, `lockAtMostFor` limits only how long the lock outlasts a crashed process.
 */
public class LeaseholdLockProvider @JvmOverloads constructor(
    private val client: BlockingClient,
    private val renew: Boolean = false,
) : ExtensibleLockProvider {
    /**
     * Acquires the lock if it is free, and returns an empty result if it is busy.
     *
     * @throws leasehold.StoreUnavailableException if the store does not respond.
     * @throws leasehold.InvalidInputException unless `lockAtMostFor` is between 10 ms and 365 days.
     * @throws leasehold.UnsupportedException if `lockAtLeastFor` is set and the store does not support `minHold`.
     */
    override fun lock(lockConfiguration: LockConfiguration): Optional<SimpleLock> {
        val options = LockOptions().ttl(lockConfiguration.lockAtMostFor).minHold(lockConfiguration.lockAtLeastFor).renew(renew)
        val lease = client.lock(lockConfiguration.name, options).attempt(tryOnly = true).blockOrNull(interruptible = false)
        return Optional.ofNullable(lease?.let { TaskLock(BlockingLease(it), lockConfiguration) })
    }
}
