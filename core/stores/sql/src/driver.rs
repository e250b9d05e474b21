//! The interface between the SQL store and a database's client library.

use std::sync::Arc;

use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use leasehold_net::Addresses;

use super::script::{RowWait, Script};
use super::{SqlUrl, Vendor};

const MAX_QUOTED_CHARS: usize = 300;
/// MySQL reports a missing table as a missing privilege, unless the user may access it.
const PERMISSION_ADVICE: &str = ": create the tables with `leasehold migrate`, and grant the privileges listed in docs/stores/sql.md";

/// The columns of one result row, as text.
pub(super) type Row = Vec<Option<String>>;

/// Returns about how many bytes of memory a row takes.
pub(super) fn size_of_row(row: &Row) -> usize {
    let text: usize = row.iter().flatten().map(String::len).sum();
    size_of::<Row>() + size_of_val(row.as_slice()) + text
}

/// Receives the payload of each notification, and `None` when the connection ends.
pub(super) type OnNotification = Arc<dyn Fn(Option<&str>) + Send + Sync>;

/// Opens connections. It is called on the runtime that will drive the connection.
pub(super) trait Driver: Send + Sync {
    /// Connects to the URL's host with index `host`.
    fn connect(
        &self,
        url: Arc<SqlUrl>,
        host: usize,
        addresses: Addresses,
        on_notification: Option<OnNotification>,
    ) -> BoxFuture<'_, Result<Box<dyn Connection>, SqlError>>;
}

/// An open connection. Dropping it closes it, which rolls back its transaction.
pub(super) trait Connection: Send {
    /// Returns true if the server is known to have closed it. Not every driver reads an idle connection.
    fn is_closed(&self) -> bool {
        false
    }

    /// Runs one or more statements in one round trip, and returns the rows of all of them.
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, SqlError>>;

    /// Like [`run`](Self::run), for the statements of a request. No write succeeds on a read-only server.
    fn run_script<'a>(
        &'a mut self,
        script: &'a Script,
        wait: RowWait,
    ) -> BoxFuture<'a, Result<Vec<Row>, SqlError>>;
}

/// The kinds of failure that the store distinguishes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    /// The connection was lost or closed by the server. The statements may have been executed.
    Disconnected,
    /// The database rolled the transaction back because of another one. A retry is safe.
    Conflict,
    /// A pooler has moved the connection away from its prepared statements. A retry sends text.
    #[cfg_attr(not(feature = "postgres"), allow(dead_code, reason = "MySQL prepares nothing"))]
    Unprepared,
    /// A row or a table stayed locked for too long. The statement had no effect.
    Blocked,
    /// The server is overloaded or starting, or a commit was not confirmed by the replicas.
    Busy,
    /// The server, or a proxy before it, has reached a limit on connections.
    Full,
    /// The server is not the primary. If it was until just now, the statements may have been executed.
    ReadOnly,
    OutOfSpace,
    MissingTable,
    Authentication,
    Permission,
    Other,
}

impl Failure {
    /// Returns whether the connection is worth keeping, after a rollback.
    pub(super) fn spares_connection(self) -> bool {
        matches!(self, Self::Unprepared | Self::Blocked)
    }
}

/// A classified error.
pub(super) struct SqlError {
    pub(super) failure: Failure,
    pub(super) error: Error,
}

impl SqlError {
    /// Converts an error message of the server, hiding the credentials.
    pub(super) fn from_server(url: &SqlUrl, failure: Failure, message: &str) -> Self {
        use ErrorKind::{StoreFailed, StoreUnavailable};
        let (kind, advice) = match failure {
            Failure::Disconnected
            | Failure::Conflict
            | Failure::Unprepared
            | Failure::Blocked
            | Failure::Busy
            | Failure::Full => (StoreUnavailable, ""),
            Failure::ReadOnly => (StoreUnavailable, ": connect to the primary"),
            Failure::Authentication => (StoreFailed, ": check the user and password"),
            Failure::Permission => (StoreFailed, PERMISSION_ADVICE),
            Failure::OutOfSpace | Failure::MissingTable | Failure::Other => (StoreFailed, ""),
        };
        let mut text = message.to_owned();
        for quote in ['"', '\''] {
            text = text.replace(&format!("{quote}{}{quote}", url.user), "***");
        }
        let text: String =
            text.chars().filter(|c| !c.is_control()).take(MAX_QUOTED_CHARS).collect();
        let alternative = if failure == Failure::Permission { schema_advice(url) } else { "" };
        let error = Error::new(kind, format!("{url} replied {text:?}{advice}{alternative}"));
        Self {
            failure,
            error: if failure == Failure::OutOfSpace { error.transient() } else { error },
        }
    }

    pub(super) fn read_only(url: &SqlUrl) -> Self {
        let message = format!("{url} is read-only: connect to the primary");
        Self { failure: Failure::ReadOnly, error: Error::new(ErrorKind::StoreUnavailable, message) }
    }

    /// Returns whether the statements may have been executed, or may still be.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.error.kind() == ErrorKind::StoreUnavailable && self.failure != Failure::Blocked
    }

    pub(super) fn disconnected(url: &SqlUrl, cause: String) -> Self {
        let message = format!("the connection to {url} was lost");
        let error = Error::new(ErrorKind::StoreUnavailable, message).with_source(cause);
        Self { failure: Failure::Disconnected, error }
    }
}

impl From<Error> for SqlError {
    fn from(error: Error) -> Self {
        Self { failure: Failure::Other, error }
    }
}

impl From<SqlError> for Error {
    fn from(failed: SqlError) -> Self {
        failed.error
    }
}

/// Returns the end of a message about tables that the user may not create or access.
pub(super) fn schema_advice(url: &SqlUrl) -> &'static str {
    match url.vendor {
        Vendor::Postgres => "; to use another schema, add schema= to the URL of every client",
        Vendor::Mysql => "",
    }
}

/// Returns the error for a connection that failed before the server could send an error message.
pub(super) fn connect_error(
    url: &SqlUrl,
    cause: impl std::error::Error + Send + Sync + 'static,
) -> Error {
    let (kind, message) = match leasehold_net::tls::handshake_advice(&cause) {
        Some(advice) => {
            (ErrorKind::StoreFailed, format!("the TLS handshake with {url} failed: {advice}"))
        }
        None => (ErrorKind::StoreUnavailable, format!("cannot connect to {url}")),
    };
    Error::new(kind, message).with_source(cause)
}

pub(super) fn tls_not_offered(url: &SqlUrl) -> Error {
    let source = match url.vendor {
        Vendor::Postgres => "the URL, PGSSLMODE or PGSSLROOTCERT",
        Vendor::Mysql => "the URL",
    };
    Error::new(ErrorKind::StoreFailed, format!("{url} does not offer TLS, which {source} requires"))
}

/// Returns the URL's password, or the current content of its password file.
pub(super) async fn password(url: &SqlUrl) -> Result<Option<String>> {
    match &url.password_file {
        Some(path) => leasehold_engine::raw::read_password_file(path).await.map(Some),
        None => Ok(url.password.clone()),
    }
}
