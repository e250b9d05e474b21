package leasehold

import com.sun.jna.Platform
import java.io.File
import java.nio.file.Files
import java.nio.file.Path
import java.nio.file.attribute.PosixFilePermissions
import java.util.zip.ZipEntry
import java.util.zip.ZipFile
import java.util.zip.ZipOutputStream
import kotlin.io.path.createDirectories
import kotlin.io.path.createFile
import kotlin.io.path.deleteExisting
import kotlin.io.path.listDirectoryEntries
import kotlin.io.path.name
import kotlin.io.path.readBytes
import kotlin.io.path.readText
import kotlin.io.path.writeBytes
import kotlin.io.path.writeText
import kotlin.test.assertContains
import kotlin.test.assertContentEquals
import kotlin.test.assertEquals
import kotlin.test.assertFalse
import kotlin.test.assertTrue
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assumptions.assumeTrue
import org.junit.jupiter.api.BeforeAll
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.TestInstance

/** A Java program that exercises blocking calls, futures and loss callbacks. */
private const val ASYNC_EXAMPLE = """
    import java.time.Duration;
    import java.util.concurrent.CompletableFuture;
    import leasehold.*;

    class AsyncExample {
        public static void main(String[] arguments) throws Exception {
            BlockingClient client = Leasehold.connect().blocking();
            BlockingLease held = client.acquire("a");
            CompletableFuture<BlockingLease> next = client.acquireAsync("a", new LockOptions().ttl(Duration.ofMillis(500)).renew(false));
            held.release();
            CompletableFuture<LostReason> lost = new CompletableFuture<>();
            next.get().onLost(lost::complete);
            System.out.println(lost.get());
        }
    }
"""

/** A Java program that stores values, and prints the error of a codec that needs kotlinx-serialization. */
private const val CODEC_EXAMPLE = """
    import java.time.Duration;
    import java.util.List;
    import leasehold.*;

    class CodecExample {
        public static void main(String[] arguments) throws Exception {
            BlockingClient client = Leasehold.connect("memory://").blocking();
            BlockingCache<String> cache = client.cache("c", Codec.jsonString(), new CacheOptions(Duration.ofHours(1)));
            cache.set("k", "v");
            System.out.println(cache.get("k"));
            BlockingSagaStep<String> step = BlockingSagaStep.of("a", task -> {});
            System.out.println(client.saga("s", Codec.jsonString(), List.of(step)).run("x", "input").getState());
            // Spring lists the methods of every bean.
            List.of(Client.class, BlockingClient.class, Codec.class, BlockingCache.class).forEach(Class::getDeclaredMethods);
            try {
                CodecKt.jsonCodec(kotlin.jvm.internal.Reflection.typeOf(String.class));
            } catch (UnsupportedException error) {
                System.out.println(error.getMessage());
            }
        }
    }
"""

/** A Java program that leaks a lease, and prints which logging API reports that. It poses as the VM in its argument. */
private const val LEAK_EXAMPLE = """
    import java.util.concurrent.*;
    import java.util.logging.Logger;
    import leasehold.*;

    class LeakExample {
        public static void main(String[] arguments) throws Exception {
            System.setProperty("java.vm.name", arguments[0]);
            CompletableFuture<String> api = new CompletableFuture<>();
            Logger logger = Logger.getLogger("leasehold");
            logger.setFilter(record -> {
                boolean isBridged = StackWalker.getInstance().walk(all -> all.anyMatch(it -> it.getClassName().startsWith("sun.util.logging")));
                api.complete(isBridged ? "System.Logger" : "java.util.logging");
                return false;
            });
            BlockingClient client = Leasehold.connect("memory://").blocking();
            client.acquire("leaked");
            // Only a garbage collection finds the lease.
            while (!api.isDone()) {
                System.gc();
                Thread.sleep(10);
            }
            System.out.println(api.get());
            java.lang.ref.Reference.reachabilityFence(logger);
        }
    }
"""

