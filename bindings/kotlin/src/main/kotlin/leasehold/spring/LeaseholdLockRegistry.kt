package leasehold.spring

import java.time.Duration
import java.util.UUID
import leasehold.BlockingClient
import leasehold.JavaLock
import leasehold.LockOptions
import leasehold.ThreadHolds
import leasehold.invalidInput
import org.springframework.integration.support.locks.LockRegistry
import org.springframework.integration.util.CheckedCallable
import org.springframework.integration.util.CheckedRunnable

/**
 * A `LockRegistry` for Spring Integration 7. Add `spring-integration-core` to your dependencies.
 *
 *     LeaseholdLockRegistry locks = new LeaseholdLockRegistry(client);
 *     locks.executeLocked("invoice:42", Duration.ofSeconds(5), () -> send(invoice));
 *
 * A thread can re-enter a lock through any object that this registry returned for its key. The registry remembers a key
 * only until it is unlocked. Leases are renewed in the background, and `unlock` throws [leasehold.LockLostException] if the
 * lease was lost. Within a transaction, the release is [deferred][isReleaseDeferred] until the transaction has completed.
 *
 * @param client the connection to the store.
 * @param options the options of every lock. The default ttl is 30 s. An owner is not allowed.
 */
public class LeaseholdLockRegistry @JvmOverloads constructor(
    private val client: BlockingClient,
    private val options: LockOptions = LockOptions(),
) : LockRegistry<JavaLock> {
    private val holds = ThreadHolds()

    /**
     * Whether a lock that is used within a Spring transaction stays held until that has committed or rolled back, so that the
     * next holder reads what it wrote. The default is true. The thread can lock it again in the meantime. If the lease is lost
     * before the commit, the transaction is rolled back with a [leasehold.LockLostException].
     *
     *     locks.setReleaseDeferred(false); // unlock() releases immediately
     */
    @Volatile
    public var isReleaseDeferred: Boolean = true

    /**
     * Returns the lock whose name is the text of [lockKey], without contacting the store.
     *
     * @throws leasehold.InvalidInputException unless the key is a `String`, `UUID`, `Integer` or `Long`, or if the options have
     *   an owner.
     */
    override fun obtain(lockKey: Any): JavaLock = when (lockKey) {
        is String, is UUID, is Int, is Long -> JavaLock(client.lock(lockKey.toString(), options), holds) {
            if (isReleaseDeferred) TransactionHolds.join(it)
        }
        // The text of another type may differ between processes, which then would not exclude each other.
        else -> throw invalidInput(
            "the lock key is a ${lockKey.javaClass.name}: expected a String, UUID, Integer or Long; pass the object's id instead",
        )
    }

    // These overrides are synthetic so that Java sees the interface's `throws E`, which Kotlin cannot declare.

    @JvmSynthetic
    override fun <E : Throwable> executeLocked(lockKey: Any, runnable: CheckedRunnable<E>): Unit =
        super.executeLocked(lockKey, CheckedRunnable<E> { runBlock(lockKey, runnable::run) })

    @JvmSynthetic
    override fun <E : Throwable> executeLocked(lockKey: Any, waitLockDuration: Duration, runnable: CheckedRunnable<E>): Unit =
        super.executeLocked(lockKey, waitLockDuration, CheckedRunnable<E> { runBlock(lockKey, runnable::run) })

    @JvmSynthetic
    override fun <T, E : Throwable> executeLocked(lockKey: Any, callable: CheckedCallable<T, E>): T =
        super.executeLocked(lockKey, CheckedCallable<T, E> { runBlock(lockKey, callable::call) })

    @JvmSynthetic
    override fun <T, E : Throwable> executeLocked(lockKey: Any, waitLockDuration: Duration, callable: CheckedCallable<T, E>): T =
        super.executeLocked(lockKey, waitLockDuration, CheckedCallable<T, E> { runBlock(lockKey, callable::call) })

    private fun <T> runBlock(lockKey: Any, body: () -> T): T = obtain(lockKey).currentHold().runBlock(body)
}
