package leasehold

import java.util.concurrent.ConcurrentLinkedQueue
import java.util.logging.Filter
import java.util.logging.Level
import java.util.logging.LogRecord
import java.util.logging.Logger
import kotlin.concurrent.thread
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.time.Duration.Companion.hours
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.Test

/** The tests' SLF4J provider writes to `java.util.logging`. */
internal class LogTest {
    private val records = ConcurrentLinkedQueue<LogRecord>()
    private val logger = Logger.getLogger("leasehold").apply { filter = Filter { !records.add(it) } }

    @AfterEach
    fun removeFilter() {
        logger.filter = null
    }

    @Test
    fun `a lost lease is logged as a warning`() = Store.MEMORY.test { client ->
        val lease = client.lock("logged", ttl = 1.hours).acquire()
        client.forceRelease("logged", "a test")
        assertFailsWith<LockLostException> { lease.extend(1.hours) }
        eventually("the warning") { records.any { it.level == Level.WARNING && "logged" in it.message && "lost" in it.message } }
    }

    @Test
    fun `a detached lease is not reported as unreachable`() = Store.MEMORY.test { client ->
        client.lock("detached").acquire().detach()
        client.lock("leaked").acquire()
        eventually("the warning for the leaked lease") {
            System.gc()
            records.any { "\"leaked\" is unreachable" in it.message }
        }
        assertFalse(records.any { "\"detached\" is unreachable" in it.message })
    }

    @Test
    fun `a Java lock that can no longer be unlocked is reported`() = Store.MEMORY.test { client ->
        val lock = client.lock("orphan").asJavaLock()
        thread(name = "careless") { lock.lock() }.join()
        client.lock("dropped").asJavaLock().lock()
        val expected = listOf("\"careless\" ended without unlocking lock \"orphan\"", "\"dropped\" is unreachable")
        eventually("the warnings") {
            System.gc()
            expected.all { text -> records.any { text in it.message } }
        }
        assertFalse(lock.tryLock())
    }

    @Test
    fun `without a provider, an unreachable lease is reported on stderr`() {
        val result = runMain("leasehold.ChildMainKt", "memory://", "unreachable-lease")
        assertEquals(0, result.exitCode)
        assertContains(result.stderr, "is unreachable but was never released")
        assertFalse("SLF4J" in result.stderr, result.stderr)
    }
}
