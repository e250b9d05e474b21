//! A blocking database connection that is independent of leasehold's drivers.

use mysql::prelude::Queryable;
use postgres::SimpleQueryMessage;

/// A connection to PostgreSQL, MariaDB or MySQL.
pub struct SqlConnection(Inner);

enum Inner {
    Postgres(Box<postgres::Client>),
    Mysql(mysql::Conn),
}

impl SqlConnection {
    /// Connects without TLS.
    ///
    /// # Panics
    /// If that fails.
    #[must_use]
    pub fn open(url: &str) -> Self {
        Self(if url.starts_with("postgres") {
            let client = postgres::Client::connect(url, postgres::NoTls).expect("a connection");
            Inner::Postgres(Box::new(client))
        } else {
            let url = format!("{url}?prefer_socket=false");
            Inner::Mysql(mysql::Conn::new(url.as_str()).expect("a connection"))
        })
    }

    /// Runs statements, and returns the values of the first column that are not NULL.
    ///
    /// # Panics
    /// If a statement fails.
    #[track_caller]
    pub fn run(&mut self, sql: &str) -> Vec<String> {
        let mut values = Vec::new();
        match &mut self.0 {
            Inner::Postgres(client) => {
                for message in client.simple_query(sql).expect(sql) {
                    if let SimpleQueryMessage::Row(row) = message {
                        values.extend(row.get(0).map(str::to_owned));
                    }
                }
            }
            Inner::Mysql(connection) => {
                let mut results = connection.query_iter(sql).expect(sql);
                while let Some(rows) = results.iter() {
                    values.extend(
                        rows.filter_map(|row| row.expect(sql).get::<Option<String>, _>(0)?),
                    );
                }
            }
        }
        values
    }

    /// Returns whether a query with a text and an integer as parameters returns a row.
    ///
    /// # Panics
    /// If the query fails.
    pub fn has_row(&mut self, sql: &str, text: &str, integer: u64) -> bool {
        match &mut self.0 {
            Inner::Postgres(client) => {
                client.query_opt(sql, &[&text, &integer.cast_signed()]).expect(sql).is_some()
            }
            Inner::Mysql(connection) => {
                connection.exec_first::<u64, _, _>(sql, (text, integer)).expect(sql).is_some()
            }
        }
    }
}

impl std::fmt::Debug for SqlConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SqlConnection")
    }
}
