/** Shared test helpers: isolated store URLs, a Redis server behind a fault proxy, child processes, and polling. */
package leasehold

import java.io.File
import java.nio.file.Files
import java.nio.file.Path
import java.util.UUID
import java.util.concurrent.ConcurrentLinkedQueue
import java.util.concurrent.TimeUnit
import kotlin.concurrent.thread
import kotlin.coroutines.CoroutineContext
import kotlin.random.Random
import kotlin.test.fail
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds
import kotlin.time.TimeSource
import kotlinx.coroutines.CoroutineDispatcher
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.delay
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import org.junit.jupiter.api.Assumptions.assumeTrue

/** A wait that takes longer than this has hung. It is generous because the machine may be overloaded. */
internal val HANG_TIMEOUT: Duration = 60.seconds

/** Returns the iteration count [normal], or [full] in `make soak`. */
internal fun <T> scaled(normal: T, full: T): T = if (System.getenv("LEASEHOLD_SOAK").isNullOrEmpty()) normal else full

/** The repository root. Maven runs the tests in bindings/kotlin. */
internal val REPOSITORY: Path = Path.of("../..").toRealPath()

/** Cargo's output directory. */
internal val CARGO_TARGET: String = System.getenv("CARGO_TARGET_DIR") ?: "$REPOSITORY/target"

internal fun isRequired(name: String): Boolean =
    name in System.getenv("REQUIRE").orEmpty().split(' ', ',')

/** A Redis server for the tests, with a fault proxy in front of it (testkit/src/bin/deployment.rs). */
internal class Redis private constructor(private val child: Process, urls: String) {
    val proxyUrl: String = urls.split(' ')[0]
    val directUrl: String = urls.split(' ')[1]

    /** Sends a command to the helper process and waits until it has been carried out. */
    @Synchronized
    fun sendBlocking(command: String): String {
        child.outputWriter().apply { appendLine(command) }.flush()
        val response = child.inputReader().readLine() ?: fail("the Redis helper has exited")
        check(!response.startsWith("error ")) { response }
        return response
    }

    suspend fun send(command: String): String = withContext(Dispatchers.IO) { sendBlocking(command) }

    companion object {
        /** The server that all tests share. It exits when its stdin is closed, and therefore with this JVM. */
        private val shared: Result<Redis> by lazy { runCatching { start() } }

        private fun start(): Redis {
            val child = startTestkit("deployment", "redis")
            val (status, rest) = child.inputReader().readLine().orEmpty().let { it.substringBefore(' ') to it.substringAfter(' ') }
            check(status == "ready") { rest }
            return Redis(child, rest)
        }

        /** Returns the shared server. See [assumeAvailable] for what happens if it cannot start. */
        fun get(): Redis = assumeAvailable("redis", shared)
    }
}

/** Starts a testkit program, which exits when its stdin is closed. */
internal fun startTestkit(vararg command: String): Process {
    val program = File("$CARGO_TARGET/debug/${command[0]}")
    check(program.exists()) { "$program is missing: cargo build -p leasehold-testkit --bins" }
    val commandLine = listOf(program.path) + command.drop(1)
    return ProcessBuilder(commandLine).redirectError(ProcessBuilder.Redirect.INHERIT).start()
}

/** Returns the dependency in [result]. If it is missing, skips the test, or fails it if `REQUIRE` lists [name]. */
internal fun <T> assumeAvailable(name: String, result: Result<T>): T {
    val error = result.exceptionOrNull()
    check(error == null || !isRequired(name)) { "REQUIRE lists $name, but it is not available: $error" }
    assumeTrue(error == null) { error.toString() }
    return result.getOrThrow()
}

/** The stores that the tests run on. */
internal enum class Store {
    MEMORY, SQLITE, REDIS;

    /** Returns the URL of a new, empty namespace. */
    fun url(): String = when (this) {
        MEMORY -> "memory://${UUID.randomUUID()}"
        SQLITE -> "sqlite://${tempDir()}/locks.db"
        // `make test-packages` has no testkit, and supplies a server without a proxy.
        REDIS -> "${System.getenv("LEASEHOLD_TEST_REDIS") ?: Redis.get().directUrl}?prefix=${UUID.randomUUID()}:"
    }

    fun test(body: suspend (Client) -> Unit) {
        val client = Leasehold.connect(url())
        try {
            runBlocking(Dispatchers.Default) { body(client) }
        } finally {
            runBlocking { client.close(0.2.seconds) }
        }
    }
}

