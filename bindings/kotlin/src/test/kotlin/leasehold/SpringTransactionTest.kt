package leasehold

import java.time.Duration
import java.util.UUID
import java.util.concurrent.Callable
import java.util.concurrent.Executors
import kotlin.concurrent.thread
import kotlin.concurrent.withLock
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import leasehold.spring.LeaseholdLockRegistry
import leasehold.spring.LeaseholdTransactionListener
import leasehold.testing.TestStore
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.BeforeEach
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout
import org.springframework.integration.util.CheckedRunnable
import org.springframework.jdbc.core.JdbcTemplate
import org.springframework.jdbc.datasource.AbstractDataSource
import org.springframework.jdbc.datasource.DataSourceTransactionManager
import org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRED
import org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW
import org.springframework.transaction.TransactionDefinition.PROPAGATION_SUPPORTS
import org.springframework.transaction.support.TransactionSynchronization
import org.springframework.transaction.support.TransactionSynchronizationManager
import org.springframework.transaction.support.TransactionTemplate

/** The registry's locks within Spring's transactions, on PostgreSQL. */
@Timeout(120)
internal class SpringTransactionTest {
    private val store = TestStore()
    private val suspending = store.client()
    private val client = suspending.blocking()
    private val locks = LeaseholdLockRegistry(client)
    private val lock = locks.obtain("a")

    private val database = object : AbstractDataSource() {
        override fun getConnection() = Database.POSTGRESQL.connect()

        override fun getConnection(username: String?, password: String?) = connection
    }
    private val sql = JdbcTemplate(database)
    private val table = "counter_${UUID.randomUUID().toString().take(8)}"

    @BeforeEach
    fun createTable() = sql.execute("CREATE TABLE $table AS SELECT 0 AS n")

    @AfterEach
    fun close() = client.close()

    @Test
    fun `no update is lost`() {
        val pool = Executors.newFixedThreadPool(4)
        pool.invokeAll(List(20) { Callable { transaction { lock.withLock(::increment) } } }).forEach { it.get() }
        pool.shutdown()
        assertEquals(20, count())
    }

    @Test
    fun `the lock is held until the transaction commits or rolls back`() {
        transaction {
            lock.withLock {}
            assertTrue(client.isLocked("a"))
            assertFalse(lock.isHeldByCurrentThread)
            assertFailsWith<IllegalMonitorStateException> { lock.unlock() }
        }
        assertFalse(client.isLocked("a"))
        lock.lock()
        assertFailsWith<ArithmeticException> {
            transaction {
                lock.unlock()
                assertTrue(client.isLocked("a"))
                throw ArithmeticException()
            }
        }
        assertFalse(client.isLocked("a"))
    }

    @Test
    fun `the thread locks again with the same lease, also in an inner transaction`() {
        transaction {
            val token = lock.withLock { lock.lease.fencingToken }
            transaction(PROPAGATION_REQUIRES_NEW) {
                assertTrue(locks.obtain("a").tryLock())
                assertEquals(token, lock.lease.fencingToken)
                lock.unlock()
            }
            assertTrue(client.isLocked("a"))
        }
        assertFalse(client.isLocked("a"))
    }

    @Test
    fun `a lock that outlasts its transaction is released by unlock`() {
        transaction { lock.lock() }
        assertTrue(lock.isHeldByCurrentThread)
        lock.unlock()
        assertFalse(client.isLocked("a"))
    }

    @Test
    fun `a loss after unlock fails the commit`() = assertLossRollsBack {
        lock.withLock(::increment)
        store.lose("a")
    }

    @Test
    fun `a loss fails the commit even if the thread skips unlock and takes a new lease`() = assertLossRollsBack {
        lock.lock()
        increment()
        store.lose("a")
        assertFalse(lock.isHeldByCurrentThread)
        lock.withLock(::increment)
    }

    @Test
    fun `a loss fails the commit of a transaction within the lock`() {
        fun loseAndCommit() {
            assertFailsWith<LockLostException> {
                transaction {
                    increment()
                    store.lose("a")
                }
            }
            assertFailsWith<LockLostException> { transaction(body = ::increment) }
        }
        assertFailsWith<LockLostException> { lock.withLock(::loseAndCommit) }
        assertFailsWith<LockLostException> { client.lock("a").asJavaLock().withLock(::loseAndCommit) }
        assertFailsWith<LockLostException> { client.withLock("a") { loseAndCommit() } }
        assertEquals(0, count())
    }

    @Test
    fun `a thread that gives up its lost lease fails only the transaction in progress`() {
        lock.lock()
        assertLossRollsBack {
            increment()
            store.lose("a")
            assertFalse(lock.isHeldByCurrentThread)
        }
    }

    @Test
    fun `a thread that skips unlock after a loss can commit later transactions`() {
        lock.lock()
        store.lose("a")
        assertFalse(lock.isHeldByCurrentThread)
        transaction(body = ::increment)
        assertEquals(1, count())
    }

