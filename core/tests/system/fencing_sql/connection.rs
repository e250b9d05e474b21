//! A common interface to the SQLite, PostgreSQL and MySQL drivers.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::fencing::sql::Vendor;
use leasehold_testkit::mysql;
use leasehold_testkit::mysql::consts::CapabilityFlags;
use leasehold_testkit::mysql::prelude::Queryable;
use leasehold_testkit::postgres;
use leasehold_testkit::postgres::error::SqlState;

/// Long enough for any lock wait that is expected to succeed.
const LOCK_TIMEOUT: Duration = Duration::from_secs(120);

/// A database and its connection settings.
#[derive(Clone, Debug)]
pub(crate) enum Database {
    Sqlite(PathBuf),
    Postgres { url: String, level: &'static str },
    Mysql { url: String, level: &'static str, found_rows: bool },
}

#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Text(&'a str),
    Token(u64),
}

/// Why a statement failed.
#[derive(Debug)]
#[allow(dead_code, reason = "the messages are only shown in test failures")]
pub(crate) enum SqlError {
    /// The transaction must be retried.
    Retry(String),
    /// The wait for another transaction's lock timed out.
    Busy,
    Other(String),
}

pub(crate) trait Connection: Send {
    /// Runs a statement, and returns the number of affected rows that the driver reports.
    fn run(&mut self, statement: &str, values: &[Value<'_>]) -> Result<u64, SqlError>;
    /// Returns the first column of a query's result.
    fn query_integers(&mut self, query: &str) -> Vec<i64>;

    /// Runs a statement without parameters, and panics if it fails.
    fn exec(&mut self, statement: &str) -> u64 {
        self.run(statement, &[]).unwrap_or_else(|error| panic!("{statement}: {error:?}"))
    }
}

impl Database {
    pub(crate) fn vendor(&self) -> Vendor {
        match self {
            Self::Sqlite(_) => Vendor::Sqlite,
            Self::Postgres { .. } => Vendor::Postgres,
            Self::Mysql { .. } => Vendor::Mysql,
        }
    }

    pub(crate) fn open(&self) -> Box<dyn Connection> {
        self.open_with_timeout(LOCK_TIMEOUT)
    }

    /// Opens a connection whose lock waits time out almost immediately.
    pub(crate) fn open_with_short_timeout(&self) -> Box<dyn Connection> {
        self.open_with_timeout(Duration::from_millis(20))
    }

    fn open_with_timeout(&self, lock_timeout: Duration) -> Box<dyn Connection> {
        match self {
            Self::Sqlite(path) => {
                let connection = rusqlite::Connection::open(path).expect("open the database");
                connection.busy_timeout(lock_timeout).expect("configure the connection");
                connection
                    .execute_batch("PRAGMA synchronous = OFF")
                    .expect("configure the connection");
                Box::new(connection)
            }
            Self::Postgres { url, level } => {
                let mut client = postgres::Client::connect(url, postgres::NoTls).expect("connect");
                let level = format!(
                    "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}; \
                     SET lock_timeout = {}",
                    lock_timeout.as_millis()
                );
                client.batch_execute(&level).expect("configure the connection");
                Box::new(client)
            }
            Self::Mysql { url, level, found_rows } => {
                let opts = mysql::Opts::from_url(url).expect("parse the URL");
                let mut flags = CapabilityFlags::empty();
                flags.set(CapabilityFlags::CLIENT_FOUND_ROWS, *found_rows);
                let opts = mysql::OptsBuilder::from_opts(opts)
                    .additional_capabilities(flags)
                    .prefer_socket(false);
                let mut connection = mysql::Conn::new(opts).expect("connect");
                for setting in [
                    format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"),
                    format!("SET innodb_lock_wait_timeout = {}", lock_timeout.as_secs()),
                ] {
                    connection.query_drop(setting).expect("configure the connection");
                }
                Box::new(connection)
            }
        }
    }

    /// Returns the server's id for `connection`, or `None` for SQLite.
    pub(crate) fn connection_id(&self, connection: &mut dyn Connection) -> Option<i64> {
        let query = match self {
            Self::Sqlite(_) => return None,
            Self::Postgres { .. } => "SELECT CAST(pg_backend_pid() AS BIGINT)",
            Self::Mysql { .. } => "SELECT CONNECTION_ID()",
        };
        Some(connection.query_integers(query)[0])
    }

    /// Waits until the connection is blocked on a row lock. Returns immediately for SQLite, which
    /// does not expose lock waits.
    #[allow(clippy::disallowed_methods, reason = "lock waits can only be polled")]
    pub(crate) fn await_blocked(&self, connection_id: Option<i64>) {
        let Some(connection_id) = connection_id else { return };
        let query = match self {
            Self::Sqlite(_) => return,
            Self::Postgres { .. } => {
                format!("SELECT CAST(cardinality(pg_blocking_pids({connection_id})) AS BIGINT)")
            }
            Self::Mysql { .. } => format!(
                "SELECT COUNT(*) FROM information_schema.innodb_trx \
                 WHERE trx_mysql_thread_id = {connection_id} AND trx_state = 'LOCK WAIT'"
            ),
        };
        // MariaDB refreshes `innodb_trx` only if the table has not been read for 100 ms.
        static POLL_LOCK: Mutex<()> = Mutex::new(());
        let mut connection = self.open();
        for _ in 0..500 {
            let _guard = POLL_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
            std::thread::sleep(Duration::from_millis(120));
            if connection.query_integers(&query)[0] != 0 {
                return;
            }
        }
        panic!("connection {connection_id} never blocked");
    }
}

impl Connection for rusqlite::Connection {
    fn run(&mut self, statement: &str, values: &[Value<'_>]) -> Result<u64, SqlError> {
        let values = values.iter().map(|value| match value {
            Value::Text(text) => rusqlite::types::Value::from((*text).to_owned()),
            Value::Token(token) => rusqlite::types::Value::from(*token as i64),
        });
        let changed = self.execute(statement, rusqlite::params_from_iter(values));
        changed.map(|rows| rows as u64).map_err(|error| match error.sqlite_error_code() {
            Some(rusqlite::ErrorCode::DatabaseBusy) => SqlError::Busy,
            _ => SqlError::Other(error.to_string()),
        })
    }

    fn query_integers(&mut self, query: &str) -> Vec<i64> {
        let mut statement = self.prepare(query).expect("prepare the query");
        let rows = statement.query_map([], |row| row.get(0)).expect("run the query");
        rows.collect::<Result<_, _>>().expect("read the integers")
    }
}

impl Connection for postgres::Client {
    fn run(&mut self, statement: &str, values: &[Value<'_>]) -> Result<u64, SqlError> {
        use postgres::types::ToSql;
        let values: Vec<Box<dyn ToSql + Sync>> = values
            .iter()
            .map(|value| match *value {
                Value::Text(text) => Box::new(text.to_owned()) as Box<dyn ToSql + Sync>,
                Value::Token(token) => Box::new(token as i64),
            })
            .collect();
        let values: Vec<_> = values.iter().map(|value| &**value as &(dyn ToSql + Sync)).collect();
        self.execute(statement, &values).map_err(|error| {
            let text = format!("{error}: {:?}", error.as_db_error());
            match error.code() {
                Some(code) if *code == SqlState::T_R_SERIALIZATION_FAILURE => SqlError::Retry(text),
                Some(code) if *code == SqlState::LOCK_NOT_AVAILABLE => SqlError::Busy,
                _ => SqlError::Other(text),
            }
        })
    }

    fn query_integers(&mut self, query: &str) -> Vec<i64> {
        self.query(query, &[]).expect("run the query").iter().map(|row| row.get(0)).collect()
    }
}

impl Connection for mysql::Conn {
    fn run(&mut self, statement: &str, values: &[Value<'_>]) -> Result<u64, SqlError> {
        let values: Vec<mysql::Value> = values
            .iter()
            .map(|value| match *value {
                Value::Text(text) => text.into(),
                Value::Token(token) => token.into(),
            })
            .collect();
        // Transaction control statements must not be prepared.
        let result = if values.is_empty() {
            self.query_drop(statement)
        } else {
            self.exec_drop(statement, values)
        };
        match result {
            Ok(()) => Ok(self.affected_rows()),
            Err(mysql::Error::MySqlError(error)) => Err(match error.code {
                // 1213: deadlock victim. 1020: the row changed after it was read.
                1213 | 1020 => SqlError::Retry(error.to_string()),
                1205 => SqlError::Busy,
                _ => SqlError::Other(error.to_string()),
            }),
            Err(error) => Err(SqlError::Other(error.to_string())),
        }
    }

    fn query_integers(&mut self, query: &str) -> Vec<i64> {
        self.query(query).expect("run the query")
    }
}
