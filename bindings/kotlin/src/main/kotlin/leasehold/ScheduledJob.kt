package leasehold

import java.time.Instant
import kotlinx.coroutines.CoroutineScope
import leasehold.internal.Handle

/** What a job does with ticks that passed while no process could run them. */
public enum class MissedTicks {
    /** Skips a tick that is later than the grace period. This is the default. */
    SKIP,

    /** Runs the most recent missed tick. */
    LATEST,

    /** Runs the missed ticks in order. */
    ALL,
}

/** One run of a job. */
public class Tick internal constructor(
    /** The time for which the run was scheduled. */
    public val scheduledAt: Instant,
    /** The lease that keeps runs from overlapping. It is released when the run ends. */
    public val lease: Lease,
)

/**
 * A schedule of which each tick starts on at most one process, from [Client.scheduled]. Runs do not overlap.
 *
 *     val job = client.scheduled("report", cron = "0 2 * * *")
 *     val running = launch { job.run { tick -> println(tick.scheduledAt) } }
 *     job.stop()
 *     running.join()
 */
public class ScheduledJob internal constructor(
    client: Handle,
    /** The name of the job and of its lock. */
    public val name: String,
    spec: Spec,
) {
    private val handle = client.open(spec, name)

    /**
     * Runs [block] for each tick that this process claims, until the job is stopped or the client is closed. A run that
     * fails is logged and recorded, and the schedule continues. Cancelling the caller cancels a run in progress.
     *
     * @throws LockException if the schedule cannot continue, for example on a store without the key-value API.
     */
    public suspend fun run(block: suspend CoroutineScope.(Tick) -> Unit) {
        while (true) {
            val lease = claim(Protocol.jobNextTick()) ?: return
            try {
                runTick(lease, block)
            } catch (error: Throwable) {
                if (stopsCaller(error)) throw error
                // The core has logged why the lease was lost.
                if (error !is LockLostException || error.lock != name) Log.warn("a run of job ${quote(name)} failed", error)
            }
        }
    }

    /** Ends the schedule for good, without waiting. A run in progress finishes, and [run] returns after it. */
    public fun stop(): Unit = handle.callLocal(Protocol.jobStop(), name)

    /** Like [stop], but cancels a run in progress. The lock stays held until the run has ended. */
    public fun cancel(): Unit = handle.callLocal(Protocol.jobCancel(), name)

    override fun toString(): String = "<ScheduledJob ${quote(name)}>"

    internal suspend fun runOnce(block: suspend CoroutineScope.(Tick) -> Unit): Boolean {
        runTick(claim(Protocol.jobTryTick()) ?: return false, block)
        return true
    }

    private suspend fun claim(message: Acquisition) = Attempt(handle, message, name) { Lease(name, it) }.awaitOrNull()

    private suspend fun runTick(lease: Lease, block: suspend CoroutineScope.(Tick) -> Unit) = runWithLease(lease) {
        val tick = Tick(lease.handle.callLocal(Protocol.jobDescribeTick(), name), lease)
        lease.runAndReport<Unit>(encode = { null }) { block(tick) }
    }
}
