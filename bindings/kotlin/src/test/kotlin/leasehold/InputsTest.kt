package leasehold

import java.math.BigInteger
import java.nio.file.Files
import java.nio.file.Path
import kotlin.reflect.KClass
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlin.time.Duration
import kotlin.time.Duration.Companion.days
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.nanoseconds
import kotlin.time.Duration.Companion.seconds
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.DynamicContainer
import org.junit.jupiter.api.DynamicContainer.dynamicContainer
import org.junit.jupiter.api.DynamicTest
import org.junit.jupiter.api.DynamicTest.dynamicTest
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestFactory
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/** Invalid input causes a typed error that names the problem, and leaves nothing in the store. */
internal class InputsTest {
    private class Case(val name: String, val messagePart: String, val call: suspend (Client) -> Any?)

    /** Invalid values that the type system cannot rule out. */
    private val cases = listOf(
        Case("ttl 0", "ttl is 0") { it.lock("a", ttl = Duration.ZERO).acquire() },
        Case("ttl -1", "ttl is -1") { it.lock("a", ttl = (-1).seconds).acquire() },
        Case("ttl infinite", "ttl is inf") { it.lock("a", ttl = Duration.INFINITE).acquire() },
        Case("ttl -infinite", "ttl is -inf") { it.lock("a", ttl = -Duration.INFINITE).acquire() },
        Case("ttl 2^63 s", "ttl is ") { it.lock("a", ttl = Long.MAX_VALUE.seconds).acquire() },
        Case("ttl 9 ms", "ttl is 9ms") { it.lock("a", ttl = 9.milliseconds).acquire() },
        Case("ttl 1 ns", "ttl is 1ns") { it.lock("a", ttl = 1.nanoseconds).acquire() },
        Case("ttl 366 days", "365 days") { it.lock("a", ttl = 366.days).acquire() },
        Case("ttl 0 in tryAcquire", "ttl is 0") { it.lock("a", ttl = Duration.ZERO).tryAcquire() },
        Case("ttl 0 in withLock", "ttl is 0") { it.withLock("a", ttl = Duration.ZERO) {} },
        Case("wait -1", "wait is -1") { it.lock("a", wait = (-1).seconds).acquire() },
        Case("wait -infinite", "wait is -inf") { it.lock("a", wait = -Duration.INFINITE).acquire() },
        Case("maxHold 0", "max_hold is 0") { it.lock("a", maxHold = Duration.ZERO).acquire() },
        Case("maxHold -1", "max_hold is -1") { it.lock("a", maxHold = (-1).seconds).acquire() },
        Case("maxHold infinite", "max_hold is inf") { it.lock("a", maxHold = Duration.INFINITE).acquire() },
        Case("owner -1", "128 bits") { Owner(-BigInteger.ONE) },
        Case("owner 2^128", "128 bits") { Owner(BigInteger.ONE.shiftLeft(128)) },
        Case("note 257", "257") { it.lock("a", note = "x".repeat(257)).acquire() },
        Case("note surrogate", "note") { it.lock("a", note = "\ud800").acquire() },
        Case("name empty", "lock name is empty") { it.lock("").acquire() },
        Case("name of an object", "default text") { it.lock("user:${Any()}:${Any()}").acquire() },
        Case("name 64K", "65536 bytes") { it.lock("n".repeat(65536)).acquire() },
        Case("name 1025", "1025 bytes") { it.lock("é".repeat(512) + "x").acquire() },
        Case("name surrogate", "index 1") { it.lock("a\ud800b").acquire() },
        Case("name low surrogate", "lone surrogate") { it.lock("\udfff").tryAcquire() },
        Case("permits 0", "permits") { it.semaphore("a", 10).permits(0).acquire() },
        Case("permits -1", "permits: invalid value: integer `-1`") { it.semaphore("a", 10).permits(-1).acquire() },
        Case("permits above capacity", "11") { it.semaphore("a", 10).permits(11).acquire() },
        Case("capacity 0", "0") { it.semaphore("a", 0).permits().acquire() },
        Case("capacity -1", "capacity: invalid value: integer `-1`") { it.semaphore("a", -1).permits().acquire() },
        Case("rwlock empty", "lock name is empty") { it.rwlock("").read().acquire() },
        Case("inspect empty", "lock name is empty") { it.inspect("") },
        Case("inspect surrogate", "lone surrogate") { it.isLocked("\udc80") },
        Case("forceRelease empty", "lock name is empty") { it.forceRelease("", "a test") },
        Case("forceRelease reason", "reason") { it.forceRelease("a", "\udc80") },
        Case("forceRelease token", "fencing_token: invalid value: integer `-1`") { it.forceRelease("a", "a test", fencingToken = -1) },
        Case("list after", "after") { it.list(after = "\udc80") },
        Case("list prefix", "prefix") { it.list("\udc80") },
        Case("list limit", "limit: invalid value: integer `-1`") { it.list(limit = -1) },
        Case("close timeout", "timeout is -1") { it.close((-1).seconds) },
    )

