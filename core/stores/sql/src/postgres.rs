//! The driver for PostgreSQL, on tokio-postgres. It uses only the simple query protocol, which
//! works behind every connection pooler.
//!
//! Planning would take most of the server's time, so statements are cached with SQL's `PREPARE`. A pooler
//! in transaction mode moves between the server's connections, and a statement is then missing or already
//! there. After the first such error, the client sends text.

use std::collections::HashSet;
use std::error::Error as _;
use std::future::poll_fn;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures_util::TryStreamExt;
use leasehold_engine::raw::runtime::{run_unless, spawn_here};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use leasehold_net::sys::socket::UnixStream;
use leasehold_net::{Addresses, LimitedStream, ResponseSize, TlsOptions, TlsVerify, tcp, tls};
use tokio_postgres::config::{ChannelBinding, SslMode};
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{AsyncMessage, Client, Config, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::either::Either;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::driver::{self, Connection, Driver, Failure, OnNotification, Row, SqlError};
use super::script::{RowWait, Script, Statement};
use super::url::is_socket;
use super::{SqlUrl, passfile};

/// If the wait for a synchronous standby is cancelled, `COMMIT` succeeds with only a warning from this
/// function (`syncrep.c`). The warning has no code of its own, and its text is translated.
const STANDBY_WAIT_ROUTINE: &str = "SyncRepWaitForLSN";

/// Poolers and proxies use one code for all their errors, so only the text distinguishes them. These are
/// from pgbouncer, Supavisor and Neon's proxy, in lower case.
const PROXY_ERRORS: [(&str, Failure); 9] = [
    ("authentication failed", Failure::Authentication),
    ("no such user", Failure::Authentication),
    ("no such database", Failure::Other),
    ("unsupported startup parameter", Failure::Other),
    ("max client", Failure::Full),
    ("max_client_conn", Failure::Full),
    ("query_wait_timeout", Failure::Full),
    ("too many connection", Failure::Full),
    ("connect to compute node", Failure::Busy),
];

type Stream = LimitedStream<Either<tcp::Socket, tcp::Socket<UnixStream>>>;

#[derive(Default)]
pub(super) struct PostgresDriver {
    preferred_address: AtomicUsize,
    is_behind_pooler: Arc<AtomicBool>,
}

struct PostgresConnection {
    client: Client,
    url: Arc<SqlUrl>,
    /// Whether a commit has returned without the confirmation of the synchronous standby.
    unreplicated: Arc<AtomicBool>,
    is_behind_pooler: Arc<AtomicBool>,
    /// The hashes of the statements that this connection has prepared.
    prepared: HashSet<u64>,
    /// tokio-postgres would keep the socket open until all responses have arrived.
    _close_on_drop: DropGuard,
}

impl PostgresDriver {
    fn config(url: &SqlUrl, password: Option<&String>) -> Config {
        let mut config = Config::new();
        config.user(&url.user).dbname(&url.database);
        config.application_name(url.application_name.as_deref().unwrap_or("leasehold"));
        config.ssl_mode(match (&url.tls, url.require_tls) {
            (None, _) => SslMode::Disable,
            (Some(_), false) => SslMode::Prefer,
            (Some(_), true) => SslMode::Require,
        });
        config.channel_binding(match url.channel_binding.as_deref() {
            Some("disable") => ChannelBinding::Disable,
            Some("require") => ChannelBinding::Require,
            _ => ChannelBinding::Prefer,
        });
        if let Some(password) = password {
            config.password(password);
        }
        if let Some(options) = &url.options {
            config.options(options);
        }
        config
    }

    async fn open(&self, host: &str, addresses: Addresses, port: u16) -> std::io::Result<Stream> {
        let socket = if is_socket(host) {
            Either::Right(tcp::connect_unix(&format!("{host}/.s.PGSQL.{port}")).await?)
        } else {
            Either::Left(tcp::connect(addresses, port, &self.preferred_address).await?)
        };
        Ok(LimitedStream::new(socket))
    }

    fn connect_error(
        url: &SqlUrl,
        error: tokio_postgres::Error,
        no_password: Option<Error>,
    ) -> SqlError {
        // tokio-postgres has no typed errors for these cases.
        let error = match error.source().map(ToString::to_string).as_deref() {
            _ if error.as_db_error().is_some() => return classify(url, &error),
            Some("server does not support TLS") => driver::tls_not_offered(url),
            Some("password missing") if let Some(reason) = no_password => reason,
            Some(cause) if cause.contains("channel binding") => {
                let message = format!("cannot authenticate to {url}: {cause}");
                Error::new(ErrorKind::StoreFailed, message)
            }
            _ => driver::connect_error(url, error),
        };
        error.into()
    }
}

impl Driver for PostgresDriver {
    fn connect(
        &self,
        url: Arc<SqlUrl>,
        host: usize,
        addresses: Addresses,
        on_notification: Option<OnNotification>,
    ) -> BoxFuture<'_, Result<Box<dyn Connection>, SqlError>> {
        Box::pin(async move {
            let url = &url;
            let password = match driver::password(url).await? {
                Some(password) => Ok(password),
                None => passfile::password(url, host).await,
            };
            let (host, port) = &url.hosts[host];
            let unused = TlsOptions { verify: TlsVerify::None, ..TlsOptions::default() };
            let tls = tls::client_config(url.tls.as_ref().unwrap_or(&unused)).await?;
            let tls = MakeTlsConnect::<Stream>::make_tls_connect(
                &mut MakeRustlsConnect::new(tls),
                // The server offers no TLS on a socket.
                if is_socket(host) { "localhost" } else { host },
            )
            .map_err(|cause| driver::connect_error(url, cause))?;
            let config = Self::config(url, password.as_ref().ok());
            let socket = self.open(host, addresses, *port).await;
            let socket = socket.map_err(|cause| driver::connect_error(url, cause))?;
            let (client, mut connection) = config
                .connect_raw(socket, tls)
                .await
                .map_err(|error| Self::connect_error(url, error, password.err()))?;

            let closed = CancellationToken::new();
            let notify = on_notification.unwrap_or_else(|| Arc::new(|_| {}));
            let unreplicated = Arc::<AtomicBool>::default();
            let warned = Arc::clone(&unreplicated);
            let drive = async move {
                while let Some(Ok(message)) =
                    poll_fn(|context| connection.poll_message(context)).await
                {
                    match message {
                        AsyncMessage::Notification(message) => notify(Some(message.payload())),
                        // It is received before the end of the response that it belongs to.
                        AsyncMessage::Notice(notice)
                            if notice.routine() == Some(STANDBY_WAIT_ROUTINE) =>
                        {
                            warned.store(true, Ordering::SeqCst);
                        }
                        _ => {}
                    }
                }
                notify(None);
            };
            // In this order, an idle connection first sends `Terminate`, and the server logs no error.
            let drive = run_unless(drive, closed.clone().cancelled_owned());
            spawn_here(async { drive.await.unwrap_or(()) });
            Ok(Box::new(PostgresConnection {
                client,
                url: Arc::clone(url),
                unreplicated,
                is_behind_pooler: Arc::clone(&self.is_behind_pooler),
                prepared: HashSet::new(),
                _close_on_drop: closed.drop_guard(),
            }) as _)
        })
    }
}

