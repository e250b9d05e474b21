internal import LeaseholdNative

/// A kind of SQL database.
public enum SQLVendor: String, Sendable {
    /// SQLite 3.24 or later.
    case sqlite
    /// PostgreSQL and compatible databases.
    case postgresql
    /// MySQL and MariaDB, with InnoDB.
    case mysql
}

/// A driver's placeholder syntax.
public enum SQLParameterStyle: String, Sendable {
    /// `?`.
    case questionMark = "qmark"
    /// `$1`, as in PostgreSQL.
    case dollar
    /// `:resource`.
    case named
}

/// A table with the highest fencing token of each resource. It works with any database driver.
///
/// Validate the token first, in the same transaction as the writes. The row lock then excludes other
/// holders until the commit, at any isolation level. Outside a transaction, the check protects nothing.
///
/// ```swift
/// let tokens = try FencingTable("fencing_tokens", vendor: .postgresql, parameterStyle: .dollar)
/// try await tokens.validate("account:42", fencingToken: lease.fencingToken) { sql, resource, token in
///     try await transaction.execute(sql, resource, token).changedRows
/// }
/// ```
public struct FencingTable: Sendable {
    private let sql: TableSQL

    /// Creates the statements for a table.
    ///
    /// - Parameters:
    ///   - name: The table's name.
    ///   - vendor: The database.
    ///   - parameterStyle: The driver's placeholders.
    /// - Throws: ``LockError/Code/invalidInput`` if the name is not an SQL identifier.
    public init(_ name: String, vendor: SQLVendor, parameterStyle: SQLParameterStyle = .questionMark) throws {
        sql = try Handle.root.callLocal(
            Messages.fencingTableSQL(vendor: vendor.rawValue, name: name, paramStyle: parameterStyle.rawValue))
    }

    /// The statement that creates the table unless it exists. On MySQL, it commits the open transaction.
    public var createSQL: String { sql.create }

    /// The statements that validate a token: two on MySQL, otherwise one.
    ///
    /// Run them in order, each with the resource and the token. The last changes one row, or none if the token is stale.
    public var validateSQL: [String] { sql.validate }

    /// The statement that removes a resource, which is its parameter. Run it only after the last holder has stopped.
    public var removeSQL: String { sql.remove }

    /// Records a token for a resource. Roll the transaction back if it throws.
    ///
    /// `execute` runs one statement in the transaction, with the resource and the token as its
    /// parameters, and returns the number of rows that it changed.
    ///
    /// - Throws: ``LockError/Code/lockLost`` with ``LostReason/superseded`` if a higher token was recorded,
    ///   or ``LockError/Code/invalidInput`` if the last statement's row count is neither 0 nor 1.
    public func validate(
        _ resource: String, fencingToken: Int, isolation: isolated (any Actor)? = #isolation,
        execute: (_ sql: String, _ resource: String, _ fencingToken: Int) async throws -> Int
    ) async throws {
        var changedRows = 0
        for statement in validateSQL {
            changedRows = try await execute(statement, resource, checkedToken(fencingToken))
        }
        guard changedRows == 0 || changedRows == 1 else {
            throw LockError(.invalidInput, "`execute` returned \(changedRows): expected its statement's row count, 0 or 1")
        }
        guard changedRows == 1 else {
            let message = "rejected a write to \(resource): fencing token \(fencingToken) is stale"
            throw LockError(.lockLost, message, reason: .superseded)
        }
    }
}

/// SQL fragments for a row that stores its own fencing token.
///
/// ```swift
/// let token = try FencingColumn("fencing_token", vendor: .postgresql, placeholder: "$3")
/// let update = "UPDATE account SET balance = $1, \(token.setSQL) WHERE id = $2 AND \(token.whereSQL)"
/// ```
///
/// If the update changes no row, the token is stale or the row does not exist.
public struct FencingColumn: Sendable {
    private let sql: ColumnSQL

    /// Creates the fragments for a column. `placeholder` stands for the token; bind it twice if it is `?`.
    public init(_ name: String, vendor: SQLVendor, placeholder: String = "?") throws {
        sql = try Handle.root.callLocal(
            Messages.fencingColumnSQL(vendor: vendor.rawValue, name: name, placeholder: placeholder))
    }

    /// The fragment for `CREATE TABLE`.
    ///
    /// On MySQL it adds a write counter, because an update that repeats the same values would otherwise
    /// appear to be rejected.
    public var definitionSQL: String { sql.definitionSQL }

    /// The fragment for the `SET` clause.
    public var setSQL: String { sql.setSQL }

    /// The condition for the `WHERE` clause.
    public var whereSQL: String { sql.whereSQL }
}
