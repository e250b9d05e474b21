package leasehold

import java.nio.file.Files
import kotlin.test.assertEquals
import kotlin.test.assertIs
import kotlin.test.assertNotNull
import kotlin.test.assertNull
import kotlin.test.assertTrue
import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows

/** The mapping from the core's error codes to exception classes. */
internal class ErrorsTest {
    private val codes = rootHandle.callLocal(Protocol.errorCodes())

    @Test
    fun `every error code has its own exception class`() {
        assertEquals(codes.sorted(), EXCEPTIONS_BY_CODE.keys.sorted())
        val classes = EXCEPTIONS_BY_CODE.map { (code, create) ->
            val error = create("the message", ErrorDetails())
            assertEquals(code, error.code)
            assertEquals("the message", error.message)
            // For example, LOCK_TIMEOUT becomes LockTimeoutException.
            val name = code.split('_').joinToString("") { it.lowercase().replaceFirstChar(Char::uppercase) }
            assertEquals("${name}Exception", error.javaClass.simpleName)
            error.javaClass
        }
        assertEquals(codes.size, classes.toSet().size)
    }

    @Test
    fun `every exception carries the message, causes and retryable flag`() {
        for (code in codes) {
            val failure = """{"code": "$code", "message": "m", "reason": "expired", "cycle": [],
                "causes": ["direct cause", "root cause"]}"""
            val error = parseFailure(failure, "a")
            assertEquals(code, error.code)
            assertEquals(listOf("m", LostReason.EXPIRED, "a"), listOf(error.message, error.reason, error.lock))
            val retryable = code in setOf("LOCK_TIMEOUT", "QUEUE_FULL", "CANCELLED", "STORE_UNAVAILABLE")
            assertEquals(retryable, error.retryable, code)
            assertEquals("direct cause", error.cause?.message)
            assertEquals("root cause", error.cause?.cause?.message)
            assertNull(error.cause?.cause?.cause)
        }
    }

    @Test
    fun `ForkedException is a loss, and CancelledException is not a coroutine cancellation`() {
        assertIs<LockLostException>(ForkedException("m", ErrorDetails()))
        assertTrue((CancelledException("m", ErrorDetails()) as Throwable) !is CancellationException)
    }

    @Test
    fun `causes are chained, and the stack trace includes the caller`() {
        val file = tempDir().resolve("file")
        Files.writeString(file, "not a directory")
        val error = assertThrows<StoreFailedException> {
            runBlocking { Leasehold.connect("sqlite://$file/locks.db").ping() }
        }
        assertTrue(file.toString() in error.message.orEmpty(), error.message)
        assertNotNull(error.cause)
        val invalidUrl = assertThrows<InvalidInputException> { Leasehold.connect("nonsense") }
        assertTrue(invalidUrl.stackTrace.any { it.className == javaClass.name })
    }
}
