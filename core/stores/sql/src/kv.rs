//! The key-value entries. Like a lock, each is one row that is changed while it is locked.

use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_engine::raw::queue::rules::next_token;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{KvChange, KvEntry, KvStore, Timestamp, WatchResponse};
use leasehold_engine::{BoxFuture, Name, Result};
use lru::LruCache;
use serde::{Deserialize, Serialize};

use super::channel::is_listening;
use super::columns::{
    corrupt_row, from_micros, number, parse_name, take_clock, to_micros, unexpected_row,
};
use super::database::row_was_deleted;
use super::driver::Row;
use super::notify::kv_message;
use super::request::{Request, RowKey, Urgency};
use super::script::Statement;
use super::statements::Statements;
use super::store::SqlStore;

/// How many rows one query of a listing reads.
const LIST_PAGE: usize = 100;
const MAX_UNWRITTEN: NonZeroUsize = NonZeroUsize::new(256).unwrap();

/// Some of the entries that their last [`modify`](KvStore::modify) did not write.
pub(super) struct Unwritten(Mutex<LruCache<Name, ()>>);

impl Default for Unwritten {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MAX_UNWRITTEN)))
    }
}

/// The JSON in the `state` column. Times are microseconds since the Unix epoch.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct State {
    #[serde(with = "hex")]
    value: Vec<u8>,
    /// 0 if the entry does not exist.
    version: u64,
    until: Option<u64>,
    /// The channels to notify of the next change, each with the end of its watch.
    watchers: Vec<(u64, u64)>,
}

/// The columns of an entry's row.
struct StoredRow {
    name: Name,
    last_token: u64,
    state: Option<String>,
}

impl StoredRow {
    /// Parses rows of entries, and the clock.
    fn parse_all(mut rows: Vec<Row>) -> Result<(Vec<Self>, Timestamp)> {
        let at = take_clock(&mut rows)?;
        let parse = |row: Row| {
            let [name, last_token, state] = row.try_into().ok()?;
            Some(Self { name: parse_name(&name?)?, last_token: number(&last_token)?, state })
        };
        let rows: Option<_> = rows.into_iter().map(parse).collect();
        Ok((rows.ok_or_else(unexpected_row)?, at))
    }
}

/// An entry's row at the time `at`.
struct KvRow {
    state: State,
    last_token: u64,
    at: Timestamp,
}

impl KvRow {
    fn load(stored: Option<&StoredRow>, at: Timestamp) -> Result<Self> {
        let Some(stored) = stored else {
            return Ok(Self { state: State::default(), last_token: 0, at });
        };
        let state = serde_json::from_str(stored.state.as_deref().unwrap_or("{}"));
        let mut state: State = state.map_err(|_| corrupt_row(&stored.name))?;
        state.watchers.retain(|(_, until)| *until > at.wall_us);
        if state.until.is_some_and(|until| until <= at.wall_us) {
            state = State { watchers: state.watchers, ..State::default() };
        }
        Ok(Self { state, last_token: stored.last_token, at })
    }

    fn entry(&self) -> Option<KvEntry> {
        let State { value, version, until, .. } = &self.state;
        let remaining_ttl = until.map(|until| from_micros(until).since(self.at.now));
        (*version > 0).then(|| KvEntry { value: value.clone(), version: *version, remaining_ttl })
    }

    fn watch_response(&self, version: u64) -> WatchResponse {
        match self.entry() {
            entry if self.state.version != version => WatchResponse::Changed(entry),
            entry => {
                WatchResponse::Unchanged { remaining_ttl: entry.and_then(|it| it.remaining_ttl) }
            }
        }
    }

    /// Replaces the entry, and returns the statements that write it and notify its watchers.
    fn set(
        &mut self,
        sql: &Statements,
        name: &Name,
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<Vec<Statement>> {
        self.last_token = next_token(self.last_token, self.at.wall_us)?;
        let watchers = std::mem::take(&mut self.state).watchers;
        if ttl != Some(Duration::ZERO) {
            let version = self.last_token;
            let until = ttl.map(|ttl| to_micros(self.at.now + ttl));
            self.state = State { value: value.to_vec(), version, until, watchers: Vec::new() };
        }
        let notify = watchers.iter().map(|(channel, _)| sql.notify(*channel, &kv_message(name)));
        Ok([self.write(sql, name)].into_iter().chain(notify.map(Statement::Text)).collect())
    }

    fn write(&self, sql: &Statements, name: &Name) -> Statement {
        let never = i64::MAX.cast_unsigned();
        let entry_end = if self.state.version > 0 {
            self.state.until.unwrap_or(never)
        } else {
            self.at.wall_us
        };
        let expires_at =
            self.state.watchers.iter().map(|(_, until)| *until).fold(entry_end, u64::max);
        sql.write_entry(
            name,
            self.last_token,
            expires_at,
            serde_json::to_string(&self.state).unwrap_or_default(),
        )
    }
}

impl SqlStore {
    async fn read(&self, sql: String) -> Result<(Vec<StoredRow>, Timestamp)> {
        StoredRow::parse_all(self.db.requests.read(Urgency::Normal, sql).await?)
    }

