package leasehold

import java.io.DataInputStream
import java.lang.reflect.Proxy
import java.net.Socket
import java.net.URI
import java.sql.Connection
import java.sql.DriverManager
import java.sql.PreparedStatement
import java.sql.Statement
import kotlin.test.assertContains
import kotlin.test.assertEquals
import kotlin.test.assertFailsWith
import kotlin.test.assertFalse
import kotlin.test.assertTrue
import kotlin.test.fail
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.async
import kotlinx.coroutines.runBlocking
import leasehold.fencing.Vendor
import leasehold.fencing.EtcdFencing
import leasehold.fencing.FencingColumn
import leasehold.fencing.FencingTable
import leasehold.fencing.FencingValidator
import leasehold.fencing.HttpFencing
import leasehold.fencing.ParamStyle
import leasehold.fencing.RedisFencing
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.EnumSource

/**
 * The fencing helpers reject writes from a stale holder, on real databases and a real Redis. The core's tests
 * cover the details, and BlockingTest covers the Java API.
 */
internal class FencingTest {
    private val maxToken = (1L shl 53) - 1

    @Test
    fun `the etcd helper rejects a lease of another store`(): Unit = runBlocking {
        val lease = Leasehold.connect("memory://").lock("a").acquire()
        assertFailsWith<UnsupportedException> { EtcdFencing.condition(lease) }
        lease.release()
    }

    private fun assertSuperseded(token: Long, write: () -> Unit) {
        val error = assertFailsWith<LockLostException> { write() }
        assertEquals(LostReason.SUPERSEDED, error.reason)
        assertContains(error.message.orEmpty(), "$token")
    }

    private fun Connection.executeSql(sql: String): Int = createStatement().use { it.executeUpdate(sql) }

    private fun Connection.queryLongs(sql: String): List<Long> = createStatement().use { statement ->
        statement.executeQuery(sql).use { rows -> generateSequence { if (rows.next()) rows.getLong(1) else null }.toList() }
    }

    @ParameterizedTest
    @EnumSource
    fun `a stale holder waits for the newer transaction and is then rejected`(database: Database): Unit = database.connect().use { first ->
        val second = database.connect()
        val table = FencingTable("fences", database.vendor)
        repeat(2) { table.create(first) }
        first.executeSql("CREATE TABLE log (fence BIGINT)")
        assertFailsWith<InvalidInputException> { table.validate(first, "the log", 7) }
        listOf(first, second).forEach { it.autoCommit = false }
        fun append(connection: Connection, token: Long) {
            try {
                table.validate(connection, "the log", token)
                connection.executeSql("INSERT INTO log VALUES ($token)")
                connection.commit()
            } catch (error: Exception) {
                connection.rollback()
                throw error
            }
        }
        append(first, 7)
        append(first, 7)
        append(second, 9)
        append(second, 9)
        assertSuperseded(8) { append(first, 8) }
        // The stale holder validates its token while the newer holder's transaction has the row locked.
        table.validate(second, "the log", maxToken)
        runBlocking {
            val staleWrite = async(Dispatchers.IO) { runCatching { append(first, maxToken - 1) } }
            second.executeSql("INSERT INTO log VALUES (11)")
            second.commit()
            assertSuperseded(maxToken - 1) { runBlocking { staleWrite.await().getOrThrow() } }
        }
        assertEquals(listOf(7L, 7, 9, 9, 11), first.queryLongs("SELECT fence FROM log ORDER BY fence"))
        table.remove(first, "the log")
        append(first, 1)
        second.close()
    }

    @Test
    fun `a driver that does not report the row count is rejected`() {
        val statement = fake<PreparedStatement>("executeUpdate" to Statement.SUCCESS_NO_INFO)
        val connection = fake<Connection>("getAutoCommit" to false, "prepareStatement" to statement)
        assertFailsWith<InvalidInputException> { FencingTable("fences", Vendor.POSTGRESQL).validate(connection, "the log", 7) }
    }

    /** Implements an interface with a fixed result for each method name, and null for the others. */
    private inline fun <reified T> fake(vararg results: Pair<String, Any>): T =
        Proxy.newProxyInstance(javaClass.classLoader, arrayOf(T::class.java)) { _, method, _ -> results.toMap()[method.name] } as T

    @ParameterizedTest
    @EnumSource
    fun `a fencing column rejects an update with a stale token`(database: Database): Unit = database.connect().use { connection ->
        val column = FencingColumn("fence", database.vendor)
        connection.executeSql("CREATE TABLE account (balance INT, ${column.definitionSql})")
        connection.executeSql("INSERT INTO account (balance) VALUES (100)")
        val update = "UPDATE account SET balance = 70, ${column.setSql} WHERE ${column.whereSql}"
        val updatedRows = listOf(7L, 7, 6, 8).map { token ->
            connection.prepareStatement(update).use { statement ->
                statement.setLong(1, token)
                statement.setLong(2, token)
                statement.executeUpdate()
            }
        }
        assertEquals(listOf(1, 1, 0, 1), updatedRows)
    }

