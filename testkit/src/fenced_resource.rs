//! A resource that checks fencing tokens: the table that the `holder` binary writes to.

use std::path::Path;

use rusqlite::Connection;

/// A SQLite database with one row, which rejects writes with a lower token than the last write.
#[derive(Debug)]
pub struct FencedResource(Connection);

impl FencedResource {
    /// Creates the database at `path`.
    ///
    /// # Panics
    /// If it cannot be created.
    #[must_use]
    pub fn create(path: &Path) -> Self {
        let connection = Connection::open(path).expect("open the database");
        connection
            .execute_batch(
                "CREATE TABLE resource (token INTEGER NOT NULL, writes INTEGER NOT NULL);
                 INSERT INTO resource VALUES (0, 0);",
            )
            .expect("create the table");
        Self(connection)
    }

    /// Returns the fencing token of the last accepted write, and the number of accepted writes.
    ///
    /// # Panics
    /// If the database cannot be read.
    #[must_use]
    pub fn row(&self) -> (u64, u64) {
        let number = |column: &str| {
            let query = format!("SELECT {column} FROM resource");
            let value: i64 = self.0.query_row(&query, [], |row| row.get(0)).expect("read the row");
            value.unsigned_abs()
        };
        (number("token"), number("writes"))
    }
}
