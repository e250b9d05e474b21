package leasehold

import java.lang.ref.WeakReference
import java.util.concurrent.atomic.AtomicReference
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNotEquals
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.yield
import org.junit.jupiter.api.Test

/** Credentials providers, against a Redis user whose password rotates. */
class CredentialsTest {
    private fun admin(command: String) = Redis.get().sendBlocking("admin $command")

    @Test
    fun `a rotated password is used while the caller's thread is blocked`() {
        admin("ACL SETUSER rotated on >first ~* &* +@all")
        val password = AtomicReference("first")
        val client = Leasehold.connect(Store.REDIS.url()) {
            yield()
            Credentials("rotated", password.get())
        }
        client.blocking().use { blocking ->
            blocking.acquire("kept").use { kept ->
                password.set("second")
                admin("ACL SETUSER rotated resetpass >second")
                assertNotEquals("0", admin("CLIENT KILL USER rotated"))
                blocking.acquire("new").close()
                assertTrue(kept.isHeld)
                assertTrue("user=rotated" in admin("CLIENT LIST"))
            }
        }
    }

    @Test
    fun `a failure is reported without secrets, and closing drops the provider`(): Unit = runBlocking {
        val (client, provider) = connectWithFailingProvider()
        val text = assertFailsWith<StoreUnavailableException> { client.ping() }.stackTraceToString()
        assertTrue("IllegalStateException" in text, text)
        assertFalse("canary" in text + Credentials("canary", "canary"), text)
        assertTrue(client.close(HANG_TIMEOUT))
        eventually("the provider to be dropped") {
            System.gc()
            provider.get() == null
        }
        assertFailsWith<ShutDownException> { client.ping() }
    }

    private fun connectWithFailingProvider(): Pair<Client, WeakReference<CredentialsProvider>> {
        val provider = CredentialsProvider.blocking { error("canary") }
        return Leasehold.connect(Store.REDIS.url(), credentials = provider) to WeakReference(provider)
    }
}
