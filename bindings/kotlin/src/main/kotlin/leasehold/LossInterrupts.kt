package leasehold

/** The threads that the loss of one lease interrupts. Its monitor keeps an interrupt from arriving after the release. */
internal class LossInterrupts {
    private var waiting: Set<Thread> = emptySet()
    private var interrupted: Set<Thread> = emptySet()
    private var isStopped = false

    /** Whether the loss has interrupted the current thread. */
    val hasInterruptedCaller: Boolean
        @Synchronized get() = Thread.currentThread() in interrupted

    @Synchronized
    fun addCaller() {
        if (!isStopped) waiting += Thread.currentThread()
    }

    @Synchronized
    fun interruptAll() {
        waiting.forEach(Thread::interrupt)
        interrupted += waiting
        waiting = emptySet()
    }

    /** Also clears the interrupt that the loss has caused, which would otherwise fail the thread's next task. */
    @Synchronized
    fun removeCaller() {
        val caller = Thread.currentThread()
        if (caller in waiting) waiting -= caller
        if (caller in interrupted) {
            interrupted -= caller
            Thread.interrupted()
        }
    }

    @Synchronized
    fun stop() {
        isStopped = true
        waiting = emptySet()
        removeCaller()
    }
}
