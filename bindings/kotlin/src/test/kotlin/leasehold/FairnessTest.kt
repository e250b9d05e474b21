package leasehold

import java.util.concurrent.atomic.AtomicInteger
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertTrue
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.yield
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/** An unfair lock that many coroutines of one process contend for. The core's tests cover the ordering guarantees. */
internal class FairnessTest {
    @ParameterizedTest
    @EnumSource
    fun `coroutines hand off a contended unfair lock locally`(store: Store) = store.test { client ->
        val tokens = mutableListOf<Long>()
        val holders = AtomicInteger()
        coroutineScope {
            List(8) {
                async {
                    repeat(20) {
                        client.lock("hot", fair = false).withLock { lease ->
                            assertEquals(1, holders.incrementAndGet())
                            tokens.add(lease.fencingToken)
                            yield()
                            holders.decrementAndGet()
                        }
                    }
                }
            }.awaitAll()
        }
        val increments = tokens.zipWithNext { before, after -> after - before }
        assertEquals(160, tokens.size)
        assertTrue(increments.all { it > 0 }, "fencing tokens must increase")
        assertTrue(1L in increments, "expected at least one local hand-off")
        assertFailsWith<UnsupportedException> {
            client.lock("hot", fair = false, owner = client.newOwner()).acquire()
        }
        awaitFree(client, "hot")
    }
}
