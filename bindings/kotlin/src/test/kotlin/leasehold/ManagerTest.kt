package leasehold

import java.nio.file.Files
import java.nio.file.Path
import java.time.Duration as JavaDuration
import java.util.UUID
import kotlin.io.path.readLines
import kotlin.io.path.writeText
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertIs
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.async
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.io.TempDir

/** The Kotlin API of the manager, which configures locks by name. The core's tests cover the details. */
internal class ManagerTest {
    @TempDir
    lateinit var directory: Path

    private val localUrl get() = "sqlite://$directory/locks.db"

    private fun toml() = """
        [stores.main]
        url = "memory://${UUID.randomUUID()}"
        [stores.local]
        url = "$localUrl"

        [defaults]
        store = "main"
        ttl = "20s"
        note = "from the defaults"

        [prefix."report:"]
        store = "local"
        wait = "none"

        [name."workers"]
        kind = "semaphore"
        capacity = 3
        [name."prices"]
        kind = "rwlock"

        [permissions]
        force_release = true
    """

    private fun test(body: suspend (Manager) -> Unit) = runBlocking {
        val manager = Manager.fromToml(toml())
        body(manager)
        assertTrue(manager.close(5.seconds))
    }

    @Test
    fun `the configuration sets the type, store and options of each name`() = test { manager ->
        manager.lock("a").withLock { lease ->
            assertTrue(lease.remaining <= 20.seconds)
            assertTrue(manager.isLocked("a"))
            val holder = assertNotNull(manager.holder("a"))
            assertEquals(lease.fencingToken, holder.fencingToken)
            val expected = listOf("kotlin", "from the defaults", ProcessHandle.current().pid().toInt())
            assertEquals(expected, holder.client.run { listOf(language, note, pid) })
        }
        assertNull(manager.holder("a"))
        manager.lock("report:1", ttl = 5.seconds, note = "from the caller").withLock { lease ->
            assertTrue(lease.remaining <= 5.seconds)
            assertFailsWith<LockTimeoutException> { manager.lock("report:1").acquire() }
            // The lock is in the store that its prefix selects, under the same name.
            val holder = assertNotNull(Leasehold.connect(localUrl).inspect("report:1").holders.firstOrNull())
            assertEquals(lease.fencingToken to "from the caller", holder.fencingToken to holder.client.note)
            assertEquals(listOf("local" to "report:1"), manager.list().map { it.store to it.lock.name })
        }
        val readers = List(2) { manager.rwlock("prices").read().acquire() }
        assertNull(manager.rwlock("prices").write().tryAcquire())
        val semaphore = manager.semaphore("workers")
        assertEquals(3, semaphore.capacity)
        val permits = semaphore.permits(3).acquire()
        semaphore.resize(4)
        semaphore.permits().withLock { }
        (readers + permits).forEach { it.release() }
        assertFailsWith<InvalidInputException> { manager.lock("workers") }
        assertFailsWith<InvalidInputException> { manager.semaphore("a") }
        assertFailsWith<InvalidInputException> { Leasehold.connect("memory://").acquireAll(listOf(manager.lock("a"))) }
    }

    @Test
    fun `revoke and forceRelease end a lease`() = test { manager ->
        val lease = manager.lock("a").acquire()
        coroutineScope {
            val request = async(start = CoroutineStart.UNDISPATCHED) { lease.releaseRequests.first() }
            val revoked = manager.revoke("a", "now", 1.seconds)
            assertEquals("now", request.await().reason)
            assertEquals(RequestReleaseStatus.FORCE_RELEASED to lease.fencingToken, revoked.status to revoked.fencingToken)
        }
        assertFailsWith<LockLostException> { lease.extend(20.seconds) }
        val other = manager.lock("a").acquire()
        assertFalse(manager.forceRelease("a", "now", lease.fencingToken))
        assertEquals(RequestReleaseStatus.STILL_HELD, manager.requestRelease("a", "now", 20.milliseconds).status)
        assertTrue(manager.forceRelease("a", "now"))
        other.release()
    }