    async fn read_entry(&self, name: &Name) -> Result<KvRow> {
        let (rows, at) = self.read(self.db.connector.sql.read_entry(name)).await?;
        KvRow::load(rows.first(), at)
    }

    /// Locks an entry's row, and runs the statements that `decide` returns.
    async fn update_entry<T: Send + 'static>(
        &self,
        name: &Name,
        decide: impl Fn(&Statements, &Name, KvRow) -> Result<(T, Vec<Statement>)>
        + Send
        + Sync
        + 'static,
    ) -> Result<T> {
        self.sweep_occasionally();
        let script = self.db.connector.sql.lock_entry(name);
        let request = Request { rows: vec![RowKey::Entry(name.clone())], ..Request::new(script) };
        let connector = Arc::clone(&self.db.connector);
        let response = self.db.requests.transact(request, move |rows| {
            let sql = &connector.sql;
            let (rows, at) = StoredRow::parse_all(rows)?;
            let stored = rows.first().ok_or_else(row_was_deleted)?;
            let (value, writes) = decide(sql, &stored.name, KvRow::load(Some(stored), at)?)?;
            Ok((value, Some(sql.end(writes))))
        });
        Ok(response.await?.value)
    }

    /// Unless the previous call wrote the entry, this one first looks at it without locking it. The
    /// clients of an exhausted rate limiter then do not queue for its row.
    async fn modify_entry(&self, name: &Name, change: KvChange) -> Result<()> {
        let was_unwritten = lock(&self.unwritten.0).put(name.clone(), ()).is_some();
        if was_unwritten {
            let row = self.read_entry(name).await?;
            if change(row.entry().as_ref(), row.at.wall_us).is_none() {
                return Ok(());
            }
        }
        let written = self.update_entry(name, move |sql, name, mut row| {
            let Some((value, ttl)) = change(row.entry().as_ref(), row.at.wall_us) else {
                return Ok((false, Vec::new()));
            };
            Ok((true, row.set(sql, name, &value, Some(ttl))?))
        });
        if written.await? {
            lock(&self.unwritten.0).pop(name);
        }
        Ok(())
    }
}

impl KvStore for SqlStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        Box::pin(async move { Ok(self.read_entry(name).await?.entry()) })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        Box::pin(async move {
            let mut entries = Vec::new();
            let mut after = None;
            loop {
                let query = self.db.connector.sql.list_entries(prefix, after.as_ref(), LIST_PAGE);
                let (rows, at) = self.read(query).await?;
                for row in &rows {
                    let entry = KvRow::load(Some(row), at)?.entry();
                    entries.extend(entry.map(|entry| (row.name.clone(), entry)));
                }
                match rows.get(LIST_PAGE - 1) {
                    Some(last) => after = Some(last.name.clone()),
                    None => return Ok(entries),
                }
            }
        })
    }

    fn modify<'a>(&'a self, name: &'a Name, change: KvChange) -> Option<BoxFuture<'a, Result<()>>> {
        Some(Box::pin(self.modify_entry(name, change)))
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
            let value = value.to_vec();
            self.update_entry(name, move |sql, name, mut row| {
                if row.state.version != version {
                    return Ok(((false, row.entry()), Vec::new()));
                }
                let writes = row.set(sql, name, &value, ttl)?;
                Ok(((true, row.entry()), writes))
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
            let channel = self.db.notifier.address_for(duration);
            if !is_listening(channel) {
                let row = self.read_entry(name).await?;
                if row.state.version == version {
                    self.db.notifier.poll_entry(name, row.last_token, duration);
                }
                return Ok(row.watch_response(version));
            }
            self.update_entry(name, move |sql, name, mut row| {
                if row.state.version != version {
                    return Ok((row.watch_response(version), Vec::new()));
                }
                let until = to_micros(row.at.now + duration);
                match row.state.watchers.iter_mut().find(|(watcher, _)| *watcher == channel) {
                    Some((_, end)) => *end = until.max(*end),
                    None => row.state.watchers.push((channel, until)),
                }
                Ok((row.watch_response(version), vec![row.write(sql, name)]))
            })
            .await
        })
    }
}
