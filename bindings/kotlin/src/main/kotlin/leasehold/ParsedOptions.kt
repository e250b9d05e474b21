package leasehold

import java.util.concurrent.ConcurrentHashMap
import leasehold.internal.Handle

/** Most programs use many names and few sets of options, so the core parses each set once. */
internal object ParsedOptions {
    /** The cache is emptied when it has this many sets. The garbage collector frees their handles. */
    private const val MAX_SETS = 256

    private val none = OptionsSpec()
    private val handles = ConcurrentHashMap<OptionsSpec, Handle>()

    /** Returns the handle of a lock's options, or null if it has none. */
    fun of(lock: LockSpec): Handle? {
        if (lock.options == none) return null
        handles[lock.options]?.let { return it }
        if (handles.size >= MAX_SETS) handles.clear()
        return rootHandle.open(Protocol.parseOptions(lock.options), lock.name).also { handles[lock.options] = it }
    }
}
