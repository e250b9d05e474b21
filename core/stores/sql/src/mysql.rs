//! The driver for MySQL and MariaDB, on mysql_async.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::limits::MAX_RESPONSE_BYTES;
use leasehold_engine::raw::sys::{ForkSafeOnce, lock};
use leasehold_engine::raw::{BootTime, Env};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Result};
use leasehold_net::{Addresses, ResponseSize, TlsOptions, TlsVerify, tcp, tls};
use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Conn, DriverError, OptsBuilder, SslOpts, Value};

use super::SqlUrl;
use super::driver::{self, Connection, Driver, Failure, OnNotification, Row, SqlError};
use super::script::{RowWait, Script};
use super::url::is_socket;

/// Overrides the server's defaults. The timeouts are in seconds; see `transaction.rs`. The network
/// timeouts free the rows of a client that stops in the middle of a request or a response.
const SESSION_SETTINGS: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; \
    SET SESSION autocommit = 1, completion_type = 0, innodb_lock_wait_timeout = 2, lock_wait_timeout = 2, \
    net_read_timeout = 2, net_write_timeout = 2, \
    sql_safe_updates = 0, sql_big_selects = 1, sql_select_limit = 18446744073709551615";

/// Fails with an overflow if `read_only` is set, which does not stop an administrator's writes. Only a
/// stored program could `SIGNAL` an error on a condition. MariaDB 12 has words for the setting's values.
const REJECT_IF_READ_ONLY: &str =
    "SELECT 1 FROM DUAL WHERE ~0 + (CONCAT(@@global.read_only) NOT IN ('0', 'OFF')) = 0";
const ER_DATA_OUT_OF_RANGE: u16 = 1690;

/// How long a server that offered no TLS is not asked for it again.
const TLS_PROBE_INTERVAL: Duration = Duration::from_secs(600);
const ER_SECURE_TRANSPORT_REQUIRED: u16 = 3159;

/// The servers that offered no TLS, each with the time of its next probe.
///
/// mysql_async aborts the handshake in that case. The server counts that against the client's host, and
/// eventually blocks all of its programs, so the clients of a process share what they have found.
static WITHOUT_TLS: ForkSafeOnce<Mutex<HashMap<(String, u16), BootTime>>> = ForkSafeOnce::new();

pub(super) struct MysqlDriver {
    pub(super) env: Env,
}

struct MysqlConnection {
    connection: Conn,
    host: Addresses,
    url: Arc<SqlUrl>,
}

impl Driver for MysqlDriver {
    fn connect(
        &self,
        url: Arc<SqlUrl>,
        host: usize,
        addresses: Addresses,
        _: Option<OnNotification>,
    ) -> BoxFuture<'_, Result<Box<dyn Connection>, SqlError>> {
        Box::pin(async move {
            let connection = self.open(&url, &url.hosts[host], &addresses).await?;
            Ok(Box::new(MysqlConnection { connection, host: addresses, url }) as _)
        })
    }
}

impl MysqlDriver {
    async fn open(
        &self,
        url: &SqlUrl,
        server: &(String, u16),
        host: &Addresses,
    ) -> Result<Conn, SqlError> {
        let options = options(url, server).await?.resolved_ips(Some(host.list.clone()));
        let without_tls = WITHOUT_TLS.get_or_try_init(|| Ok::<_, Error>(Mutex::default()))?;
        let lacks_tls = lock(&without_tls).get(server).is_some_and(|until| self.env.now() < *until);
        let tries_tls = url.require_tls || !(lacks_tls || is_socket(&server.0));
        if let Some(tls) = url.tls.as_ref().filter(|_| tries_tls) {
            match Conn::new(options.clone().ssl_opts(ssl_options(tls).await?)).await {
                Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)) => {
                    if url.require_tls {
                        return Err(driver::tls_not_offered(url).into());
                    }
                    lock(&without_tls).insert(server.clone(), self.env.now() + TLS_PROBE_INTERVAL);
                }
                result => return result.map_err(|error| connect_error(url, error)),
            }
        }
        Conn::new(options).await.map_err(|error| match &error {
            mysql_async::Error::Server(reply)
                if reply.code == ER_SECURE_TRANSPORT_REQUIRED && lacks_tls && url.tls.is_some() =>
            {
                // The server has been given a certificate meanwhile, and the retry will use TLS.
                lock(&without_tls).remove(server);
                SqlError::from_server(url, Failure::Busy, &reply.message)
            }
            _ => connect_error(url, error),
        })
    }
}

async fn options(url: &SqlUrl, (host, port): &(String, u16)) -> Result<OptsBuilder> {
    // Cloud identity tokens are sent with `mysql_clear_password`, which an impostor could also request.
    let verified =
        url.require_tls && url.tls.as_ref().is_some_and(|tls| tls.verify != TlsVerify::None);
    // The server's `init_connect` may have selected another database.
    let use_database = format!("USE `{}`", url.database.replace('`', "``"));
    Ok(OptsBuilder::default()
        .ip_or_hostname(host)
        .tcp_port(*port)
        .socket(is_socket(host).then_some(host))
        .user(Some(&url.user))
        .pass(driver::password(url).await?)
        .enable_cleartext_plugin(verified)
        .db_name(Some(&url.database))
        .prefer_socket(false)
        .max_allowed_packet(Some(MAX_RESPONSE_BYTES))
        .tcp_keepalive(Some(tcp::KEEPALIVE_IDLE))
        .init(vec![SESSION_SETTINGS.to_owned(), use_database]))
}

