package leasehold

import kotlin.test.assertEquals
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test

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

    private fun isLockHeld(url: String) = Leasehold.connect(url).run { runBlocking { isLocked("a").also { close() } } }
}