private val tempDirs = mutableListOf<Path>().also { dirs ->
    Runtime.getRuntime().addShutdownHook(thread(start = false) { dirs.forEach { it.toFile().deleteRecursively() } })
}

/** Creates a directory that is deleted when the JVM exits. */
internal fun tempDir(): Path = Files.createTempDirectory("leasehold-kotlin-").also { synchronized(tempDirs) { tempDirs.add(it) } }

/**
 * Polls until [condition] is true. Use it for changes that produce no event, such as the background cleanup
 * after a cancelled attempt.
 */
internal suspend fun eventually(description: String, condition: suspend () -> Boolean) {
    val start = TimeSource.Monotonic.markNow()
    while (!condition()) {
        check(start.elapsedNow() < HANG_TIMEOUT) { "timed out waiting for $description" }
        delay(1.milliseconds)
    }
}

/** Waits until the lock has no holders and no waiters. To detect a leaked lease, use a ttl above [HANG_TIMEOUT]. */
internal suspend fun awaitFree(client: Client, name: String) =
    eventually("lock $name to have no holders and no waiters") {
        client.inspect(name).let { it.holders.firstOrNull() == null && it.waiterCount == 0L }
    }

/** Waits until the store has no holders and no waiters for any lock. */
internal suspend fun awaitNoLocks(client: Client) = eventually("all locks to be free") { client.list().isEmpty() }

/** Waits until the lock has exactly [count] waiters. */
internal suspend fun awaitWaiters(client: Client, name: String, count: Long = 1) =
    eventually("$count waiters on lock $name") { client.inspect(name).waiterCount == count }

/** Returns a random generator and prints its seed. That is `LEASEHOLD_SEED`, or else 1, or a new one in a soak run. */
internal fun seededRandom(): Random {
    val seed = System.getenv("LEASEHOLD_SEED")?.toLong() ?: scaled(1L, Random.nextLong())
    println("LEASEHOLD_SEED=$seed")
    return Random(seed)
}

/** Queues tasks until [runPending] is called, so that a test can act after a coroutine is resumed but before it runs. */
internal class ManualDispatcher : CoroutineDispatcher() {
    private val tasks = ConcurrentLinkedQueue<Runnable>()

    override fun dispatch(context: CoroutineContext, block: Runnable) {
        tasks.add(block)
    }

    fun hasPending() = tasks.isNotEmpty()

    fun runPending() = generateSequence { tasks.poll() }.forEach { it.run() }
}

internal data class ProcessResult(val exitCode: Int, val stdout: String, val stderr: String)

/** Runs the test class [main] to completion in a child JVM that has no SLF4J provider. */
internal fun runMain(main: String, vararg arguments: String, env: Map<String, String> = emptyMap()): ProcessResult {
    val classPath = System.getProperty("java.class.path").split(File.pathSeparator).filter { "slf4j-jdk14" !in it }
    return awaitExit(startJvm(classPath.joinToString(File.pathSeparator), main, *arguments, env = env), main)
}

/** Starts the class [main] in a child JVM. */
internal fun startJvm(
    classPath: String,
    main: String,
    vararg arguments: String,
    options: List<String> = emptyList(),
    env: Map<String, String> = emptyMap(),
    launcher: List<String> = emptyList(),
): Process {
    val java = "${System.getProperty("java.home")}/bin/java"
    // Java 24 and later print a warning if native access has not been enabled.
    val nativeAccess = if (Runtime.version().feature() < 24) emptyList() else listOf("--enable-native-access=ALL-UNNAMED")
    val commandLine = launcher + listOf(java, "-XX:TieredStopAtLevel=1") + nativeAccess + options + listOf("-cp", classPath, main) + arguments
    return ProcessBuilder(commandLine).apply { environment().putAll(env) }.start()
}

/** Waits for [child] to exit and returns its output. Kills the child if the wait fails. */
internal fun awaitExit(child: Process, description: String): ProcessResult {
    try {
        child.outputStream.close()
        var stderr = ""
        val reader = thread { stderr = child.errorReader().readText() }
        val stdout = child.inputReader().readText()
        check(child.waitFor(HANG_TIMEOUT.inWholeSeconds, TimeUnit.SECONDS)) { "$description did not exit" }
        reader.join()
        return ProcessResult(child.exitValue(), stdout, stderr)
    } finally {
        child.destroyForcibly()
    }
}
