package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.withContext
import leasehold.internal.Handle

/**
 * The definition of a saga whose input is an [I], from [Client.saga]. Steps run in order. If one fails, those that have
 * started are compensated in reverse order. Progress is kept in the store, so any process can finish a saga whose caller
 * crashed or was cancelled.
 *
 *     val orders = client.saga<String>("order", listOf(sagaStep("charge") { println(it.input) }))
 *     println(orders.run("order-42", "sku:7").state)
 */
public class Saga<I> @PublishedApi internal constructor(
    client: Client,
    /** The definition's name. */
    public val name: String,
    steps: List<SagaStep<I>>,
    private val codec: Codec<I>,
    private val isInputNullable: Boolean,
    ttl: Duration?,
    retention: Duration?,
) {
    private val handle = client.handle.open(Protocol.openSaga(name, steps.map { it.spec }, retention?.toText(), ttl?.toText()), name)
    private val stepsByName = steps.associateBy { it.name }

    /**
     * Runs the saga [id] until it is completed, compensated or failed. A step's exception is reported in the status. If the
     * id exists, it continues that saga or returns its outcome.
     *
     * @throws InvalidInputException if the definition or the id is invalid, the input exceeds 32 KiB, or the saga has values
     *   that cannot be decoded.
     * @throws LockLostException if the saga's lease was lost. The saga can then be resumed, as after a store error.
     */
    @CheckReturnValue
    public suspend fun run(id: String, input: I): SagaStatus {
        val locks = stepsByName.values.map { SagaStepLocks(it.name, it.locks(input)) }
        return checkNotNull(drive(attempt(Protocol.startSaga(id = id, input = codec.encodeChecked(input), locks = locks)).await()))
    }

    /** Takes over the saga [id], and runs it like [run]. Returns null if another process is running it. */
    @CheckReturnValue
    public suspend fun resume(id: String): SagaStatus? = attempt(Protocol.resumeSaga(id)).awaitOrNull()?.let { drive(it) }

    /** Continues the compensation of the failed saga [id]. */
    @CheckReturnValue
    public suspend fun retry(id: String): SagaStatus = checkNotNull(drive(attempt(Protocol.retrySaga(id)).await()))

    /**
     * Resumes each unfinished saga that no process is running. Call it at startup and periodically.
     *
     * @return the sagas that it has finished. One that cannot be continued is logged and skipped.
     */
    public suspend fun recover(): List<SagaStatus> = buildList {
        val recovery = handle.open(Protocol.openSagaRecovery(), name)
        while (true) {
            val run = attempt(Protocol.nextRecoveredSaga(), recovery).awaitOrNull() ?: break
            drive(run)?.let(::add)
        }
    }

    /** Returns the status of the saga [id], or null if it does not exist or has expired. */
    public suspend fun status(id: String): SagaStatus? = handle.call(Protocol.getSagaStatus(id), name)

    /** Returns all sagas of this definition, sorted by id. */
    public suspend fun list(): List<SagaStatus> = handle.call(Protocol.listSagas(), name)

    override fun toString(): String = "<Saga ${quote(name)}>"

    private fun attempt(message: Acquisition, on: Handle = handle) = Attempt(on, message, name) { Lease(name, it) }

    /** Returns null only for a saga that a recovery has skipped. */
    private suspend fun drive(run: Lease): SagaStatus? {
        try {
            while (true) {
                val task = attempt(Protocol.nextSagaTask(), run.handle).awaitOrNull() ?: break
                try {
                    runWithLease(task) { perform(task) }
                } catch (error: Throwable) {
                    // The next request fails if the run cannot continue.
                    throwIfStopped(error)
                }
            }
            return run.handle.callLocal(Protocol.getSagaOutcome(), name)
        } finally {
            withContext(NonCancellable) { run.release() }
        }
    }

    private suspend fun perform(lease: Lease) = lease.runAndReport<StepResult>(encode = { it() }) {
        val context = lease.handle.callLocal(Protocol.describeSagaTask(), name)
        val step = stepsByName.getValue(context.step)
        val task = SagaTask(context, lease, decoding { decodeInput(context.input) })
        if (context.isCompensation) {
            checkNotNull(step.compensate).invoke(task)
            NO_RESULT
        } else {
            step.action(task)
        }
    }

    @Suppress("UNCHECKED_CAST")
    private fun decodeInput(bytes: ByteArray?): I = when {
        bytes != null -> codec.decode(bytes)
        codec === UnitCodec -> Unit as I
        isInputNullable -> null as I
        else -> throw invalidInput("the saga has no input, but its input type is not nullable")
    }
}
