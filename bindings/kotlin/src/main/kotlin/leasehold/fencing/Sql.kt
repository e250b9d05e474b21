package leasehold.fencing

import java.sql.Connection
import leasehold.ErrorDetails
import leasehold.InvalidInputException
import leasehold.LockLostException
import leasehold.LostReason
import leasehold.Protocol
import leasehold.callLocal
import leasehold.invalidInput
import leasehold.requireUnicode
import leasehold.rootHandle

/** A kind of SQL database. */
public enum class Vendor {
    /** SQLite 3.24 or later. */
    SQLITE,

    /** PostgreSQL and compatible databases. */
    POSTGRESQL,

    /** MySQL and MariaDB, with InnoDB. */
    MYSQL,
}

/** A driver's placeholder syntax. */
public enum class ParamStyle {
    /** `?`, as in JDBC. */
    QMARK,

    /** `$1`. */
    DOLLAR,

    /** `:resource`. */
    NAMED,
}

/**
 * A table with the highest fencing token of each resource.
 *
 *     val tokens = FencingTable("fencing_tokens", Vendor.POSTGRESQL)
 *     connection.autoCommit = false
 *     tokens.validate(connection, "account:42", lease.fencingToken)
 *     connection.createStatement().use { it.executeUpdate("UPDATE account SET …") }
 *     connection.commit() // Roll back after any exception.
 *
 * Call [validate] first, in the same transaction as the writes. Its row lock then excludes other holders until the commit,
 * at any isolation level. With a driver other than JDBC, choose its [ParamStyle] and run the statements yourself.
 *
 * @param name the table's name.
 * @param vendor the database.
 * @param style the driver's placeholders. The default is that of JDBC.
 * @throws InvalidInputException if the name is not an SQL identifier.
 */
public class FencingTable @JvmOverloads constructor(
    name: String,
    vendor: Vendor,
    private val style: ParamStyle = ParamStyle.QMARK,
) {
    private val sql = rootHandle.callLocal(Protocol.fencingTableSql(vendor.name.lowercase(), name, style.name.lowercase()))

    /** The statement that creates the table unless it exists. */
    public val createSql: String get() = sql.create

    /**
     * The statements that validate a token: two on MySQL, otherwise one. Run them in order, each with the resource and the
     * token. The last changes one row, or none if the token is stale.
     */
    public val validateSql: List<String> get() = sql.validate

    /** The statement that removes a resource, which is its parameter. */
    public val removeSql: String get() = sql.remove

    /** Creates the table unless it exists. On MySQL, this commits the open transaction. */
    public fun create(connection: Connection) {
        connection.createStatement().use { it.execute(createSql) }
    }

    /**
     * Records [fencingToken] for [resource] in the connection's transaction. Roll back if it throws.
     *
     * @throws LockLostException with [LostReason.SUPERSEDED] if a higher token was recorded.
     * @throws InvalidInputException if the connection is in auto-commit mode, where the check would protect nothing, or
     *   if the driver does not report the statement's row count.
     */
    public fun validate(connection: Connection, resource: String, fencingToken: Long) {
        requireToken(fencingToken)
        if (connection.autoCommit) {
            throw invalidInput("validating a fencing token requires a transaction: set `autoCommit = false`")
        }
        val changedRows = validateSql.map { execute(connection, it, resource, fencingToken) }.last()
        // A driver that defers statements returns a placeholder, such as SUCCESS_NO_INFO.
        if (changedRows !in 0..1) {
            throw invalidInput("the driver reported $changedRows changed rows, not 0 or 1: roll back, and turn off batching")
        }
        if (changedRows == 0) {
            val message = "rejected a write to $resource: fencing token $fencingToken is stale"
            throw LockLostException(message, ErrorDetails(reason = LostReason.SUPERSEDED))
        }
    }

    /** Removes a resource that no longer exists. Call it only after the last holder has stopped. */
    public fun remove(connection: Connection, resource: String) {
        execute(connection, removeSql, resource)
    }

    override fun toString(): String = "<FencingTable: $createSql>"

    private fun execute(connection: Connection, statement: String, resource: String, token: Long? = null): Int {
        if (style != ParamStyle.QMARK) {
            throw invalidInput("the table's parameter style is $style, but JDBC requires QMARK")
        }
        return connection.prepareStatement(statement).use {
            it.setString(1, requireUnicode("resource", resource))
            if (token != null) it.setLong(2, token)
            it.executeUpdate()
        }
    }
}

/**
 * SQL fragments for a row that stores its own fencing token. [placeholder] stands for the token; bind it twice if it is `?`.
 *
 *     val token = FencingColumn("fencing_token", Vendor.POSTGRESQL)
 *     val update = "UPDATE account SET balance = ?, ${token.setSql} WHERE id = ? AND ${token.whereSql}"
 *
 * If the update changes no row, the token is stale or the row does not exist.
 */
public class FencingColumn @JvmOverloads constructor(name: String, vendor: Vendor, placeholder: String = "?") {
    private val sql = rootHandle.callLocal(Protocol.fencingColumnSql(vendor.name.lowercase(), name, placeholder))

    /**
     * The fragment for `CREATE TABLE`. On MySQL it adds a write counter, because an update that repeats the same values
     * would otherwise appear to be rejected.
     */
    public val definitionSql: String get() = sql.definitionSql

    /** The fragment for the `SET` clause. */
    public val setSql: String get() = sql.setSql

    /** The condition for the `WHERE` clause. */
    public val whereSql: String get() = sql.whereSql

    override fun toString(): String = "<FencingColumn: $definitionSql>"
}