impl Connection for PostgresConnection {
    fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, SqlError>> {
        Box::pin(self.query(sql, |_| {}))
    }

    fn run_script<'a>(
        &'a mut self,
        script: &'a Script,
        wait: RowWait,
    ) -> BoxFuture<'a, Result<Vec<Row>, SqlError>> {
        Box::pin(async move {
            if self.is_behind_pooler.load(Ordering::Relaxed) {
                return self.run(&script.to_text(wait)).await;
            }
            let (statements, new) = self.with_executes(script, wait);
            let mut completed = 0;
            let result = self.query(&statements.join("; "), |count| completed = count).await;
            // A rollback does not undo `PREPARE`, but an error skips the statements after it.
            let prepared = new.into_iter().filter(|(index, _)| *index < completed);
            self.prepared.extend(prepared.map(|(_, hash)| hash));
            result
        })
    }
}

impl PostgresConnection {
    /// Returns the statements to send, and the index and the hash of each that is a `PREPARE`.
    fn with_executes(&self, script: &Script, wait: RowWait) -> (Vec<String>, Vec<(usize, u64)>) {
        let mut statements = Vec::new();
        let mut new = Vec::new();
        for statement in &script.statements {
            let Statement::Template { text, arguments, .. } = statement else {
                statements.push(statement.to_text(wait));
                continue;
            };
            let mut hasher = DefaultHasher::new();
            text.hash(&mut hasher);
            let hash = hasher.finish();
            if !self.prepared.contains(&hash) && new.iter().all(|(_, other)| *other != hash) {
                new.push((statements.len(), hash));
                statements.push(format!("PREPARE leasehold_{hash:016x} AS {text}"));
            }
            statements.push(format!("EXECUTE leasehold_{hash:016x}({})", arguments.join(",")));
        }
        (statements, new)
    }

