//! Checks a database's configuration, the tables and the user's privileges.
//!
//! The checks use a connection of their own, because they need to see each error. No statement changes
//! a row.

use std::sync::Arc;

use leasehold_engine::raw::DIAGNOSIS_TIMEOUT;
use leasehold_engine::raw::limits::REQUEST_TIMEOUT;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::{Error, ErrorKind, Finding, Result, Severity};
use tokio::sync::{Notify, oneshot};

use super::columns::{number, unexpected_row};
use super::connector::{Connector, Role};
use super::driver::{Connection, Failure, Row, SqlError, schema_advice};
use super::shedlock::diagnose::check_time_columns;
use super::shedlock::table::{lookup_sql, only_candidate};
use super::statements::Statements;
use super::{Vendor, holder_row, waiter_row};

const POSTGRES_NOT_DURABLE: &str = "SELECT name, setting FROM pg_settings \
    WHERE name IN ('fsync', 'synchronous_commit') AND setting = 'off' ORDER BY name";
/// `sync_state` is NULL for an unprivileged user, who can still count the rows.
const POSTGRES_ASYNC_REPLICAS: &str = "SELECT 1 FROM pg_stat_replication \
    WHERE sync_state IN ('async', 'potential') OR current_setting('synchronous_standby_names') = '' \
    OR current_setting('synchronous_commit') IN ('off', 'local')";
const MYSQL_NOT_DURABLE: &str = "SHOW GLOBAL VARIABLES WHERE Value <> '1' AND \
    (Variable_name = 'innodb_flush_log_at_trx_commit' OR (Variable_name = 'sync_binlog' AND @@log_bin))";
const MYSQL_SEMI_SYNC: &str = "SHOW GLOBAL STATUS WHERE Value = 'ON' AND \
    Variable_name IN ('Rpl_semi_sync_master_status', 'Rpl_semi_sync_source_status')";

/// Runs all checks. They run in a task, because the drivers need leasehold's runtime.
pub(super) async fn diagnose(
    connector: &Arc<Connector>,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    let owned = Arc::clone(connector);
    let (sender, receiver) = oneshot::channel();
    connector.env.spawn(Box::pin(async move {
        let env = &owned.env;
        let mut findings = Vec::new();
        let result =
            timeout_at(env, env.now() + DIAGNOSIS_TIMEOUT, run(&owned, &mut findings)).await;
        let _ = sender.send((findings, result));
    }));
    let (found, result) = receiver.await.unwrap_or_default();
    findings.extend(found);
    result.unwrap_or_else(|| Err(Error::no_response()))
}

async fn run(connector: &Connector, findings: &mut Vec<Finding>) -> Result<()> {
    let connection = connector.connect(Role::Requests, None).await?.connection;
    let url = &connector.sql.url;
    let postgres = url.vendor == Vendor::Postgres;
    let mut checks = Checks { connector, connection, postgres };
    for table in checks.tables().await? {
        findings.extend(checks.access(&table).await?);
        findings.extend(checks.storage(&table).await?);
        if url.shedlock_table.is_some() {
            let found = check_time_columns(&mut *checks.connection, &connector.sql, &table).await;
            findings.extend(unless_rejected("the time zone", found)?);
        }
    }
    findings.extend(unless_rejected("durability", checks.durability().await)?);
    findings.extend(unless_rejected("replication", checks.replication().await)?);
    findings.extend(primaries(connector).await?);
    findings.extend(checks.clock().await?);
    if url.listen {
        findings.extend(unless_rejected("notifications", checks.notifications().await)?);
    }
    Ok(())
}

async fn primaries(connector: &Connector) -> Result<Option<Finding>> {
    if connector.sql.url.hosts.len() == 1 {
        return Ok(None);
    }
    let count = connector.count_writable_hosts().await?;
    Ok((count > 1).then(|| {
        let message = format!(
            "{count} of the URL's hosts accept writes, and clients on different servers do not \
             exclude each other"
        );
        let fix =
            "unless they all lead to one server, list only the primary and read-only standbys";
        Finding::new(Severity::Warning, "MULTIPLE_PRIMARIES", message, fix)
    }))
}

/// Reports a check as skipped if the server rejected its query.
fn unless_rejected(subject: &str, result: Result<Option<Finding>>) -> Result<Option<Finding>> {
    result.or_else(|error| match error.kind() {
        ErrorKind::StoreFailed => {
            let fix =
                "look it up in the service's settings, or repeat the checks as an administrator";
            Ok(Some(Finding::skipped(subject, error, fix)))
        }
        _ => Err(error),
    })
}

