package leasehold

import java.time.Instant
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.withContext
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

internal class ScheduledJob(client: Handle, private val name: String, spec: Spec) {
    private val handle = client.open(spec, name)

    suspend fun run(block: suspend CoroutineScope.(Tick) -> Unit) {
        while (true) {
            val lease = claim(Protocol.jobNextTick()) ?: return
            try {
                runTick(lease, block)
            } catch (error: Exception) {
                if (stopsCaller(error)) throw error
                Log.warn("a run of job ${quote(name)} failed", error)
            }
        }
    }

    suspend fun runOnce(block: suspend CoroutineScope.(Tick) -> Unit): Boolean {
        runTick(claim(Protocol.jobTryTick()) ?: return false, block)
        return true
    }

    private suspend fun claim(message: Acquisition) = Attempt(handle, message, name) { Lease(name, it) }.awaitOrNull()

    private suspend fun runTick(lease: Lease, block: suspend CoroutineScope.(Tick) -> Unit) = runWithLease(lease) {
        try {
            coroutineScope { block(Tick(lease.handle.callLocal(Protocol.jobDescribeTick(), name), lease)) }
        } catch (error: Throwable) {
            // A run that was stopped counts as abandoned. A loss is reported, so that the core can record a timeout.
            if (!lease.isHeld || !stopsCaller(error)) report(lease, error.toText())
            throw error
        }
        report(lease, null)
    }

    private suspend fun report(lease: Lease, error: String?) =
        withContext(NonCancellable) { lease.handle.call(Protocol.jobReport(error), name) }
}