    /// Runs `sql`, and calls `on_progress` with the number of statements that have completed.
    async fn query(
        &self,
        sql: &str,
        mut on_progress: impl FnMut(usize),
    ) -> Result<Vec<Row>, SqlError> {
        let failed = |error| self.classify(&error);
        let mut messages = pin!(self.client.simple_query_raw(sql).await.map_err(failed)?);
        let mut rows = Vec::new();
        let mut size = ResponseSize::default();
        let mut completed = 0;
        while let Some(message) = messages.try_next().await.map_err(failed)? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    let column = |index| row.try_get(index).ok().flatten().map(str::to_owned);
                    let row = (0..row.len()).map(column).collect();
                    size.add(driver::size_of_row(&row))
                        .map_err(|cause| SqlError::disconnected(&self.url, cause.to_string()))?;
                    rows.push(row);
                }
                SimpleQueryMessage::CommandComplete(_) => {
                    completed += 1;
                    on_progress(completed);
                }
                _ => {}
            }
        }
        if self.unreplicated.swap(false, Ordering::SeqCst) {
            let warning = "the commit might not have been replicated to the standby";
            return Err(SqlError::from_server(&self.url, Failure::Busy, warning));
        }
        Ok(rows)
    }

    fn classify(&self, error: &tokio_postgres::Error) -> SqlError {
        let of_pooler = [SqlState::INVALID_SQL_STATEMENT_NAME, SqlState::DUPLICATE_PSTATEMENT];
        match error.as_db_error() {
            Some(error) if of_pooler.contains(error.code()) => {
                self.is_behind_pooler.store(true, Ordering::Relaxed);
                SqlError::from_server(&self.url, Failure::Unprepared, error.message())
            }
            _ => classify(&self.url, error),
        }
    }
}

/// Classifies an error by its SQLSTATE (PostgreSQL manual, appendix A).
fn classify(url: &SqlUrl, error: &tokio_postgres::Error) -> SqlError {
    let Some(error) = error.as_db_error() else {
        let cause = error.source().map_or_else(|| error.to_string(), ToString::to_string);
        return SqlError::disconnected(url, cause);
    };
    // See `Statements::on_primary`.
    if *error.code() == SqlState::INVALID_TEXT_REPRESENTATION
        && error.message().contains("read_only")
    {
        return SqlError::read_only(url);
    }
    SqlError::from_server(url, failure_of(error.code().code(), error.message()), error.message())
}

fn failure_of(code: &str, message: &str) -> Failure {
    let message = message.to_ascii_lowercase();
    let of_proxy = PROXY_ERRORS.iter().find(|(text, _)| message.contains(text));
    match (code.get(..2).unwrap_or_default(), code) {
        (_, "08P01" | "XX000") if let Some((_, failure)) = of_proxy => *failure,
        // The outcome is unknown, or the session's transaction has been aborted or has timed out.
        (_, "40003" | "25P02" | "25P03" | "25P04") => Failure::Disconnected,
        ("40", _) | (_, "72000") => Failure::Conflict,
        (_, "53100" | "53200") => Failure::OutOfSpace,
        (_, "53300") => Failure::Full,
        (_, "55P03") => Failure::Blocked,
        // Insufficient resources, objects that are in use or closed, and the system's errors.
        ("53" | "55" | "58", _) | (_, "57014" | "57P03") => Failure::Busy,
        ("08" | "57", _) => Failure::Disconnected,
        (_, "25006") => Failure::ReadOnly,
        // A standby rejects every query if the default isolation level is serializable.
        (_, "0A000") if message.contains("hot standby") => Failure::ReadOnly,
        (_, "42P01" | "3F000") => Failure::MissingTable,
        ("28", _) => Failure::Authentication,
        (_, "42501") => Failure::Permission,
        _ => Failure::Other,
    }
}
