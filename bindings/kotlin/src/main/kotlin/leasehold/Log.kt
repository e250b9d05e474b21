package leasehold

import com.sun.jna.Platform
import java.util.logging.Level
import kotlinx.coroutines.launch
import org.slf4j.Logger
import org.slf4j.LoggerFactory

/**
 * Writes to the SLF4J logger `leasehold`.
 *
 * Without an SLF4J provider, only warnings and errors are written. They go to `System.Logger`, or on Android to
 * `java.util.logging`, which writes to Logcat.
 */
internal object Log {
    private const val NAME = "leasehold"

    /** Null without a provider, because SLF4J would print a warning to stderr. */
    private val logger: Logger? = if (hasProvider()) LoggerFactory.getLogger(NAME) else null

    private val forwarder by lazy {
        val events = EventStream(rootHandle, Protocol.logs())
        Dispatcher.scope.launch { events.asFlow().collect { runCatching { write(it) } } }
    }

    /** Starts forwarding the core's events, unless that has been done. It uses only daemon threads. */
    fun forwardCoreEvents() {
        forwarder
    }

    fun warn(message: String, error: Throwable? = null) {
        when {
            logger != null -> logger.warn(message, error)
            Platform.isAndroid() -> java.util.logging.Logger.getLogger(NAME).log(Level.WARNING, message, error)
            else -> warnSystemLogger(message, error)
        }
    }

    @JvmOnly
    private fun warnSystemLogger(message: String, error: Throwable?) {
        System.getLogger(NAME).log(System.Logger.Level.WARNING, message, error)
    }

    private fun write(event: LogEvent) {
        when (event.level) {
            LogLevel.DEBUG -> logger?.debug(event.message)
            LogLevel.INFO -> logger?.info(event.message)
            LogLevel.WARN -> warn(event.message)
            LogLevel.ERROR -> logger?.error(event.message) ?: warn(event.message)
        }
    }

    /** Checks the ways in which SLF4J 2 and SLF4J 1.7 find a provider. */
    private fun hasProvider(): Boolean {
        val loader = LoggerFactory::class.java.classLoader
        return System.getProperty("slf4j.provider") != null ||
            loader?.getResource("META-INF/services/org.slf4j.spi.SLF4JServiceProvider") != null ||
            runCatching { Class.forName("org.slf4j.impl.StaticLoggerBinder", false, loader) }.isSuccess
    }
}
