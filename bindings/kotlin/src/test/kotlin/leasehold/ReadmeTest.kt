package leasehold

import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.CsvSource

/** Checks that First.kt, First.java, Tour.kt and Recipes.kt appear verbatim in the README, and runs them. */
internal class ReadmeTest {
    @ParameterizedTest
    @CsvSource("FirstKt,First.kt,kotlin", "First,First.java,java")
    fun `the first example runs`(main: String, file: String, language: String) {
        val url = Store.SQLITE.url()
        val result = runExample(main, file, language, url)
        assertTrue(result.stdout.lines().size == 2, result.stdout)
        val token = result.stdout.trim().substringAfterLast(' ').toLong()
        runBlocking {
            val client = Leasehold.connect(url)
            awaitFree(client, "invoice:42")
            client.withLock("invoice:42") { assertTrue(it.fencingToken > token) }
            client.close()
        }
    }

    @Test
    fun `the tour runs`() {
        val result = runExample("TourKt", "Tour.kt", "kotlin", Store.SQLITE.url())
        val (tokenLine, leaderLine, barrierLine) = result.stdout.lines()
        assertContains(tokenLine, Regex("""^\d+$"""))
        assertEquals("10.0.0.7:5432 leads" to "all parties have arrived", leaderLine to barrierLine)
    }

    @Test
    fun `the recipes run`() {
        val result = runExample("RecipesKt", "Recipes.kt", "kotlin", Store.SQLITE.url())
        assertEquals(listOf("true", "SUCCEEDED", "42", "COMPLETED", "[{address=10.0.0.7}]", "order:1", ""), result.stdout.lines())
    }

    /** Checks that the README contains the example, then runs it and asserts that it succeeds. */
    private fun runExample(main: String, file: String, language: String, url: String): ProcessResult {
        val program = REPOSITORY.resolve("bindings/kotlin/src/test/$language/$file").toFile().readText()
        assertContains(REPOSITORY.resolve("bindings/kotlin/README.md").toFile().readText(), program, message = file)
        return runMain(main, env = mapOf("LEASEHOLD_URL" to url)).also { assertEquals(0 to "", it.exitCode to it.stderr) }
    }
}