    @Test
    fun `actions without permission are rejected and audited`() = runBlocking {
        val audit = directory.resolve("audit.jsonl")
        val manager = Manager.fromToml("stores.main.url = \"memory://\"", audit = audit)
        manager.lock("a").withLock { lease ->
            assertFailsWith<UnsupportedException> { manager.forceRelease("a", "now") }
            assertFailsWith<UnsupportedException> { manager.revoke("a", "now", 20.milliseconds) }
            assertTrue(lease.isHeld)
        }
        assertEquals(2, audit.readLines().count { "denied" in it })
    }

    @Test
    fun `configuration errors name the problem and omit credentials`() {
        val stores = "stores.m.url = \"memory://\"\n"
        for ((text, messagePart) in listOf(
            "" to "no store",
            "$stores nmae.x = 1" to "nmae",
            "stores.m.url = \"redis://u:canary@host:port\"" to "store",
            "$stores defaults.store = \"redis://u:canary@host\"" to "no store",
        )) {
            val error = assertFailsWith<InvalidInputException> { Manager.fromToml(text) }
            assertContains(assertNotNull(error.message), messagePart)
            assertTrue("canary" !in "$error")
        }
        val path = directory.resolve("locks.toml")
        assertFailsWith<StoreFailedException> { Manager.fromFile(path) }
        path.writeText("stores = 1\n")
        assertContains("${assertFailsWith<InvalidInputException> { Manager.fromFile(path) }}", "line 1")
    }

    @Test
    fun `usage and health are reported`() = runBlocking {
        val notADirectory = Files.createFile(directory.resolve("file"))
        val manager = Manager.fromToml(
            "stores.good.url = \"memory://\"\nstores.bad.url = \"sqlite://$notADirectory/locks.db\"\ndefaults.store = \"good\"",
        )
        assertNull(manager.usage("a"))
        val lease = manager.lock("a").acquire()
        val usage = assertNotNull(manager.usage("a"))
        assertEquals(1L to 0L, usage.held to usage.waiting)
        assertNotNull(usage.lastUsed)
        assertEquals(listOf("a"), manager.listUsage().map { it.name })
        val (bad, good) = manager.health()
        assertEquals("bad" to "good", bad.store to good.store)
        assertIs<LockException>(bad.error)
        assertTrue(!bad.isReachable && good.isReachable)
        assertEquals(1L to 0L, good.held to good.waiting)
        lease.release()
        Unit
    }

    @Test
    fun `the blocking API works`() {
        Manager.fromToml(toml()).blocking().use { manager ->
            val lock = manager.lock("a", LockOptions().note("from the caller"))
            manager.withLock(lock) { lease ->
                assertTrue(lease.remaining <= JavaDuration.ofSeconds(20))
                assertEquals("from the caller", manager.holder("a")?.client?.note)
                assertTrue(manager.tryAcquire(manager.lock("a")).isEmpty)
                assertEquals(RequestReleaseStatus.STILL_HELD, manager.requestRelease("a", "now", JavaDuration.ofMillis(20)).status)
                assertEquals(listOf("a"), manager.list().map { it.lock.name })
            }
            val semaphore = manager.semaphore("workers")
            manager.acquire(semaphore.permits(3)).use {
                assertTrue(manager.resize(semaphore, 4) > 0)
                manager.tryAcquire(semaphore.permits()).orElseThrow().close()
            }
            assertFailsWith<InvalidInputException> { manager.rwlock("prices", LockOptions().shared()) }
            assertFailsWith<InvalidInputException> { manager.semaphore("workers", LockOptions().permits(2, 3)) }
            val prices = manager.rwlock("prices")
            manager.acquire(prices.write()).use { assertTrue(manager.tryAcquire(prices.read()).isEmpty) }
            assertTrue(!manager.isLocked("a"))
            assertFalse(manager.forceRelease("a", "none"))
            assertEquals(RequestReleaseStatus.NOT_HELD, manager.revoke("a", "none", JavaDuration.ofMillis(20)).status)
            assertEquals(listOf("local", "main"), manager.health().map { it.store })
            assertEquals(emptyList(), manager.listUsage().filter { it.held > 0 })
        }
    }
}