    @Test
    fun `generated SQL follows the vendor and parameter style`() {
        for ((style, resource, token) in listOf(
            Triple(ParamStyle.QMARK, "?", "?"),
            Triple(ParamStyle.DOLLAR, "$1", "$2"),
            Triple(ParamStyle.NAMED, ":resource", ":fence"),
        )) {
            val table = FencingTable("f", Vendor.SQLITE, style)
            assertContains(table.validateSql.single(), "VALUES ($resource, $token)")
            assertEquals("DELETE FROM f WHERE resource = $resource", table.removeSql)
        }
        assertEquals(2, FencingTable("f", Vendor.MYSQL).validateSql.size)
        assertContains("${FencingTable("f", Vendor.SQLITE)}", "<FencingTable: CREATE TABLE IF NOT EXISTS f ")
        assertEquals("fence <= $3", FencingColumn("fence", Vendor.POSTGRESQL, "$3").whereSql)
    }

    @Test
    fun `the in-process validator rejects a stale token`() {
        val validator = FencingValidator()
        listOf(7, 7, 9, maxToken).forEach { validator.validate("a", it) }
        validator.validate("b", 1)
        assertSuperseded(maxToken - 1) { validator.validate("a", maxToken - 1) }
        validator.remove("a")
        validator.validate("a", 1)
    }

    @Test
    fun `the HTTP header is ASCII and round-trips`() = Store.MEMORY.test { client ->
        assertEquals("Leasehold-Fence" to 412, HttpFencing.header to HttpFencing.staleStatus)
        client.withLock("größe 1;2") { lease ->
            val value = HttpFencing.format(lease)
            assertTrue(value.all { it in ' '..'~' } && value.count { it == ';' } == 1, value)
            assertEquals(FencingHeader("größe 1;2", lease.fencingToken), HttpFencing.parse(value))
        }
    }

    @Test
    fun `invalid input is rejected`() {
        for (call in listOf<() -> Any>(
            { FencingTable("a; DROP TABLE b", Vendor.SQLITE) },
            { FencingColumn("a b", Vendor.MYSQL) },
            { HttpFencing.parse("7") },
            { HttpFencing.parse("9007199254740992; lock=a") },
            { HttpFencing.parse("0; lock=a") },
            { FencingValidator().validate("a", -1) },
            { FencingValidator().validate("a", 0) },
            { FencingValidator().validate("a", maxToken + 1) },
            { FencingValidator().validate("\uD800", 1) },
            { RedisFencing.arguments(-1, "PING") },
            { RedisFencing.arguments(0, "PING") },
        )) {
            assertFailsWith<InvalidInputException> { call() }
        }
    }

    @Test
    fun `a fenced Redis command rejects a stale token`() {
        val address = URI(Redis.get().directUrl)
        Socket(address.host, address.port).use { socket ->
            val input = DataInputStream(socket.getInputStream())
            fun send(arguments: List<String>): String {
                val request = arguments.joinToString("", "*${arguments.size}\r\n") { "$${it.toByteArray().size}\r\n$it\r\n" }
                socket.getOutputStream().write(request.toByteArray())
                @Suppress("DEPRECATION")
                val line = input.readLine()
                return when (line[0]) {
                    '-' -> throw IllegalStateException(line.drop(1))
                    '$' -> String(input.readNBytes(line.drop(1).toInt() + 2)).trim()
                    else -> line.drop(1)
                }
            }
            fun sendFenced(token: Long, vararg command: String): String {
                val keys = RedisFencing.keys("{stock}:fence", "{stock}:left")
                return send(listOf("EVAL", RedisFencing.script, "${keys.size}") + keys + RedisFencing.arguments(token, *command))
            }
            fun sell(token: Long) = sendFenced(token, "DECRBY", "{stock}:left", "1")
            send(listOf("SET", "{stock}:left", "10"))
            assertEquals(listOf("9", "8", "7"), listOf(7, 7, maxToken).map(::sell))
            assertTrue(RedisFencing.isStaleTokenError(assertFailsWith<IllegalStateException> { sell(maxToken - 1) }))
            assertEquals("7", send(listOf("GET", "{stock}:left")))
            assertEquals("$maxToken", send(listOf("GET", "{stock}:fence")))
            // Other errors are not mistaken for a stale token.
            assertFalse(RedisFencing.isStaleTokenError(assertFailsWith<IllegalStateException> { sendFenced(maxToken, "NOSUCH") }))
        }
    }
}

/** A database server for the tests (testkit/src/bin/deployment.rs). */
internal enum class Database(val vendor: Vendor, private val options: String) {
    POSTGRESQL(Vendor.POSTGRESQL, ""),
    MARIADB(Vendor.MYSQL, "?sslMode=disable");

    /** The server that all tests share. It exits when its stdin is closed, and therefore with this JVM. */
    private val server: Result<URI> by lazy { runCatching { start() } }

    private fun start(): URI {
        val name = name.lowercase()
        val line = startTestkit("deployment", name).inputReader().readLine() ?: fail("the $name helper has exited")
        check(line.startsWith("ready ")) { line.removePrefix("absent ") }
        return URI(line.substringAfterLast(" "))
    }

    /** Opens a connection. See [assumeAvailable] for what happens if the server cannot start. */
    fun connect(): Connection {
        val name = name.lowercase()
        val url = assumeAvailable(name, server)
        return DriverManager.getConnection("jdbc:$name://${url.host}:${url.port}${url.path}$options", url.userInfo, "")
    }
}