struct Checks<'a> {
    connector: &'a Connector,
    connection: Box<dyn Connection>,
    postgres: bool,
}

impl Checks<'_> {
    async fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        self.connection.run(sql).await.map_err(|it| it.error)
    }

    /// Returns the names of the tables that a client would use.
    async fn tables(&mut self) -> Result<Vec<String>> {
        let url = &self.connector.sql.url;
        if url.shedlock_table.is_none() {
            return Ok(self.connector.sql.tables().map(str::to_owned).into());
        }
        let found = match lookup_sql(url) {
            Some(lookup) => only_candidate(url, self.query(&lookup).await?)?,
            None => None,
        };
        Ok(vec![found.unwrap_or_else(|| url.table("locks"))])
    }

    /// Checks that `table` exists, and that the user may read and write it.
    async fn access(&mut self, table: &str) -> Result<Option<Finding>> {
        let shedlock = self.connector.sql.url.shedlock_table.is_some();
        // MySQL rejects an insert that omits a column without a default, even if it has no rows.
        let sql = &self.connector.sql;
        let columns = match table {
            _ if shedlock => vec!["lock_until", "locked_at", "locked_by"],
            _ if table == sql.holders => {
                [&holder_row::COLUMNS[..], &["permits", "capacity"]].concat()
            }
            _ if table == sql.waiters => waiter_row::COLUMNS.into(),
            _ => vec!["last_token", "expires_at"],
        };
        let nulls = vec!["NULL"; columns.len() + 1].join(", ");
        let set = format!("{} = NULL", columns[0]);
        let columns = columns.join(", ");
        let mut denied = Vec::new();
        for (privilege, statement) in [
            ("SELECT", format!("SELECT name FROM {table}")),
            (
                "INSERT",
                format!("INSERT INTO {table} (name, {columns}) SELECT {nulls} FROM (SELECT 1) t"),
            ),
            ("UPDATE", format!("UPDATE {table} SET {set}")),
            ("DELETE", format!("DELETE FROM {table}")),
        ] {
            match self.connection.run(&format!("{statement} WHERE 1 = 0")).await {
                Ok(_) => {}
                // ShedLock's rows are never deleted.
                Err(_) if shedlock && privilege == "DELETE" => {}
                Err(SqlError { failure: Failure::Permission, .. }) => denied.push(privilege),
                Err(SqlError { failure: Failure::MissingTable, .. }) => {
                    return Ok(Some(self.missing_table(table).await));
                }
                Err(SqlError { error, .. }) => return Err(error),
            }
        }
        Ok((!denied.is_empty()).then(|| {
            let denied = denied.join(", ");
            let message = format!("the user lacks {denied} on the table {table}");
            // MySQL reports a missing table as a missing privilege, unless the user may access it.
            let fix = format!(
                "GRANT {denied} ON {table} to the user; if the table does not exist, run \
                 `leasehold migrate` first"
            );
            Finding::new(Severity::Error, "MISSING_PERMISSION", message, fix)
        }))
    }

    async fn missing_table(&mut self, table: &str) -> Finding {
        let url = &self.connector.sql.url;
        let schema = url.schema_or_default();
        let if_may_create = if self.postgres {
            format!("SELECT 1 WHERE has_schema_privilege('{schema}', 'CREATE')")
        } else {
            format!("PREPARE probe FROM 'CREATE TABLE {table} (x INT)'; SELECT 1")
        };
        let (severity, consequence) = match self.query(&if_may_create).await {
            Ok(rows) if !rows.is_empty() => (Severity::Info, "; it will be created on first use"),
            _ => (Severity::Error, ", and the user may not create it"),
        };
        let message = format!("the table {table} does not exist{consequence}");
        let fix = format!(
            "run `leasehold migrate` as a user that may create tables{}",
            schema_advice(url)
        );
        Finding::new(severity, "MISSING_SCHEMA", message, fix)
    }

    /// Checks that `table` has transactions and survives a crash.
    async fn storage(&mut self, table: &str) -> Result<Option<Finding>> {
        let (sql, finding) = if self.postgres {
            let name = self.connector.sql.literals().of(table.to_owned());
            let sql = format!(
                "SELECT 1 FROM pg_class WHERE oid = to_regclass({name}) AND relpersistence = 'u'"
            );
            let message =
                format!("the table {table} is unlogged, so a crash or failover empties it");
            let fix = format!("ALTER TABLE {table} SET LOGGED");
            (sql, Finding::new(Severity::Warning, "NOT_DURABLE", message, fix))
        } else {
            let sql = format!(
                "SELECT 1 FROM information_schema.tables \
                 WHERE table_schema = DATABASE() AND table_name = '{table}' AND engine <> 'InnoDB'"
            );
            let message = format!(
                "the table {table} does not use InnoDB, whose row locks leasehold relies on"
            );
            let fix = format!("ALTER TABLE {table} ENGINE = InnoDB");
            (sql, Finding::new(Severity::Error, "TABLE_ENGINE", message, fix))
        };
        let found = self.query(&sql).await.map(|rows| (!rows.is_empty()).then_some(finding));
        unless_rejected(&format!("the storage of {table}"), found)
    }

    async fn durability(&mut self) -> Result<Option<Finding>> {
        let (sql, safe) =
            if self.postgres { (POSTGRES_NOT_DURABLE, "on") } else { (MYSQL_NOT_DURABLE, "1") };
        let mut found = Vec::new();
        let mut names = Vec::new();
        for row in self.query(sql).await? {
            let [Some(name), Some(value)] = &row[..] else { return Err(unexpected_row()) };
            found.push(format!("{name} is {value}"));
            names.push(name.clone());
        }
        Ok((!found.is_empty()).then(|| {
            let message = format!("{}, so a crash can lose a held lock", found.join(" and "));
            let names = names.join(" and ");
            let fix = format!("set {names} to {safe}, or check fencing tokens at the resource");
            Finding::new(Severity::Warning, "NOT_DURABLE", message, fix)
        }))
    }

    async fn replication(&mut self) -> Result<Option<Finding>> {
        let (replicas, remedy) = if self.postgres {
            (
                self.query(POSTGRES_ASYNC_REPLICAS).await?,
                "fail over only to a synchronous standby (synchronous_standby_names)",
            )
        } else {
            (self.mysql_async_replicas().await?, "use semisynchronous replication")
        };
        Ok((!replicas.is_empty()).then(|| {
            let message = format!(
                "the server has asynchronous replicas ({}), so a failover can lose a held lock",
                replicas.len()
            );
            let fix = format!("{remedy}, or check fencing tokens at the resource");
            Finding::new(Severity::Warning, "ASYNC_REPLICATION", message, fix)
        }))
    }

    async fn mysql_async_replicas(&mut self) -> Result<Vec<Row>> {
        // Listing the replicas needs a privilege, so first find out whether there can be any.
        let version = self.query("SELECT VERSION() FROM DUAL WHERE @@log_bin").await?;
        let Some(version) = version.iter().flatten().flatten().next() else {
            return Ok(Vec::new());
        };
        if !self.query(MYSQL_SEMI_SYNC).await?.is_empty() {
            return Ok(Vec::new());
        }
        let list = if version.contains("MariaDB") { "SHOW SLAVE HOSTS" } else { "SHOW REPLICAS" };
        self.query(list).await
    }

    async fn clock(&mut self) -> Result<Option<Finding>> {
        let Connector { env, sql, .. } = self.connector;
        let sent = env.timestamp().wall_us;
        let rows = self.query(&format!("SELECT {}", sql.clock)).await?;
        let server_us = rows.iter().flatten().find_map(number).ok_or_else(unexpected_row)?;
        Ok(Finding::clock_skew(server_us, sent..=env.timestamp().wall_us))
    }

    /// Sends a notification between two connections. A pooler in transaction mode drops it.
    async fn notifications(&mut self) -> Result<Option<Finding>> {
        let Connector { env, sql, .. } = self.connector;
        let arrived = Arc::new(Notify::new());
        let channel = u128::from_be_bytes(*env.attempt_id().as_bytes()) as u64;
        let notify = Arc::clone(&arrived);
        let on_message = move |message: Option<&str>| message.map_or((), |_| notify.notify_one());
        let mut listener =
            self.connector.connect(Role::Requests, Some(Arc::new(on_message))).await?.connection;
        let listen = Statements::listen(channel);
        listener.run(&listen).await.map_err(|it| it.error)?;
        self.query(&sql.notify(channel, "test")).await?;
        let delivered = timeout_at(env, env.now() + REQUEST_TIMEOUT, arrived.notified()).await;
        listener.run(&format!("UN{listen}")).await.map_err(|it| it.error)?;
        Ok(delivered.is_none().then(|| {
            let message = "notifications do not arrive, as behind a pooler in transaction mode, so \
                           waiters poll and a hand-off takes longer";
            let fix =
                "connect directly or in session mode, or add listen=no to the URL to accept this";
            Finding::new(Severity::Info, "NO_NOTIFICATIONS", message, fix)
        }))
    }
}
