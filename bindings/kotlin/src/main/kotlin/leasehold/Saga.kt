package leasehold

import kotlin.time.Duration
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.withContext

/**
 * The definition of a saga whose input is an [I], from [Client.saga]. Steps run in order. If one fails, those that have
 * started are compensated in reverse order. Progress is kept in the store, so any process can finish a saga whose caller
 * crashed or was cancelled.
 */
public class Saga<I> @PublishedApi internal constructor(
    client: Client,
    /** The definition's name. */
    public val name: String,
    steps: List<SagaStep<I>>,
    private val codec: Codec<I>,
    ttl: Duration?,
    retention: Duration?,
) {
    private val handle = client.handle.open(Protocol.openSaga(name, steps.map { it.spec }, retention?.toText(), ttl?.toText()), name)
    private val stepsByName = steps.associateBy { it.name }

    /**
     * Runs the saga [id] until it is completed, compensated or failed. A step's exception is reported in the status. If the
     * id exists, it continues that saga or returns its outcome.
     *
     * @throws InvalidInputException if the definition or the id is invalid, or the input exceeds 32 KiB.
     * @throws LockLostException if the saga's lease was lost. The saga can then be resumed, as after a store error.
     */
    public suspend fun run(id: String, input: I): SagaStatus {
        val locks = stepsByName.values.map { SagaStepLocks(it.name, it.locks(input)) }
        return drive(attempt(Protocol.startSaga(id, codec.encode(input), locks)).await())
    }

    /** Takes over the saga [id], and runs it like [run]. Returns null if another process is running it. */
    public suspend fun resume(id: String): SagaStatus? = attempt(Protocol.resumeSaga(id)).awaitOrNull()?.let { drive(it) }

    /** Continues the compensation of the failed saga [id]. */
    public suspend fun retry(id: String): SagaStatus = drive(attempt(Protocol.retrySaga(id)).await())

    /** Resumes each unfinished saga that no process is running, and returns their outcomes. Call it periodically. */
    public suspend fun recover(): List<SagaStatus> = handle.call(Protocol.listUnfinishedSagas(), name).mapNotNull { resume(it) }

    /** Returns the status of the saga [id], or null if it does not exist or has expired. */
    public suspend fun status(id: String): SagaStatus? = handle.call(Protocol.getSagaStatus(id), name)

    /** Returns all sagas of this definition, sorted by id. */
    public suspend fun list(): List<SagaStatus> = handle.call(Protocol.listSagas(), name)

    override fun toString(): String = "<Saga ${quote(name)}>"

    private fun attempt(message: Acquisition) = Attempt(handle, message, name) { Lease(name, it) }

    private suspend fun drive(run: Lease): SagaStatus {
        try {
            while (true) {
                val task = Attempt(run.handle, Protocol.nextSagaTask(), name) { Lease(name, it) }.awaitOrNull() ?: break
                try {
                    runWithLease(task) { task.handle.call(perform(task), name) }
                } catch (error: Exception) {
                    throwIfStopped(error)
                    // A timeout or a loss ends only this attempt. The next request fails if the run cannot continue.
                    if (task.lostReason == null) throw error
                }
            }
            return run.handle.callLocal(Protocol.getSagaRunStatus(), name)
        } finally {
            withContext(NonCancellable) { run.release() }
        }
    }

    /** Calls the action or the compensation, and returns the message that reports its outcome. */
    private suspend fun perform(lease: Lease): Request<Unit> {
        val context = lease.handle.callLocal(Protocol.describeSagaTask(), name)
        val step = stepsByName.getValue(context.step)
        val task = SagaTask(context, lease, codec.decode(context.input))
        return try {
            coroutineScope {
                if (context.isCompensation) {
                    checkNotNull(step.compensate).invoke(task)
                    Protocol.completeSagaTask()
                } else {
                    Protocol.completeSagaTask(step.action(task))
                }
            }
        } catch (error: Exception) {
            throwIfStopped(error)
            Protocol.failSagaTask(error.toText(), permanent = error is PermanentFailure)
        }
    }
}