fn connect_error(url: &SqlUrl, error: mysql_async::Error) -> SqlError {
    match error {
        mysql_async::Error::Server(_) => classify(url, &error),
        mysql_async::Error::Driver(DriverError::CleartextPluginDisabled) => {
            let message = format!(
                "{url} requests the password as clear text: set sslmode to verify-ca or verify-full"
            );
            Error::new(ErrorKind::StoreFailed, message).into()
        }
        error => driver::connect_error(url, error).into(),
    }
}

async fn ssl_options(options: &TlsOptions) -> Result<SslOpts> {
    // mysql_async would report an unusable file as an I/O error, without its name.
    tls::client_config(options).await?;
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
        let mut results = self.connection.query_iter(sql).await?;
        let mut rows = Vec::new();
        let mut size = ResponseSize::default();
        let text = |value| match value {
            Value::Bytes(bytes) => String::from_utf8(bytes).ok(),
            _ => None,
        };
        while !results.is_empty() {
            while let Some(row) = results.next().await? {
                let row = row.unwrap().into_iter().map(text).collect();
                size.add(driver::size_of_row(&row))?;
                rows.push(row);
            }
        }
        results.drop_result().await?;
        Ok(rows)
    }
}

impl Connection for MysqlConnection {
    fn is_closed(&self) -> bool {
        self.host.ensure_current().is_err()
    }

    fn run<'a>(&'a mut self, sql: &'a str) -> BoxFuture<'a, Result<Vec<Row>, SqlError>> {
        Box::pin(async move { self.query(sql).await.map_err(|error| classify(&self.url, &error)) })
    }

    /// The first check keeps writes off a demoted primary. The second shows that the commit came before
    /// any demotion, so that a switchover waits for it to be replicated.
    fn run_script<'a>(
        &'a mut self,
        script: &'a Script,
        wait: RowWait,
    ) -> BoxFuture<'a, Result<Vec<Row>, SqlError>> {
        let text = script.to_text(wait);
        let statements = text.trim_end().trim_end_matches(';');
        let sql = [REJECT_IF_READ_ONLY, statements, REJECT_IF_READ_ONLY].join("; ");
        Box::pin(async move { self.run(&sql).await })
    }
}

fn classify(url: &SqlUrl, error: &mysql_async::Error) -> SqlError {
    let mysql_async::Error::Server(error) = error else {
        return SqlError::disconnected(url, error.to_string());
    };
    if error.code == ER_DATA_OUT_OF_RANGE && error.message.contains("read_only") {
        return SqlError::read_only(url);
    }
    SqlError::from_server(url, failure_of(error.code, &error.state), &error.message)
}

/// Classifies an error by its number (MySQL's and MariaDB's error references), or else by its SQLSTATE.
fn failure_of(code: u16, state: &str) -> Failure {
    match code {
        // A changed row or table, a deadlock, and a failed certification in Group Replication.
        1020 | 1412 | 1213 | 3101 => Failure::Conflict,
        // Limits on connections, threads and transactions.
        1040 | 1041 | 1135 | 1203 | 1226 | 1637 => Failure::Full,
        // A lock wait has timed out, or was not allowed. Only a read has a time limit.
        1205 | 3024 | 3572 => Failure::Blocked,
        // A statement has timed out, or was interrupted.
        1223 | 1317 | 1969 => Failure::Busy,
        // The server is starting or offline, or is not in step with its Galera cluster or its group.
        1047 | 3032 | 3100 | 3168 | 3796..=3798 => Failure::Busy,
        // The commit has failed in the storage engine or in replication, with an unknown outcome.
        1180 => Failure::Busy,
        // ProxySQL has no usable backend.
        9001 | 9002 => Failure::Busy,
        1015 | 1036 | 1290 | 1792 | 1836 | 1874 | 1881 => Failure::ReadOnly,
        1021 | 1037 | 1038 | 1114 | 1206 => Failure::OutOfSpace,
        1146 => Failure::MissingTable,
        1045 | 1251 | 1698 | 1820 | 1862 => Failure::Authentication,
        1044 | 1142 | 1143 => Failure::Permission,
        // A packet that is too large has the SQLSTATE of a lost connection.
        1153 => Failure::Other,
        // A shutdown, a killed or idle session, and the client errors that a proxy passes on.
        1053 | 1927 | 3169 | 4031 | 2002 | 2003 | 2006 | 2013 | 9006 => Failure::Disconnected,
        _ if state.starts_with("08") => Failure::Disconnected,
        _ if state.starts_with("40") => Failure::Conflict,
        _ => Failure::Other,
    }
}
