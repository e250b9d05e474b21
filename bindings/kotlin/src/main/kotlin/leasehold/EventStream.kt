package leasehold

import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.flow.mapNotNull
import leasehold.internal.Handle
import leasehold.internal.Operation

/** A subscription to a topic. Each event goes to one consumer, and a cancelled consumer loses none. */
internal class EventStream<T>(handle: Handle, private val topic: Topic<T>, private val lock: String? = null) :
    AutoCloseable {
    private val subscription = mapFailure(lock) { handle.subscribe(topic.name, topic.json) }

    /** Starts waiting for an event, without taking it. */
    fun ready(): Operation = subscription.ready()

    /**
     * Takes each event after `emit`, which throws if the collector was cancelled in the meantime. Wrapping the result in
     * another `flow {}` would check for cancellation again, and lose the event.
     */
    fun asFlow(): Flow<T> = flow {
        while (ready().awaitResponse(lock).json.toBoolean()) {
            emit(Unit)
        }
    }.mapNotNull { subscription.tryNext() }.map { topic.decode(it) }

    /** Blocks until the next event. Returns null at the end of the stream. */
    fun nextBlocking(): T? {
        while (ready().awaitResponseBlocking(lock).json.toBoolean()) {
            subscription.tryNext()?.let { return topic.decode(it) }
        }
        return null
    }

    override fun close() = subscription.close()
}