    @Test
    fun `a loss in a later callback fails the commit`() = assertLossRollsBack {
        lock.withLock {}
        TransactionSynchronizationManager.registerSynchronization(object : TransactionSynchronization {
            override fun beforeCommit(readOnly: Boolean) {
                store.lose("a")
                increment()
            }
        })
    }

    @Test
    fun `executeLocked fails its transactions although the thread knows of the loss`() {
        val body = CheckedRunnable<RuntimeException> {
            store.lose("a")
            assertFalse(lock.isHeldByCurrentThread)
            assertFailsWith<LockLostException> { transaction(body = ::increment) }
        }
        assertFailsWith<LockLostException> { locks.executeLocked("a", body) }
        assertFailsWith<LockLostException> { locks.executeLocked("a", Duration.ZERO, body) }
        assertEquals(0, count())
        transaction(body = ::increment)
    }

    @Test
    fun `a failed re-entry fails transactions until the thread takes a new lease`() {
        lock.lock()
        store.lose("a")
        assertFailsWith<LockLostException> { lock.lock() }
        assertFailsWith<LockLostException> { transaction(body = ::increment) }
        lock.withLock { transaction(body = ::increment) }
        assertEquals(1, count())
    }

    @Test
    fun `a loss fails the commit if the thread skips an unlock that is not deferred`() {
        locks.isReleaseDeferred = false
        for (immediate in listOf(lock, client.lock("a").asJavaLock())) {
            assertFailsWith<LockLostException> {
                transaction {
                    immediate.lock()
                    increment()
                    store.lose("a")
                    assertFalse(immediate.isHeldByCurrentThread)
                }
            }
        }
        assertEquals(0, count())
    }

    @Test
    fun `a loss that the transaction catches fails the commit`() {
        fun writeAndLose() {
            increment()
            store.lose("a")
        }
        val blocks = listOf(
            { client.withLock("a") { writeAndLose() } },
            { client.lock("a").asJavaLock().withLock(::writeAndLose) },
            { runBlocking { suspending.withLock("a") { writeAndLose() } } },
        )
        for (block in blocks) {
            assertFailsWith<LockLostException> {
                transaction { assertFailsWith<LockLostException>(block = block) }
            }
        }
        assertEquals(0, count())
    }

    @Test
    fun `a loss after a deferred unlock also fails an inner transaction`() = assertLossRollsBack {
        lock.withLock {}
        transaction(PROPAGATION_REQUIRES_NEW) {
            increment()
            store.lose("a")
        }
    }

    @Test
    fun `an inner transaction can record the loss of a block that has ended`() {
        assertFailsWith<LockLostException> {
            transaction {
                assertFailsWith<LockLostException> { client.withLock("a") { store.lose("a") } }
                transaction(PROPAGATION_REQUIRES_NEW, ::increment)
            }
        }
        assertEquals(1, count())
    }

    @Test
    fun `a lease that was released in time does not fail the commit`() {
        transaction {
            client.withLock("a") { increment() }
            store.advance(Duration.ofHours(1))
        }
        assertEquals(1, count())
    }

    @Test
    fun `nothing is deferred without a transaction, after its completion, or if that is switched off`() {
        fun isDeferred(): Boolean {
            lock.withLock {}
            return client.isLocked("a")
        }
        val results = mutableListOf<Boolean>()
        transaction(PROPAGATION_SUPPORTS) { results += isDeferred() }
        transaction {
            TransactionSynchronizationManager.registerSynchronization(object : TransactionSynchronization {
                override fun afterCompletion(status: Int) {
                    results += isDeferred()
                }
            })
        }
        locks.isReleaseDeferred = false
        transaction { results += isDeferred() }
        assertEquals(listOf(false, false, false), results)
    }

    /** JTA does this after a transaction's timeout. */
    @Test
    fun `another thread can complete the transaction`() {
        transaction {
            lock.withLock {}
            val callbacks = TransactionSynchronizationManager.getSynchronizations()
            TransactionSynchronizationManager.clearSynchronization()
            TransactionSynchronizationManager.initSynchronization()
            thread { callbacks.forEach { it.afterCompletion(TransactionSynchronization.STATUS_ROLLED_BACK) } }.join()
            assertFalse(client.isLocked("a"))
        }
        lock.withLock { assertTrue(client.isLocked("a")) }
    }

    private fun assertLossRollsBack(body: () -> Unit) {
        assertFailsWith<LockLostException> { transaction(body = body) }
        assertEquals(0, count())
        transaction { lock.withLock(::increment) }
        assertEquals(1, count())
        assertFalse(client.isLocked("a"))
    }

    private fun transaction(propagation: Int = PROPAGATION_REQUIRED, body: () -> Unit) {
        val manager = DataSourceTransactionManager(database).apply { addListener(LeaseholdTransactionListener()) }
        val template = TransactionTemplate(manager)
        template.propagationBehavior = propagation
        template.executeWithoutResult { body() }
    }

    private fun count() = checkNotNull(sql.queryForObject("SELECT n FROM $table", Int::class.java))

    private fun increment() {
        sql.update("UPDATE $table SET n = ?", count() + 1)
    }
}
