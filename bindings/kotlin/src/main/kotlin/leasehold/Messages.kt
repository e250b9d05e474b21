/**
 * Sends messages to native handles.
 *
 * Closing an operation whose result was not taken cancels it, unless it is one that always runs to completion, such as a
 * release. In all functions, `lock` is the name that an exception reports.
 */
package leasehold

import leasehold.internal.Failure
import leasehold.internal.Handle
import leasehold.internal.Operation
import leasehold.internal.Payload

/** The longest time for which a blocked platform thread does not notice an interrupt. */
private const val INTERRUPT_CHECK_MILLIS: UInt = 50u

/** Runs a native call, and converts its failure to a [LockException]. */
internal inline fun <T> mapFailure(lock: String? = null, call: () -> T): T = try {
    call()
} catch (failure: Failure.Json) {
    throw parseFailure(failure.json, lock)
}

internal fun payloadOf(json: String, bytes: ByteArray?) = Payload(json, bytes ?: ByteArray(0))

internal fun Handle.open(spec: Spec, lock: String? = null): Handle = mapFailure(lock) { open(spec.name, spec.json) }

/** Sends a request, and suspends until its response arrives. */
internal suspend fun <T> Handle.call(request: Request<T>, lock: String? = null): T =
    request.decode(start(request).awaitResponse(lock))

/** Sends a request, and blocks until its response arrives or the thread is interrupted. */
internal fun <T> Handle.callBlocking(request: Request<T>, lock: String? = null): T =
    request.decode(start(request).awaitResponseBlocking(lock))

/** Like [callBlocking], for a request that has a short time limit. An interrupt remains set. */
internal fun <T> Handle.callUninterruptibly(request: Request<T>): T = start(request).use {
    it.blockUntilDone(interruptible = false)
    request.decode(mapFailure { it.takeResponse() })
}

/** Sends a request that needs no store, and therefore finishes immediately. */
internal fun <T> Handle.callLocal(request: Request<T>, lock: String? = null): T =
    request.decode(start(request).use { mapFailure(lock) { it.takeResponse() } })

private fun Handle.start(request: Request<*>): Operation = start(request.name, payloadOf(request.json, request.bytes))

/** Suspends until this operation has finished, closes it, and returns its result. */
internal suspend fun Operation.awaitResponse(lock: String?): Payload = use {
    Dispatcher.awaitDone(this)
    mapFailure(lock) { takeResponse() }
}

/** Blocks until this operation has finished, closes it, and returns its result. */
internal fun Operation.awaitResponseBlocking(lock: String?): Payload = use {
    blockUntilDone(interruptible = true)
    mapFailure(lock) { takeResponse() }
}

/** Suspends until this release has finished, closes it, and returns its status. */
internal suspend fun Operation.awaitStatus(lock: String): ReleaseStatus = use {
    Dispatcher.awaitDone(this)
    checkNotNull(statusWithin(0u, lock))
}

/** Blocks until this release has finished, closes it, and returns its status. An interrupt remains set. */
internal fun Operation.awaitStatusBlocking(lock: String): ReleaseStatus = use {
    var status: ReleaseStatus? = null
    blockUntilDone(interruptible = false) { millis ->
        status = statusWithin(millis, lock)
        status != null
    }
    // A virtual thread has waited without a native call.
    status ?: checkNotNull(statusWithin(0u, lock))
}

private fun Operation.statusWithin(millis: UInt, lock: String): ReleaseStatus? =
    ReleaseStatus.entries.getOrNull(mapFailure(lock) { waitForStatus(millis) }.toInt())

/** [isDoneWithin] is the native call in which a platform thread waits for some milliseconds. */
internal fun Operation.blockUntilDone(interruptible: Boolean, isDoneWithin: (UInt) -> Boolean = ::waitTimeout) {
    // In a native call, a virtual thread would pin its carrier. Java 17 has no `Thread.isVirtual`.
    if (Thread.currentThread().javaClass.name == "java.lang.VirtualThread") {
        if (interruptible) checkInterrupt()
        return Dispatcher.parkUntilDone(this, interruptible)
    }
    do {
        if (interruptible) checkInterrupt()
    } while (!isDoneWithin(INTERRUPT_CHECK_MILLIS))
}

internal fun checkInterrupt() {
    if (Thread.interrupted()) {
        throw InterruptedException()
    }
}

/** Runs [action] for an `AutoCloseable`, which must keep an interrupt as the thread's status instead of throwing it. */
internal inline fun keepingInterrupt(action: () -> Unit) {
    try {
        action()
    } catch (_: InterruptedException) {
        Thread.currentThread().interrupt()
    }
}
