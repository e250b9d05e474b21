package leasehold.shedlock

import java.util.Optional
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.TimeMark
import kotlin.time.TimeSource
import kotlin.time.toJavaDuration
import kotlin.time.toKotlinDuration
import leasehold.BlockingLease
import leasehold.LockLostException
import leasehold.Log
import leasehold.quote
import net.javacrumbs.shedlock.core.AbstractSimpleLock
import net.javacrumbs.shedlock.core.LockConfiguration
import net.javacrumbs.shedlock.core.SimpleLock

/** The core's limit. */
private val MIN_TTL = 10.milliseconds

/** The lease of one task. [keepUntil] is the end of the last extension's `lockAtLeastFor`, which replaces `minHold`. */
internal class TaskLock(
    private val lease: BlockingLease,
    configuration: LockConfiguration,
    private val keepUntil: TimeMark? = null,
) : AbstractSimpleLock(configuration) {
    override fun doUnlock() {
        try {
            deferringInterrupt { lease.use { keepUntil?.let(::replaceMinHold) } }
        } catch (error: LockLostException) {
            // ShedLock unlocks in `finally`, where an exception would mask the task's own.
            val advice = "if the task exceeded its lockAtMostFor of ${lockConfiguration.lockAtMostFor}, raise that or enable renewal"
            Log.warn("task ${quote(lease.name)} lost its lock, so another run may have overlapped with it; $advice", error)
        }
    }

    override fun doExtend(newConfiguration: LockConfiguration): Optional<SimpleLock> = try {
        deferringInterrupt { lease.extend(newConfiguration.lockAtMostFor) }
        val keepUntil = TimeSource.Monotonic.markNow() + newConfiguration.lockAtLeastFor.toKotlinDuration()
        Optional.of(TaskLock(lease, newConfiguration, keepUntil))
    } catch (_: LockLostException) {
        // ShedLock rejects `unlock` after a failed extension.
        doUnlock()
        Optional.empty()
    }

    /** A lease's `minHold` cannot be changed. A detached lease has the same effect, because it stays held for one ttl. */
    private fun replaceMinHold(until: TimeMark) {
        val remaining = -until.elapsedNow()
        if (remaining.isPositive()) {
            lease.extend(maxOf(remaining, MIN_TTL).toJavaDuration())
        }
        lease.cancelMinHold()
        if (remaining.isPositive()) {
            lease.detach()
        }
    }
}

/** Runs [action] despite an earlier interrupt, which remains set, because ShedLock's methods are not interruptible. */
private inline fun deferringInterrupt(action: () -> Unit) {
    var interrupted = Thread.interrupted()
    try {
        action()
    } catch (error: InterruptedException) {
        interrupted = true
        throw error
    } finally {
        if (interrupted) Thread.currentThread().interrupt()
    }
}
