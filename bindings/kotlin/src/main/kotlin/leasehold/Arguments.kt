/** Converts arguments for the core, which validates their values. */
package leasehold

import kotlin.time.Duration
import kotlin.time.Duration.Companion.days
import kotlin.time.DurationUnit
import kotlin.time.toKotlinDuration

/** The core's limit. It stands for an explicit infinite wait, because an absent wait selects a manager's configuration. */
internal val MAX_WAIT = 365.days

internal fun Duration.toText(): String = toDouble(DurationUnit.SECONDS).toString()

internal fun Duration.toWaitText(): String = (if (this == Duration.INFINITE) MAX_WAIT else this).toText()

internal fun java.time.Duration.toText(): String = toKotlinDuration().toText()

internal fun java.time.Duration.toWaitText(): String = toKotlinDuration().toWaitText()

/** Returns [value], or throws if it has no UTF-8 encoding. The error omits the value, which may contain credentials. */
internal fun requireUnicode(field: String, value: String): String {
    val index = value.indexOfLoneSurrogate()
    if (index >= 0) {
        throw invalidInput("$field is not valid Unicode: it has a lone surrogate at index $index")
    }
    return value
}

private fun String.indexOfLoneSurrogate(): Int {
    for (index in indices) {
        val isLone = when {
            this[index].isHighSurrogate() -> index + 1 == length || !this[index + 1].isLowSurrogate()
            this[index].isLowSurrogate() -> index == 0 || !this[index - 1].isHighSurrogate()
            else -> false
        }
        if (isLone) return index
    }
    return -1
}

/** Quotes the first 80 characters of [value] for a one-line message. */
internal fun quote(value: String): String {
    val start = value.take(80)
    val isMalformed = start.indexOfLoneSurrogate() >= 0
    return start.asIterable().joinToString("", "\"", "\"") {
        if (it.isISOControl() || isMalformed && it.isSurrogate()) "\\u%04x".format(it.code) else "$it"
    }
}
