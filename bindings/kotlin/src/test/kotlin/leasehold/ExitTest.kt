package leasehold

import kotlin.test.assertEquals
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test

/** The JVM runs its shutdown hooks while other threads still work, so leasehold has none. */
internal class ExitTest {
    @Test
    fun `a request that is drained at exit keeps its lock`() {
        val url = Store.SQLITE.url()
        assertEquals(End(3, "held: true\n", ""), run("leasehold.TestExitKt", url, "draining"))
        assertTrue(locked(url), "the lease is left to expire")
    }

    @Test
    fun `an application's own hook can close the client`() {
        val url = Store.SQLITE.url()
        assertEquals(End(4, "", ""), run("leasehold.TestExitKt", url, "closing"))
        assertEquals(false, locked(url))
    }

    private fun locked(url: String) = Leasehold.connect(url).run { runBlocking { isLocked("a").also { close() } } }
}
