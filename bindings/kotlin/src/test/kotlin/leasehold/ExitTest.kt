package leasehold

import kotlin.test.assertEquals
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/** The JVM runs shutdown hooks while other threads are still working, so leasehold does not release locks in one. */
internal class ExitTest {
    @Test
    fun `a lock stays held while a shutdown hook drains requests`() {
        val url = Store.SQLITE.url()
        assertEquals(ProcessResult(3, "held: true\n", ""), runMain("leasehold.ChildMainKt", url, "drain-at-exit"))
        assertTrue(isLockHeld(url), "the lease must be left to expire")
    }

    @Test
    fun `an application's shutdown hook can close the client`() {
        val url = Store.SQLITE.url()
        assertEquals(ProcessResult(4, "", ""), runMain("leasehold.ChildMainKt", url, "close-at-exit"))
        assertEquals(false, isLockHeld(url))
    }

    @ParameterizedTest
    @EnumSource(names = ["SQLITE", "REDIS"])
    fun `SIGTERM ends a process whose threads hold and wait`(store: Store) {
        val url = store.url()
        assertEquals(ProcessResult(143, "", ""), runMain("leasehold.ChildMainKt", url, "signal-with-waiters"))
        assertTrue(isLockHeld(url), "the lease must be left to expire")
    }

    private fun isLockHeld(url: String) = Leasehold.connect(url).run { runBlocking { isLocked("a").also { close() } } }
}
