package leasehold

import java.util.concurrent.CompletableFuture
import java.util.concurrent.Semaphore
import java.util.concurrent.TimeUnit
import java.util.logging.Filter
import java.util.logging.Logger
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.EmptyCoroutineContext
import kotlin.test.assertFailsWith
import kotlin.test.assertNotEquals
import kotlin.test.assertTrue
import kotlin.test.fail
import kotlin.time.Duration.Companion.milliseconds
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.delay
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import leasehold.testing.TestStore
import org.junit.jupiter.api.AfterEach
import org.junit.jupiter.api.Test

/** A loss stops the work while user code blocks the shared dispatchers or other callbacks. */
internal class BusyProcessTest {
    private val client = Leasehold.connect("memory://busy-process")
    private val endOfTest = CompletableFuture<Unit>()

    @AfterEach
    fun unblock() {
        endOfTest.complete(Unit)
        client.blocking().close()
    }

    private suspend fun assertLossCancelsBlock() {
        assertFailsWith<LockLostException> {
            client.withLock("job", maxHold = 300.milliseconds) {
                delay(HANG_TIMEOUT)
                fail("the block was not cancelled")
            }
        }
    }

    @Test
    fun `a loss cancels the block while the shared dispatchers are blocked`() = runBlocking {
        for (dispatcher in listOf(Dispatchers.Default, Dispatchers.IO)) {
            repeat(1000) { dispatcher.dispatch(EmptyCoroutineContext) { endOfTest.join() } }
        }
        assertLossCancelsBlock()
    }

    @Test
    fun `a loss cancels the block while the callbacks of other leases are blocked`() = runBlocking {
        val count = 150
        val started = Semaphore(0)
        repeat(count) { number ->
            client.lock("other:$number", maxHold = 100.milliseconds).acquire().onLost {
                started.release()
                endOfTest.join()
            }
        }
        assertTrue(started.tryAcquire(count, HANG_TIMEOUT.inWholeSeconds, TimeUnit.SECONDS))
        assertLossCancelsBlock()
    }

    @Test
    fun `the logger does not run on the thread that reports losses`() = runBlocking {
        val closed = object : CoroutineDispatcher() {
            override fun dispatch(context: CoroutineContext, block: Runnable) = error("closed")
        }
        val loggingThread = CompletableFuture<String>()
        val logger = Logger.getLogger("leasehold")
        logger.filter = Filter { record ->
            if ("cannot deliver" in record.message) loggingThread.complete(Thread.currentThread().name)
            false
        }
        try {
            val latch = client.countDownLatch("latch", 1)
            CoroutineScope(closed).launch(start = CoroutineStart.UNDISPATCHED) { latch.await() }
            latch.countDown()
            assertNotEquals("leasehold-dispatcher", loggingThread.get(HANG_TIMEOUT.inWholeSeconds, TimeUnit.SECONDS))
        } finally {
            logger.filter = null
        }
    }

    @Test
    fun `a block does not start if its lease was lost while it waited for a thread`() = runBlocking<Unit> {
        val store = TestStore()
        val lease = store.client().lock("job").acquire()
        store.lose("job")
        assertFailsWith<LockLostException> { runWithLease<Unit>(lease) { fail("the block has started") } }
    }
}
