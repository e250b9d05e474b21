//! The SQLite store's key-value entries and watches.
//!
//! A write deletes the entry's watches in the same transaction, and notifies their clients after
//! the commit. Each watch therefore fires at most once.

use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_engine::raw::queue::rules::next_token;
use leasehold_engine::raw::{BootTime, KvEntry, KvStore, Timestamp, WatchResponse};
use leasehold_engine::{BoxFuture, Name, Result};
use rusqlite::{Connection, OptionalExtension, Row, params};

use super::columns::{from_sql_time, to_sql_time};
use super::db::IsWanted;
use super::store::{Inner, SqliteStore};
use super::table::SqlError;

const MISSING_FILE_POLL_INTERVAL: Duration = Duration::from_millis(50);

type Sql<T> = std::result::Result<T, SqlError>;

/// Access to the key-value tables within one transaction.
struct KvTransaction<'c>(&'c Connection);

impl KvTransaction<'_> {
    fn get(&self, name: &Name, now: BootTime) -> Sql<Option<KvEntry>> {
        let mut statement = self.0.prepare_cached(
            "SELECT value, version, until FROM kv
              WHERE name = ?1 AND (until IS NULL OR until > ?2)",
        )?;
        let found =
            statement.query_row(params![bytes(name), to_sql_time(now)], |row| entry(row, now));
        Ok(found.optional()?)
    }

    fn list(&self, prefix: &str, now: BootTime) -> Sql<Vec<(Name, KvEntry)>> {
        let mut statement = self.0.prepare_cached(
            "SELECT value, version, until, CAST(name AS TEXT) FROM kv
              WHERE name >= ?1 AND name < ?2 AND (until IS NULL OR until > ?3) ORDER BY name",
        )?;
        // UTF-8 never contains the byte 0xFF.
        let end = [prefix.as_bytes(), &[0xFF]].concat();
        let rows =
            statement.query_map(params![prefix.as_bytes(), end, to_sql_time(now)], |row| {
                // The row of the last version has an empty name, and is skipped.
                Ok(Name::new(row.get::<_, String>(3)?).ok().zip(Some(entry(row, now)?)))
            })?;
        Ok(rows.filter_map(rusqlite::Result::transpose).collect::<rusqlite::Result<_>>()?)
    }

    /// Removes the expired entries and watches of all names.
    fn sweep(&self, now: BootTime) -> Sql<()> {
        for statement in ["DELETE FROM kv WHERE until <= ?1", "DELETE FROM watch WHERE until <= ?1"]
        {
            self.0.prepare_cached(statement)?.execute([to_sql_time(now)])?;
        }
        Ok(())
    }

    /// Writes an entry, removes its watches, and returns the channels to notify.
    fn set(
        &self,
        name: &Name,
        value: &[u8],
        ttl: Option<Duration>,
        at: Timestamp,
    ) -> Sql<Vec<u64>> {
        let last: i64 = self
            .0
            .prepare_cached("SELECT version FROM kv WHERE name = x''")?
            .query_row([], |row| row.get(0))?;
        let version = next_token(last.unsigned_abs(), at.wall_us)? as i64;
        self.0.prepare_cached("UPDATE kv SET version = ?1 WHERE name = x''")?.execute([version])?;
        if ttl == Some(Duration::ZERO) {
            self.0.prepare_cached("DELETE FROM kv WHERE name = ?1")?.execute([bytes(name)])?;
        } else {
            let until = ttl.map(|ttl| to_sql_time(at.now + ttl));
            self.0
                .prepare_cached("INSERT OR REPLACE INTO kv VALUES (?1, ?2, ?3, ?4)")?
                .execute(params![bytes(name), version, until, value])?;
        }
        let mut statement =
            self.0.prepare_cached("DELETE FROM watch WHERE name = ?1 RETURNING channel")?;
        let channels = statement.query_map([bytes(name)], |row| row.get::<_, i64>(0))?;
        Ok(channels
            .map(|channel| channel.map(i64::unsigned_abs))
            .collect::<rusqlite::Result<_>>()?)
    }

    fn watch(&self, name: &Name, channel: u64, until: BootTime) -> Sql<()> {
        self.0
            .prepare_cached(
                "INSERT INTO watch VALUES (?1, ?2, ?3)
                   ON CONFLICT DO UPDATE SET until = max(until, excluded.until)",
            )?
            .execute(params![bytes(name), channel as i64, to_sql_time(until)])?;
        Ok(())
    }
}

