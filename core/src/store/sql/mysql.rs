//! The driver for MySQL and MariaDB, on mysql_async.

use std::path::PathBuf;
use std::sync::Arc;

use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Conn, DriverError, OptsBuilder, SslOpts, Value};

use super::SqlUrl;
use super::driver::{self, Connection, Driver, Failure, OnNotification, Row, SqlError};
use crate::store::net::{TlsOptions, TlsVerify, tcp, tls};
use crate::sys::BoxFuture;
use crate::{Error, ErrorKind, Result};

/// Overrides the server's defaults. The timeouts are in seconds; see `statements.rs`. The network
/// timeouts free the rows of a client that stops in the middle of a request or a response.
const SESSION_SETTINGS: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; \
    SET SESSION autocommit = 1, completion_type = 0, innodb_lock_wait_timeout = 2, lock_wait_timeout = 2, \
    net_read_timeout = 2, net_write_timeout = 2";

pub(super) struct MysqlDriver;

struct MysqlConnection {
    connection: Conn,
    url: Arc<SqlUrl>,
}

impl Driver for MysqlDriver {
    fn connect(
        &self,
        url: Arc<SqlUrl>,
        host: usize,
        _: Option<OnNotification>,
    ) -> BoxFuture<'_, Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let (url, (host, port)) = (&url, &url.hosts[host]);
            // Cloud identity tokens are sent with `mysql_clear_password`, which an impostor could also request.
            let verified = url.require_tls
                && url.tls.as_ref().is_some_and(|tls| tls.verify != TlsVerify::None);
            // The server's `init_connect` may have selected another database.
            let use_database = format!("USE `{}`", url.database.replace('`', "``"));
            let options = OptsBuilder::default()
                .ip_or_hostname(host)
                .tcp_port(*port)
                .user(Some(&url.user))
                .pass(driver::password(url)?)
                .enable_cleartext_plugin(verified)
                .db_name(Some(&url.database))
                .prefer_socket(false)
                .tcp_keepalive(Some(tcp::KEEPALIVE_IDLE))
                .init(vec![SESSION_SETTINGS.to_owned(), use_database]);
            let tls = url.tls.as_ref().map(ssl_options).transpose()?;
            let connection = match Conn::new(options.clone().ssl_opts(tls)).await {
                Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)) => {
                    if url.require_tls {
                        return Err(driver::tls_not_offered(url));
                    }
                    Conn::new(options).await
                }
                result => result,
            };
            let connection = connection.map_err(|error| match error {
                mysql_async::Error::Server(_) => classify(url, &error).error,
                mysql_async::Error::Driver(DriverError::CleartextPluginDisabled) => {
                    let message = format!("{url} requests the password as clear text: set sslmode to verify-ca or verify-full");
                    Error::new(ErrorKind::StoreFailed, message)
                }
                error => driver::connect_error(url, error),
            })?;
            Ok(Box::new(MysqlConnection { connection, url: Arc::clone(url) }) as _)
        })
    }
}

fn ssl_options(options: &TlsOptions) -> Result<SslOpts> {
    // mysql_async would report an unusable file as an I/O error, without its name.
    tls::client_config(options)?;
    let path = |path: &String| PathBuf::from(path).into();
    let roots = match (&options.ca, options.verify) {
        (_, TlsVerify::None) => Vec::new(),
        (Some(ca), _) => vec![path(ca)],
        (None, _) => tls::system_certificates()?.iter().map(|it| it.to_vec().into()).collect(),
    };
    let identity =
        options.identity.as_ref().map(|(cert, key)| ClientIdentity::new(path(cert), path(key)));
    Ok(SslOpts::default()
        .with_disable_built_in_roots(!roots.is_empty())
        .with_root_certs(roots)
        .with_client_identity(identity)
        .with_danger_accept_invalid_certs(options.verify == TlsVerify::None)
        // Has no effect in mysql_async 0.37, which looks for an error text that rustls has changed.
        .with_danger_skip_domain_validation(options.verify == TlsVerify::Ca))
}

impl MysqlConnection {
    async fn query(&mut self, sql: &str) -> mysql_async::Result<Vec<Row>> {
        let (mut results, mut rows) = (self.connection.query_iter(sql).await?, Vec::new());
        let text = |value| match value {
            Value::Bytes(bytes) => String::from_utf8(bytes).ok(),
            _ => None,
        };
        while !results.is_empty() {
            rows.extend(results.map(|row| row.unwrap().into_iter().map(text).collect()).await?);
        }
        results.drop_result().await?;
        Ok(rows)
    }
}

impl Connection for MysqlConnection {
    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, SqlError>> {
        Box::pin(async move { self.query(sql).await.map_err(|error| classify(&self.url, &error)) })
    }
}

/// Classifies an error by its number (MySQL's "Server Error Message Reference").
fn classify(url: &SqlUrl, error: &mysql_async::Error) -> SqlError {
    let mysql_async::Error::Server(error) = error else {
        return SqlError::disconnected(url, error.to_string());
    };
    let failure = match error.code {
        1020 | 1213 | 3101 => Failure::Conflict,
        // Group Replication reports 3100 on a member that has left its group.
        1040 | 1047 | 1203 | 1205 | 1226 | 1317 | 3100 => Failure::Busy,
        1290 | 1792 | 1836 => Failure::ReadOnly,
        1021 | 1114 => Failure::OutOfSpace,
        1146 => Failure::MissingTable,
        1045 | 1698 => Failure::Authentication,
        1044 | 1142 | 1143 => Failure::Permission,
        1053 | 1152..=1161 | 1927 | 4031 => Failure::Disconnected,
        _ => Failure::Other,
    };
    SqlError::from_server(url, failure, &error.message)
}
