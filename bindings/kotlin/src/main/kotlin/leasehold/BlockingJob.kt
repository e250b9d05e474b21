package leasehold

import java.time.Duration
import java.time.Instant
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.launch

/** An immutable schedule and its options, for the blocking API: `JobOptions.cron("0 2 * * *")`. See [Client.scheduled]. */
@CheckReturnValue
public class JobOptions private constructor(private val values: Values) {
    private data class Values(
        val cron: String? = null,
        val every: String? = null,
        val grace: String? = null,
        val maxRunTime: String? = null,
        val missed: String? = null,
        val timezone: String? = null,
        val ttl: String? = null,
    )

    /** Sets the time zone of the cron expression. The default is UTC. */
    public fun timezone(timezone: String): JobOptions = JobOptions(values.copy(timezone = timezone))

    /** Sets the policy for missed ticks. The default is to skip them. */
    public fun missed(policy: MissedTicks): JobOptions = JobOptions(values.copy(missed = policy.name.lowercase()))

    /** Sets how late a tick may start under [MissedTicks.SKIP]. The default is 1 minute. */
    public fun grace(grace: Duration): JobOptions = JobOptions(values.copy(grace = grace.toText()))

    /** Sets the time after which a run loses its lease and is interrupted. The default is unlimited. */
    public fun maxRunTime(limit: Duration): JobOptions = JobOptions(values.copy(maxRunTime = limit.toText()))

    /** Sets the ttl of a run's lease. The default is 30 s. */
    public fun ttl(ttl: Duration): JobOptions = JobOptions(values.copy(ttl = ttl.toText()))

    internal fun toSpec(name: String): Spec = with(values) { Protocol.openJob(name, cron, every, grace, maxRunTime, missed, timezone, ttl) }

    public companion object {
        /** Returns a schedule of five cron fields, six with leading seconds, or an alias such as `@daily`. */
        @JvmStatic
        public fun cron(expression: String): JobOptions = JobOptions(Values(cron = expression))

        /** Returns a schedule with a fixed [period], counted from the Unix epoch. */
        @JvmStatic
        public fun every(period: Duration): JobOptions = JobOptions(Values(every = period.toText()))
    }
}

/** The blocking API of a [Tick]. */
public class BlockingTick internal constructor(tick: Tick) {
    /** The time for which the run was scheduled. */
    public val scheduledAt: Instant = tick.scheduledAt

    /** The lease that keeps runs from overlapping. It is released when the run ends. */
    public val lease: BlockingLease = BlockingLease(tick.lease)
}

/**
 * A job that runs in the background, from [BlockingClient.startScheduled]. It does not keep the JVM running.
 *
 *     RunningJob job = client.startScheduled("report", JobOptions.cron("0 2 * * *"), tick -> System.out.println(tick));
 *     job.stop();
 */
public class RunningJob internal constructor(private val job: ScheduledJob, private val body: TaskCallback<BlockingTick>) : AutoCloseable {
    @Volatile
    private var bodyThread: Thread? = null

    private val task = Dispatcher.scope.launch {
        try {
            job.run(TaskCallback(::runBody).toBlock())
        } catch (error: Throwable) {
            Log.warn("job ${quote(job.name)} has stopped", error)
        }
    }

    /** Whether the job is still scheduled. A permanent error, which is logged, also ends it. */
    public val isRunning: Boolean get() = task.isActive

    /** Ends the schedule for good, and waits for a run in progress to finish. The job's body may call it too. */
    @Throws(InterruptedException::class)
    public fun stop() {
        job.stop()
        if (Thread.currentThread() !== bodyThread) blockOn { task.join() }
    }

    /** Ends the schedule, and interrupts a run in progress. Call [stop] to wait for its end. */
    public fun cancel(): Unit = job.cancel()

    private fun runBody(tick: BlockingTick) {
        bodyThread = Thread.currentThread()
        try {
            body.run(tick)
        } catch (error: InterruptedException) {
            // No caller can interrupt this thread, so it must not end the schedule.
            throw if (tick.lease.isHeld) IllegalStateException("the run was interrupted", error) else error
        } finally {
            bodyThread = null
        }
    }

    /** Calls [stop]. An interrupt only ends the wait, and remains set. */
    override fun close(): Unit = keepingInterrupt { stop() }
}

internal fun TaskCallback<BlockingTick>.toBlock(): suspend CoroutineScope.(Tick) -> Unit =
    { tick -> interruptibly { this@toBlock.run(BlockingTick(tick)) } }