/// Parses a row that starts with the columns `value, version, until`.
fn entry(row: &Row<'_>, now: BootTime) -> rusqlite::Result<KvEntry> {
    let until: Option<i64> = row.get(2)?;
    Ok(KvEntry {
        value: row.get(0)?,
        version: row.get::<_, i64>(1)?.unsigned_abs(),
        remaining_ttl: until.map(|until| from_sql_time(until).since(now)),
    })
}

fn bytes(name: &Name) -> &[u8] {
    name.as_str().as_bytes()
}

fn version_of(entry: Option<&KvEntry>) -> u64 {
    entry.map_or(0, |entry| entry.version)
}

impl Inner {
    /// Runs `body` in one transaction.
    fn transact_kv<T>(
        &self,
        is_wanted: IsWanted<'_>,
        body: impl Fn(&KvTransaction<'_>, Timestamp) -> Sql<T>,
    ) -> Result<T> {
        self.db.transact(is_wanted, |txn, at| body(&KvTransaction(txn.0), at))
    }

    fn try_set(
        &self,
        is_wanted: IsWanted<'_>,
        (name, version): (&Name, u64),
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(bool, Option<KvEntry>)> {
        let (written, found, channels) = self.transact_kv(is_wanted, |txn, at| {
            txn.sweep(at.now)?;
            let found = txn.get(name, at.now)?;
            if version_of(found.as_ref()) != version {
                return Ok((false, found, Vec::new()));
            }
            let channels = txn.set(name, value, ttl, at)?;
            Ok((true, txn.get(name, at.now)?, channels))
        })?;
        for channel in channels {
            if self.notifier.is_own(channel) {
                if let Some(listener) = self.listener.get().and_then(Weak::upgrade) {
                    listener.on_kv_change(name);
                }
            } else {
                self.notifier.notify_kv_change(channel, name);
            }
        }
        Ok((written, found))
    }
}

impl KvStore for SqliteStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        if self.inner.db.is_missing() {
            return Box::pin(std::future::ready(Ok(None)));
        }
        let name = name.clone();
        Box::pin(self.request(move |inner: &Arc<Inner>, is_wanted| {
            inner.transact_kv(is_wanted, |txn, at| txn.get(&name, at.now))
        }))
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        if self.inner.db.is_missing() {
            return Box::pin(std::future::ready(Ok(Vec::new())));
        }
        let prefix = prefix.to_owned();
        Box::pin(self.request(move |inner: &Arc<Inner>, is_wanted| {
            inner.transact_kv(is_wanted, |txn, at| txn.list(&prefix, at.now))
        }))
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        Box::pin(async move {
            KvEntry::validate(name, value)?;
            let name = name.clone();
            let value = value.to_vec();
            self.request(move |inner: &Arc<Inner>, is_wanted| {
                inner.try_set(is_wanted, (&name, version), &value, ttl)
            })
            .await
        })
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        Box::pin(async move {
            if self.inner.db.is_missing() {
                // There is nowhere to register the watch yet, so the caller polls.
                let unchanged =
                    WatchResponse::Unchanged { remaining_ttl: Some(MISSING_FILE_POLL_INTERVAL) };
                return Ok(if version == 0 { unchanged } else { WatchResponse::Changed(None) });
            }
            let name = name.clone();
            self.request(move |inner: &Arc<Inner>, is_wanted| {
                // Without a listener, the version is checked but no watch is registered.
                let channel = match inner.listener.get() {
                    Some(listener) => Some(inner.ensure_channel(listener)?),
                    None => None,
                };
                inner.transact_kv(is_wanted, |txn, at| {
                    let found = txn.get(&name, at.now)?;
                    if version_of(found.as_ref()) != version {
                        return Ok(WatchResponse::Changed(found));
                    }
                    txn.sweep(at.now)?;
                    if let Some(channel) = channel {
                        txn.watch(&name, channel, at.now + duration)?;
                    }
                    Ok(WatchResponse::Unchanged {
                        remaining_ttl: found.and_then(|entry| entry.remaining_ttl),
                    })
                })
            })
            .await
        })
    }
}
