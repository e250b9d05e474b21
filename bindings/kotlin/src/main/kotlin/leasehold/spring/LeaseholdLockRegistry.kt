package leasehold.spring

import java.util.UUID
import leasehold.BlockingClient
import leasehold.JavaLock
import leasehold.LockOptions
import leasehold.ThreadHolds
import leasehold.invalidInput
import org.springframework.integration.support.locks.LockRegistry

/**
 * A `LockRegistry` for Spring Integration 7. Add `spring-integration-core` to your dependencies.
 *
 *     LeaseholdLockRegistry locks = new LeaseholdLockRegistry(client);
 *     locks.executeLocked("invoice:42", Duration.ofSeconds(5), () -> send(invoice));
 *
 * A thread can re-enter a lock through any object that this registry returned for its key. The registry remembers a key
 * only while its lock is held. Leases are renewed in the background, and `unlock` throws [leasehold.LockLostException] if the
 * lease was lost.
 *
 * @param options the options of every lock. The default ttl is 30 s. `wait` is ignored, and an owner is not allowed.
 */
public class LeaseholdLockRegistry @JvmOverloads constructor(
    private val client: BlockingClient,
    private val options: LockOptions = LockOptions(),
) : LockRegistry<JavaLock> {
    private val holds = ThreadHolds()

    /**
     * Returns the lock whose name is the text of [lockKey], without contacting the store.
     *
     * @throws leasehold.InvalidInputException unless the key is a `String`, `UUID`, `Integer` or `Long`, or if the options have
     *   an owner.
     */
    override fun obtain(lockKey: Any): JavaLock = when (lockKey) {
        is String, is UUID, is Int, is Long -> JavaLock(client.lock(lockKey.toString(), options), holds)
        // The text of another type may differ between processes, which then would not exclude each other.
        else -> throw invalidInput(
            "the lock key is a ${lockKey.javaClass.name}: expected a String, UUID, Integer or Long; pass the object's id instead",
        )
    }
}