/** The installed jar works in an empty Maven project, and reports a clear error if its native library cannot load. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
internal class PackageTest {
    private val project = tempDir()
    private val library = "leasehold/native/${Platform.RESOURCE_PREFIX}/${System.mapLibraryName("leasehold_uniffi")}"
    private val repository = System.getProperty("maven.repo.local")

    /** The project's dependencies: the leasehold jar and the libraries that it needs. */
    private val classPath by lazy { project.resolve("classpath").readText().trim().split(File.pathSeparator) }
    private val jar by lazy { classPath.single { "leasehold-kotlin" in it } }

    /** Returns the project's full class path, with [jar] in place of the leasehold jar. */
    private fun classPathWith(jar: String) =
        (listOf("$project/target/classes") + classPath.map { if (it == this.jar) jar else it }).joinToString(File.pathSeparator)

    @BeforeAll
    fun build() {
        val message = "the local Maven repository is not set: pass -Dmaven.repo.local=..."
        check(repository != null || !isRequired("kotlin")) { message }
        assumeTrue(repository != null) { message }
        // Installs a fresh jar, so that the tests do not use one from an earlier build.
        maven(Path.of("."), "jar:jar", "install:install")
        val pom = Path.of("pom.xml").readText()
        fun version(artifact: String) = pom.substringAfter("<artifactId>$artifact</artifactId>").substringAfter("<version>").substringBefore("<")
        val plugins = listOf("maven-resources-plugin", "maven-compiler-plugin", "maven-dependency-plugin")
        project.resolve("pom.xml").writeText(
            """
            <project xmlns="http://maven.apache.org/POM/4.0.0">
              <modelVersion>4.0.0</modelVersion>
              <groupId>empty</groupId>
              <artifactId>empty</artifactId>
              <version>1</version>
              <properties>
                <maven.compiler.release>17</maven.compiler.release>
                <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
              </properties>
              <dependencies>
                <dependency>
                  <groupId>leasehold</groupId>
                  <artifactId>leasehold-kotlin</artifactId>
                  <version>${version("leasehold-kotlin")}</version>
                </dependency>
              </dependencies>
              <build>
                <plugins>
                  ${plugins.joinToString("\n") { "<plugin><artifactId>$it</artifactId><version>${version(it)}</version></plugin>" }}
                </plugins>
              </build>
            </project>
            """.trimIndent(),
        )
        val sources = project.resolve("src/main/java").createDirectories()
        for (name in listOf("First.java", "Redeploy.java")) {
            Files.copy(Path.of("src/test/java", name), sources.resolve(name))
        }
        sources.resolve("AsyncExample.java").writeText(ASYNC_EXAMPLE)
        sources.resolve("CodecExample.java").writeText(CODEC_EXAMPLE)
        sources.resolve("LeakExample.java").writeText(LEAK_EXAMPLE)
        maven(project, "compile", "dependency:build-classpath", "-Dmdep.outputFile=$project/classpath", "-DincludeScope=runtime")
    }

    @Test
    fun `the jar acquires a lock in an empty project`() {
        val url = Store.SQLITE.url()
        val tmpDir = tempDir()
        val result = runFirstExample(jar, tmpDir, url)
        assertEquals(0 to "", result.exitCode to result.stderr)
        assertTrue(result.stdout.substringAfterLast(' ').trim().toLong() > 0, result.stdout)
        assertEquals(emptyList(), extractedFiles(tmpDir), "the extracted library must be deleted")
        runBlocking {
            val client = Leasehold.connect(url)
            awaitFree(client, "invoice:42")
            client.close()
        }
    }

    @Test
    fun `the jar works on the module path`() {
        val directory = tempDir()
        val descriptor = directory.resolve("module-info.java").apply { writeText("module app { requires leasehold; }") }
        val source = directory.resolve("First.java").apply { writeText("package app;\n" + java.io.File("src/test/java/First.java").readText()) }
        val modules = classPath.joinToString(File.pathSeparator)
        val javac = javax.tools.ToolProvider.getSystemJavaCompiler()
        assertEquals(0, javac.run(null, null, null, "-p", modules, "-d", "$directory/out", "$descriptor", "$source"))
        val options = listOf("-p", modules + File.pathSeparator + "$directory/out")
        val child = startJvm("", "--module=app/app.First", options = options, env = mapOf("LEASEHOLD_URL" to "memory://"))
        val result = awaitExit(child, "the module")
        assertEquals(0, result.exitCode, result.stderr)
    }

    /** Before you add one, check that it does not change the configuration of Spring, as most JSON libraries do. */
    @Test
    fun `the jar brings only the expected libraries`() {
        val artifacts = classPath.map { Path.of(it).parent.parent.name }.toSet()
        val kotlin = setOf("kotlin-stdlib", "annotations", "kotlinx-coroutines-core-jvm")
        assertEquals(kotlin + setOf("leasehold-kotlin", "jna", "nanojson", "slf4j-api"), artifacts)
    }

    @Test
    fun `only the JSON codec needs kotlinx-serialization, and its error says so`() {
        val result = awaitExit(startJvm(classPathWith(jar), "CodecExample"), "CodecExample")
        assertEquals(0 to "", result.exitCode to result.stderr)
        val (value, state, error) = result.stdout.lines()
        assertEquals("v" to "COMPLETED", value to state)
        assertContains(error, "add org.jetbrains.kotlinx:kotlinx-serialization-json")
    }

    /** Spring Boot's parent POM pins the Kotlin version, regardless of the version that leasehold requests. */
    @Test
    fun `the jar works with the Kotlin standard library of Spring Boot 3`() {
        val oldStdlib = Path.of("target/older").listDirectoryEntries().single().toString()
        val classPath = classPathWith(jar).split(File.pathSeparator).map { if ("/kotlin-stdlib/" in it) oldStdlib else it }
        assertContains(classPath, oldStdlib)
        val env = mapOf("LEASEHOLD_URL" to Store.SQLITE.url())
        val result = awaitExit(startJvm(classPath.joinToString(File.pathSeparator), "AsyncExample", env = env), "AsyncExample")
        assertEquals(0 to "EXPIRED\n", result.exitCode to result.stdout, result.stderr)
    }

    @Test
    fun `each extracted library is in its own private directory`() {
        val directory = tempDir()
        val copies = List(2) { extract(java.net.URL("jar:file:$jar!/$library"), directory) }
        assertEquals(2, copies.toSet().size)
        for (copy in copies) {
            assertEquals("rwx------", PosixFilePermissions.toString(Files.getPosixFilePermissions(copy.parent)))
            val packed = ZipFile(jar).use { it.getInputStream(it.getEntry(library)).readBytes() }
            assertContentEquals(packed, copy.readBytes())
        }
    }

    @Test
    fun `extraction falls back to the home directory, and an error names an unusable directory`() {
        val missingDir = tempDir().resolve("file").createFile().resolve("none")
        val home = tempDir()
        val url = Store.SQLITE.url()
        val result = runFirstExample(jar, missingDir, url, "-Duser.home=$home")
        assertEquals(0 to "", result.exitCode to result.stderr)
        assertEquals(emptyList(), extractedFiles(home.resolve(".cache")))
        val failed = runFirstExample(jar, missingDir, url, "-Djna.tmpdir=$missingDir", "-Djna.nosys=true", "-Djna.boot.library.path=${extractJnaLibrary()}")
        assertEquals(1, failed.exitCode)
        assertContains(failed.stderr, "cannot extract the native library to $missingDir")
    }

    @Test
    fun `the library loads in each class loader unless both the home and the temporary directory are mounted noexec`() {
        val home = tempDir()
        val tmpDir = tempDir()
        fun runWithNoexec(vararg directories: Path): ProcessResult {
            val mounts = directories.joinToString("") { "mount -t tmpfs -o noexec none '$it' && " }
            val launcher = listOf("unshare", "--map-root-user", "--mount", "sh", "-c", mounts + "exec \"$@\"", "sh")
            assumeTrue(runCatching { ProcessBuilder(launcher + "true").start().waitFor() }.getOrNull() == 0, "needs user namespaces")
            val options = listOf("-Duser.home=$home", "-Djava.io.tmpdir=$tmpDir")
            val env = mapOf("LEASEHOLD_URL" to "memory://", "XDG_CACHE_HOME" to "")
            return awaitExit(startJvm(classPathWith(jar), "Redeploy", options = options, env = env, launcher = launcher), "Redeploy")
        }
        for (directory in listOf(home, tmpDir)) {
            val result = runWithNoexec(directory)
            assertEquals(0 to "", result.exitCode to result.stderr)
        }
        assertContains(runWithNoexec(home, tmpDir).stderr, "set the system property jna.tmpdir")
    }

    @Test
    fun `a copy that cannot be deleted, as on Windows, is deleted later`() {
        val parent = tempDir()
        val name = System.mapLibraryName("leasehold_uniffi")
        val aboutToLoad = parent.resolve("leasehold-1").createDirectories().resolve(name).createFile()
        // A directory that is not empty stands in for a loaded library.
        val copy = parent.resolve("leasehold-2").resolve(name).createDirectories()
        val obstacle = copy.resolve("loaded").createFile()
        deleteOrMark(copy)
        deleteLeftovers(parent)
        obstacle.deleteExisting()
        deleteLeftovers(parent)
        assertEquals(listOf(aboutToLoad.parent), extractedFiles(parent))
        assertTrue(Files.exists(aboutToLoad))
    }

    @Test
    fun `without an SLF4J provider, warnings go to the system logger`() {
        val result = awaitExit(startJvm(classPathWith(jar), "LeakExample", "OpenJDK"), "LeakExample")
        assertEquals(ProcessResult(0, "System.Logger\n", ""), result)
    }

    /** JNA recognizes Android by the VM's name. LD_LIBRARY_PATH stands in for the app's jniLibs. */
    @Test
    fun `on Android, the library comes from the app and warnings go to the JDK's logging`() {
        assumeTrue(Platform.isLinux(), "needs Linux")
        val jniLibs = extractJnaLibrary()
        val classPath = classPathWith(jarWithLibrary(null))
        fun runApp() = awaitExit(startJvm(classPath, "LeakExample", "Dalvik", env = mapOf("LD_LIBRARY_PATH" to "$jniLibs")), "LeakExample")
        assertContains(runApp().stderr, "libleasehold_uniffi.so in jniLibs")
        jniLibs.resolve("libleasehold_uniffi.so").writeBytes(ZipFile(jar).use { it.getInputStream(it.getEntry(library)).readBytes() })
        assertEquals(ProcessResult(0, "java.util.logging\n", ""), runApp())
    }

    @Test
    fun `a missing native library is reported with the platform, file and fix`() {
        val result = runFirstExample(jarWithLibrary(null), tempDir(), Store.SQLITE.url())
        assertEquals(1, result.exitCode)
        assertContains(result.stderr, "leasehold.UnsupportedException: leasehold has no native library for ${Platform.RESOURCE_PREFIX}")
        assertContains(result.stderr, library)
        assertContains(result.stderr, "make build-kotlin")
    }

    @Test
    fun `an invalid native library is reported with the reason`() {
        val tmpDir = tempDir()
        val result = runFirstExample(jarWithLibrary("not a library".toByteArray()), tmpDir, Store.SQLITE.url())
        assertEquals(1, result.exitCode)
        val errorLine = result.stderr.lineSequence().first { "UnsupportedException" in it }
        assertContains(errorLine, "cannot load the native library for ${Platform.RESOURCE_PREFIX} ($library): ")
        assertFalse(errorLine.endsWith(": null"), errorLine)
        assertEquals(emptyList(), extractedFiles(tmpDir))
    }

    /** Runs First.java, the README's Java example. */
    private fun runFirstExample(jar: String, tmpDir: Path, url: String, vararg options: String): ProcessResult = awaitExit(
        startJvm(classPathWith(jar), "First", options = listOf("-Djava.io.tmpdir=$tmpDir", *options), env = mapOf("LEASEHOLD_URL" to url)),
        "First",
    )

    private fun extractedFiles(directory: Path) = directory.listDirectoryEntries().filter { it.name.startsWith("leasehold-") }

    /** Returns a directory with JNA's native library, so that JNA itself does not need to extract anything. */
    private fun extractJnaLibrary(): Path = tempDir().also { directory ->
        val jna = classPath.single { "/jna/" in it }
        val name = System.mapLibraryName("jnidispatch").replace(".dylib", ".jnilib")
        ZipFile(jna).use { zip ->
            Files.copy(zip.getInputStream(zip.getEntry("com/sun/jna/${Platform.RESOURCE_PREFIX}/$name")), directory.resolve(name))
        }
    }

    /** Returns a copy of the jar whose native library is replaced by [binary], or removed if that is null. */
    private fun jarWithLibrary(binary: ByteArray?): String {
        val path = tempDir().resolve("leasehold-kotlin.jar").toString()
        ZipFile(jar).use { from ->
            ZipOutputStream(File(path).outputStream()).use { to ->
                for (entry in from.entries()) {
                    val bytes = if (entry.name == library) binary else from.getInputStream(entry).readBytes()
                    if (bytes != null) {
                        to.putNextEntry(ZipEntry(entry.name))
                        to.write(bytes)
                        to.closeEntry()
                    }
                }
            }
        }
        return path
    }

    /** Runs Maven offline. */
    private fun maven(directory: Path, vararg goals: String) {
        val command = listOf("mvn", "--batch-mode", "--quiet", "--offline", "-Dmaven.repo.local=$repository", *goals)
        val builder = ProcessBuilder(command).directory(directory.toFile()).redirectErrorStream(true)
        // Removes the variables that were set by the Maven process running this test.
        builder.environment().keys.removeIf { it.startsWith("MAVEN_") && it != "MAVEN_OPTS" }
        val result = awaitExit(builder.start(), "mvn")
        check(result.exitCode == 0) { result.stdout }
    }
}
