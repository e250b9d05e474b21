package leasehold

import java.time.Duration
import java.util.function.Function

/**
 * Immutable saga options for the blocking API. Each method returns a changed copy.
 *
 *     SagaOptions options = new SagaOptions().retention(Duration.ofDays(7));
 */
@CheckReturnValue
public class SagaOptions private constructor(internal val ttl: Duration?, internal val retention: Duration?) {
    /** Creates the default options. */
    public constructor() : this(null, null)

    /** Sets the ttl of the saga's leases. The default is 30 s. */
    public fun ttl(ttl: Duration): SagaOptions = SagaOptions(ttl, retention)

    /** Sets how long a completed or compensated saga is kept. The default is 24 hours. */
    public fun retention(retention: Duration): SagaOptions = SagaOptions(ttl, retention)
}

/**
 * An immutable step for the blocking API. See [sagaStep] for its options. Its functions run on the thread that runs the
 * saga, and are interrupted if they time out or lose a lease.
 */
@CheckReturnValue
public class BlockingSagaStep<I> private constructor(internal val step: SagaStep<I>) {
    /** Sets the function that undoes the action. It must succeed if there is nothing to undo. */
    public fun compensate(compensation: TaskCallback<SagaTask<I>>): BlockingSagaStep<I> =
        copy(step.spec.copy(hasCompensation = true), compensate = { interruptibly { compensation.run(it) } })

    /** Sets the function that returns the names of the step's locks for an input. */
    public fun locks(names: Function<I, List<String>>): BlockingSagaStep<I> = copy(locks = { names.apply(it) })

    /** Sets the time limit of one attempt. The default is 60 s. */
    public fun timeout(timeout: Duration): BlockingSagaStep<I> = copy(step.spec.copy(timeout = timeout.toText()))

    /** Sets how long an attempt waits for its locks. The default is 60 s. */
    public fun lockWait(wait: Duration): BlockingSagaStep<I> = copy(step.spec.copy(lockWait = wait.toWaitText()))

    /** Sets how the action is retried. */
    public fun retry(policy: SagaRetry): BlockingSagaStep<I> = copy(step.spec.copy(retry = policy.toSpec()))

    /** Sets how the compensation is retried. */
    public fun compensationRetry(policy: SagaRetry): BlockingSagaStep<I> = copy(step.spec.copy(compensationRetry = policy.toSpec()))

    /** Releases the step's locks after its action, instead of at the end of the saga. */
    public fun releaseEarly(): BlockingSagaStep<I> = copy(step.spec.copy(releaseEarly = true))

    private fun copy(
        spec: SagaStepSpec = step.spec,
        locks: (I) -> List<String> = step.locks,
        compensate: (suspend (SagaTask<I>) -> Unit)? = step.compensate,
    ) = BlockingSagaStep(SagaStep(spec, locks, compensate, step.action))

    public companion object {
        /** Creates a step whose [action] returns a result, which [codec] encodes. */
        @JvmStatic
        public fun <I, R> of(name: String, codec: Codec<R>, action: LockCallback<SagaTask<I>, R>): BlockingSagaStep<I> =
            BlockingSagaStep(SagaStep(SagaStepSpec(name, false), { emptyList() }, null) { resultOf(name, codec, interruptibly { action.run(it) }) })

        /** Creates a step whose [action] has no result. */
        @JvmStatic
        public fun <I> of(name: String, action: TaskCallback<SagaTask<I>>): BlockingSagaStep<I> =
            BlockingSagaStep(
                SagaStep(SagaStepSpec(name, false), { emptyList() }, null) {
                    interruptibly { action.run(it) }
                    NO_RESULT
                },
            )
    }
}

/** The blocking API of a [Saga]. An interrupt stops a run, which can then be resumed. */
public class BlockingSaga<I> internal constructor(private val saga: Saga<I>) {
    /** The definition's name. */
    public val name: String get() = saga.name

    /** Runs the saga [id] until it is completed, compensated or failed. See [Saga.run]. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun run(id: String, input: I): SagaStatus = blockOn { saga.run(id, input) }

    /** Takes over the saga [id]. Returns null if another process is running it. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun resume(id: String): SagaStatus? = blockOn { saga.resume(id) }

    /** Continues the compensation of the failed saga [id]. */
    @CheckReturnValue
    @Throws(InterruptedException::class)
    public fun retry(id: String): SagaStatus = blockOn { saga.retry(id) }

    /** Resumes each unfinished saga that no process is running, and returns their outcomes. */
    @Throws(InterruptedException::class)
    public fun recover(): List<SagaStatus> = blockOn { saga.recover() }

    /** Returns the status of the saga [id], or null if it does not exist or has expired. */
    @Throws(InterruptedException::class)
    public fun status(id: String): SagaStatus? = blockOn { saga.status(id) }

    /** Returns all sagas of this definition, sorted by id. */
    @Throws(InterruptedException::class)
    public fun list(): List<SagaStatus> = blockOn { saga.list() }

    override fun toString(): String = saga.toString()
}