    @TestFactory
    fun `invalid arguments are rejected`(): List<DynamicContainer> = Store.entries.map { store ->
        dynamicContainer(
            store.name.lowercase(),
            cases.map { case ->
                dynamicTest(case.name) {
                    store.test { client ->
                        assertRejected(InvalidInputException::class, case.messagePart) { case.call(client) }
                        assertEquals(emptyList(), client.list())
                    }
                }
            },
        )
    }

    @ParameterizedTest
    @EnumSource
    fun `invalid lease arguments are rejected`(store: Store) = store.test { client ->
        val lease = client.lock("a").acquire()
        assertRejected(InvalidInputException::class, "is -1") { lease.check((-1).seconds) }
        for (ttl in listOf((-1).seconds, Duration.INFINITE, Duration.ZERO, 5.milliseconds, 366.days)) {
            assertRejected(InvalidInputException::class, "ttl is ") { lease.extend(ttl) }
        }
        assertTrue(lease.isHeld)
    }

    @ParameterizedTest
    @EnumSource
    fun `unusual lock names work`(store: Store) = store.test { client ->
        val unusual = listOf("\u0000", "a\nb\r\n", "é".repeat(512), "x".repeat(1024), "🔒", "e\u0301")
        for (name in unusual + listOf("{a}:*?[]'\"\\%", " ", "/../..", "\$a", "__proto__")) {
            client.withLock(name, note = name.take(40)) { lease ->
                assertEquals(name, lease.name)
                assertEquals(name, client.inspect(name).name)
                assertEquals(listOf(name), client.list(name).map { it.name })
                assertNull(client.lock(name).tryAcquire())
            }
        }
        assertEquals(emptyList(), client.list())
    }

    @ParameterizedTest
    @EnumSource
    fun `similar names are distinct locks`(store: Store) = store.test { client ->
        val leases = listOf("é", "e\u0301", "a", "a\u0000").map { assertNotNull(client.lock(it).tryAcquire()) }
        assertEquals(leases.size, client.list().size)
    }

    @TestFactory
    fun `invalid URLs are rejected`(): List<DynamicTest> = listOf(
        null to "store URL is null",
        "" to "store URL is empty",
        "locks.db" to "locks.db",
        "ftp://host" to "unknown scheme \"ftp\"",
        "sqlite://" to "path is missing",
        "sqlite://host/x.db" to "cannot have a host",
        "sqlite:///x.db?mode=ro" to "no parameters",
        "sqlite:///a%00b" to "NUL",
        "memory://a/b" to "memory",
        "redis://" to "no host",
        "sqlite:///\udc80" to "lone surrogate",
    ).map { (url, messagePart) ->
        dynamicTest(quote("$url")) { runBlocking { assertRejected(InvalidInputException::class, messagePart) { Leasehold.connect(url) } } }
    }

    @Test
    fun `errors do not contain the password`() = Store.MEMORY.test { client ->
        val url = "redis://user:canary@/"
        val calls = listOf<suspend () -> Any?>(
            { Leasehold.connect(url) },
            { Leasehold.connect("memory://", audit = Path.of("$url/audit")) },
            { client.lock(url).acquire() },
            { client.list(url) },
            { client.resume(url) },
        )
        for (call in calls) {
            val trace = assertFailsWith<LockException> { call() }.stackTraceToString()
            assertFalse("canary" in trace, trace)
        }
    }

    @Test
    fun `a path that is not an SQLite database is rejected`() {
        val text = tempDir().resolve("text")
        Files.writeString(text, "this is not a database, and long enough to be read as one: ".repeat(20))
        for (path in listOf(tempDir(), text)) {
            runBlocking {
                assertRejected(StoreFailedException::class, "$path") { Leasehold.connect("sqlite://$path").lock("a").acquire() }
            }
        }
    }

    /** Asserts that [call] throws [type], with a matching error code and a one-line message that contains the text. */
    private suspend fun assertRejected(type: KClass<out LockException>, messagePart: String, call: suspend () -> Any?) {
        val error = assertFailsWith(type) { call() }
        val message = error.message.orEmpty()
        assertTrue(messagePart in message, message)
        assertFalse('\n' in message, "the message must be a single line")
        assertTrue(error.code in rootHandle.callLocal(Protocol.errorCodes()), error.code)
        assertEquals(type, EXCEPTIONS_BY_CODE.getValue(error.code)("m", ErrorDetails())::class)
    }
}
