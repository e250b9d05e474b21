package leasehold

import kotlinx.coroutines.launch
import org.slf4j.Logger
import org.slf4j.LoggerFactory

/**
 * Writes to the SLF4J logger `leasehold`.
 *
 * Without an SLF4J provider, the core's events are discarded. The wrapper's own warnings report bugs in the application,
 * so they then go to `System.Logger`.
 */
internal object Log {
    private const val NAME = "leasehold"

    /** Null without a provider, because SLF4J would print a warning to stderr. */
    private val logger: Logger? = if (hasProvider()) LoggerFactory.getLogger(NAME) else null

    private val forwarder by lazy {
        logger?.let { logger ->
            val events = EventStream(rootHandle, Protocol.logs())
            Dispatcher.scope.launch { events.asFlow().collect { runCatching { write(logger, it) } } }
        }
    }

    /** Starts forwarding the core's events, unless that has been done. It uses only daemon threads. */
    fun forwardCoreEvents() {
        forwarder
    }

    fun warn(message: String, error: Throwable? = null) {
        logger?.warn(message, error) ?: System.getLogger(NAME).log(System.Logger.Level.WARNING, message, error)
    }

    private fun write(logger: Logger, event: LogEvent) = when (event.level) {
        LogLevel.DEBUG -> logger.debug(event.message)
        LogLevel.INFO -> logger.info(event.message)
        LogLevel.WARN -> logger.warn(event.message)
        LogLevel.ERROR -> logger.error(event.message)
    }

    /** Checks the ways in which SLF4J 2 and SLF4J 1.7 find a provider. */
    private fun hasProvider(): Boolean = System.getProperty("slf4j.provider") != null ||
        listOf("META-INF/services/org.slf4j.spi.SLF4JServiceProvider", "org/slf4j/impl/StaticLoggerBinder.class")
            .any { LoggerFactory::class.java.classLoader?.getResource(it) != null }
}
