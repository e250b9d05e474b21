/**
 * Loads the native library from the jar.
 *
 * uniffi's generated code only searches for a system library, and reports a missing one as a class initialization
 * failure. The errors here name the platform, the file and the fix.
 */
package leasehold

import com.sun.jna.NativeLibrary
import com.sun.jna.Platform
import java.io.File
import java.io.IOException
import java.net.URL
import java.nio.file.Files
import java.nio.file.Path
import java.nio.file.attribute.PosixFilePermissions
import leasehold.internal.Handle
import leasehold.internal.uniffiEnsureInitialized

private const val RESOURCE_DIRECTORY = "leasehold/native"

/** The system property from which uniffi's code reads the library's path. */
private const val PATH_PROPERTY = "uniffi.component.leasehold_native.libraryOverride"

/** JNA's name for this platform, with a suffix if the JVM uses musl, as on Alpine Linux. */
private val platform: String = run {
    val usesMusl = runCatching { "/ld-musl-" in File("/proc/self/maps").readText() }.getOrDefault(false)
    Platform.RESOURCE_PREFIX + if (usesMusl) "-musl" else ""
}

/** Keeps the library reachable, because JNA would otherwise close it. */
private var library: NativeLibrary? = null

private val loaded: Result<Handle> = runCatching {
    // Two copies of the library would break each other's SQLite file locks. All class loaders share this monitor.
    synchronized(Runtime.getRuntime()) { load() }
    Handle()
}

/** The empty handle, from which all others are opened. Reading it loads the library. */
internal val rootHandle: Handle
    get() = loaded.getOrElse { throw UnsupportedException(it.message.orEmpty(), ErrorDetails(it.cause)) }

private class LoadException(message: String, cause: Throwable? = null) : Exception(message, cause)

private fun load() {
    System.getProperty(PATH_PROPERTY)?.let { return initialize(it) }
    val file = "$RESOURCE_DIRECTORY/$platform/${System.mapLibraryName("leasehold_uniffi")}"
    val resource = Leasehold::class.java.classLoader.getResource(file)
    when (resource?.protocol) {
        null -> throw LoadException(
            "leasehold has no native library for $platform: $file is not on the class path; " +
                "build it on this platform with `make build-kotlin PROFILE=release`",
        )
        "file" -> loadFile(Path.of(resource.toURI()), file)
        else -> loadCopy(resource, file)
    }
}

/** Loads a temporary copy. It tries a second directory, because the first may be mounted `noexec`. */
private fun loadCopy(resource: URL, file: String) {
    val configured = System.getProperty("jna.tmpdir")?.let { listOf(Path.of(it)) }
    val cache = Path.of(System.getProperty("user.home"), ".cache")
    val directories = configured ?: listOf(Path.of(System.getProperty("java.io.tmpdir")), cache)
    val failures = directories.map { directory ->
        try {
            if (directory == cache) {
                Files.createDirectories(cache)
            }
            val copy = extract(resource, directory)
            try {
                return loadFile(copy, file)
            } finally {
                // A loaded library outlives its file. On NFS, deleting the directory fails.
                runCatching {
                    Files.delete(copy)
                    Files.delete(copy.parent)
                }
            }
        } catch (error: IOException) {
            LoadException("cannot extract the native library to $directory: $error", error)
        } catch (error: LoadException) {
            error
        }
    }
    throw failures.first().also { first -> failures.drop(1).forEach(first::addSuppressed) }
}

/** Copies [resource] to a new private directory in [parent], where other users cannot replace it. */
internal fun extract(resource: URL, parent: Path): Path {
    val permissions = PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------"))
    val directory = Files.createTempDirectory(parent, "leasehold-", permissions)
    val copy = directory.resolve(resource.path.substringAfterLast('/'))
    try {
        // The JVM's jar cache would keep the jar open.
        resource.openConnection().apply { useCaches = false }.getInputStream().use { Files.copy(it, copy) }
    } catch (error: IOException) {
        Files.deleteIfExists(copy)
        Files.delete(directory)
        throw error
    }
    return copy
}

private fun loadFile(path: Path, file: String) {
    try {
        // Loaded before uniffi's classes are, because a class whose initialization fails stays unusable.
        library = NativeLibrary.getInstance(path.toString())
    } catch (error: LinkageError) {
        throw loadException(file, error)
    }
    System.setProperty(PATH_PROPERTY, path.toString())
    initialize(file)
}

/** Verifies the library's checksums, because another class loader may have loaded a different version. */
private fun initialize(file: String) {
    try {
        uniffiEnsureInitialized()
    } catch (error: LinkageError) {
        throw loadException(file, error)
    }
}

private fun loadException(file: String, error: LinkageError): LoadException {
    val reason = generateSequence(error as Throwable) { it.cause }.last().message?.lineSequence()?.first()
    val hint = if ("checksum" in reason.orEmpty()) "; this JVM has loaded another version, so restart it" else ""
    return LoadException("cannot load the native library for $platform ($file): $reason$hint", error)
}
