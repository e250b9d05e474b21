//! The key-value API. An entry is a container, and its version is the zxid of its last change.
//!
//! ZooKeeper's own versions restart when a node is created again, so they cannot guard a write. Each
//! write instead replaces the container's only child, the *guard*, whose name is random.
//!
//! An entry expires by the leader's clock. If the servers support TTL nodes, the guard is one, so they
//! eventually delete the entry. Otherwise its next write or a [sweep](super::sweep) does.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Weak};
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::sys::lock;
use leasehold_engine::raw::{AttemptId, BootTime, KvEntry, KvStore, WatchResponse};
use leasehold_engine::{BoxFuture, Error, ErrorKind, Name, Result};
use zookeeper_client as zk;

use super::connection::Connection;
use super::keys::{escape, unescape};
use super::store::ZooKeeperStore;

/// How long one reading of the leader's clock is used.
const CLOCK_MAX_AGE: Duration = Duration::from_secs(60);
/// How many entries a listing reads concurrently.
const LIST_PAGE: usize = 64;

/// What a client has learned about its servers.
#[derive(Default)]
pub(super) struct KvState {
    /// A reading of the leader's clock, since the Unix epoch, and when its response arrived.
    clock: Mutex<Option<(Duration, BootTime)>>,
    lacks_ttl_nodes: AtomicBool,
}

/// An entry's node. Its data is `<guard> <ttl in ms, or 0>\n<value>`.
struct Stored {
    guard: AttemptId,
    /// `None` if it has expired.
    entry: Option<KvEntry>,
}

pub(super) fn encode(guard: AttemptId, ttl: Option<Duration>, value: &[u8]) -> Vec<u8> {
    let millis = ttl.map_or(0, |ttl| ttl.as_nanos().div_ceil(1_000_000));
    [format!("{} {millis}\n", guard.to_hex()).as_bytes(), value].concat()
}

pub(super) fn decode(data: &[u8]) -> Option<(AttemptId, Option<Duration>, &[u8])> {
    let end = data.iter().position(|byte| *byte == b'\n')?;
    let (guard, millis) = str::from_utf8(&data[..end]).ok()?.split_once(' ')?;
    let ttl = Some(Duration::from_millis(millis.parse().ok()?)).filter(|ttl| !ttl.is_zero());
    Some((AttemptId::from_hex(guard)?, ttl, &data[end + 1..]))
}

fn modified_at(stat: &zk::Stat) -> Duration {
    Duration::from_millis(stat.mtime.max(0).cast_unsigned())
}

impl ZooKeeperStore {
    fn entry_path(&self, name: &Name) -> String {
        format!("{}/{}", self.url.kv_path(), escape(name))
    }

    /// Returns a time that the leader's clock has reached. Only a write reveals that clock.
    async fn leader_time(&self, connection: &Connection) -> Result<Duration> {
        let reading = *lock(&self.kv.clock);
        let reading = reading.map(|(time, read_at)| (time, self.env.now().since(read_at)));
        if let Some((time, age)) = reading.filter(|(_, age)| *age < CLOCK_MAX_AGE) {
            return Ok(time + age);
        }
        let path = self.url.kv_path();
        let stat = loop {
            match connection.if_exists(connection.client.set_data(&path, &[], None)).await? {
                Some(stat) => break stat,
                None => connection.create_all(&path, zk::CreateMode::Persistent).await?,
            }
        };
        *lock(&self.kv.clock) = Some((modified_at(&stat), self.env.now()));
        Ok(modified_at(&stat))
    }

    async fn read_node(&self, connection: &Connection, path: &str) -> Result<Option<Stored>> {
        let Some((data, stat)) = connection.if_exists(connection.client.get_data(path)).await?
        else {
            return Ok(None);
        };
        let (guard, ttl, value) = decode(&data).ok_or_else(|| {
            let message = format!("the ZooKeeper node {path:?} is not an entry of leasehold");
            Error::new(ErrorKind::StoreFailed, message)
        })?;
        let mut remaining_ttl = None;
        if let Some(ttl) = ttl {
            let age = self.leader_time(connection).await?.saturating_sub(modified_at(&stat));
            remaining_ttl = Some(ttl.saturating_sub(age));
        }
        let entry =
            KvEntry { value: value.to_vec(), version: stat.mzxid.cast_unsigned(), remaining_ttl };
        // Without its guard, the servers have expired the entry.
        let is_live = remaining_ttl != Some(Duration::ZERO) && stat.num_children > 0;
        Ok(Some(Stored { guard, entry: is_live.then_some(entry) }))
    }

    async fn read_entry(&self, connection: &Connection, path: &str) -> Result<Option<KvEntry>> {
        Ok(self.read_node(connection, path).await?.and_then(|stored| stored.entry))
    }

    /// Deletes the entry `name` if it has expired, and returns whether it had.
    pub(super) async fn remove_if_expired(
        &self,
        connection: &Connection,
        name: &Name,
    ) -> Result<bool> {
        let path = self.entry_path(name);
        let Some(Stored { guard, entry: None }) = self.read_node(connection, &path).await? else {
            return Ok(false);
        };
        remove_expired(connection, &path, guard).await.map(|()| true)
    }

    async fn list_entries(&self, prefix: &str) -> Result<Vec<(Name, KvEntry)>> {
        let connection = self.synced_connection().await?;
        let nodes = connection.children(&self.url.kv_path()).await?;
        let mut names: Vec<_> = nodes.iter().filter_map(|node| unescape(node)).collect();
        names.retain(|name| name.as_str().starts_with(prefix));
        names.sort();
        let mut entries = Vec::new();
        for names in names.chunks(LIST_PAGE) {
            let paths: Vec<_> = names.iter().map(|name| self.entry_path(name)).collect();
            let reads: Vec<_> = paths.iter().map(|it| self.read_entry(&connection, it)).collect();
            let found = names.iter().zip(try_join_all(reads).await?);
            entries.extend(found.filter_map(|(name, entry)| Some((name.clone(), entry?))));
        }
        Ok(entries)
    }

    async fn write_entry(
        &self,
        name: &Name,
        version: u64,
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<(bool, Option<KvEntry>)> {
        KvEntry::validate(name, value)?;
        let connection = self.synced_connection().await?;
        let path = self.entry_path(name);
        let deletes = ttl == Some(Duration::ZERO);
        loop {
            let guard = match self.read_node(&connection, &path).await? {
                Some(Stored { guard, entry: None }) => {
                    remove_expired(&connection, &path, guard).await?;
                    continue;
                }
                Some(Stored { guard, entry: Some(entry) }) if entry.version == version => {
                    Some(guard)
                }
                None if version == 0 && deletes => return Ok((true, None)),
                None if version == 0 => None,
                other => return Ok((false, other.and_then(|stored| stored.entry))),
            };
            match connection.response(self.commit(&connection, &path, guard, value, ttl)).await? {
                Ok(version) => {
                    if let Some(ttl) = ttl
                        && self.kv.lacks_ttl_nodes.load(Ordering::Relaxed)
                    {
                        self.sweeper.on_write(&self.env, ttl);
                    }
                    let entry =
                        |version| KvEntry { value: value.to_vec(), version, remaining_ttl: ttl };
                    return Ok((true, version.map(entry)));
                }
                Err(zk::Error::NoNode) if guard.is_none() => {
                    connection.create_all(&self.url.kv_path(), zk::CreateMode::Persistent).await?;
                }
                // Another write came first, which the next read shows.
                Err(zk::Error::NoNode | zk::Error::NodeExists) => {}
                Err(zk::Error::Unimplemented) if ttl.is_some() => {
                    self.kv.lacks_ttl_nodes.store(true, Ordering::Relaxed);
                }
                Err(error) => return Err(connection.error(error)),
            }
        }
    }

    /// Replaces the entry that has the guard `old`, or creates it. Returns the new version, or `None`
    /// if a ttl of zero has deleted the entry.
    async fn commit(
        &self,
        connection: &Connection,
        path: &str,
        old: Option<AttemptId>,
        value: &[u8],
        ttl: Option<Duration>,
    ) -> Result<Option<u64>, zk::Error> {
        let mut writer = connection.client.new_multi_writer();
        match old {
            Some(old) => writer.add_delete(&guard_path(path, old), None)?,
            None => writer.add_create(path, &[], &connection.options(zk::CreateMode::Container))?,
        }
        if ttl == Some(Duration::ZERO) {
            writer.add_delete(path, None)?;
        } else {
            let guard = self.env.attempt_id();
            let mut options = connection.options(zk::CreateMode::Persistent);
            if let Some(ttl) = ttl.filter(|_| !self.kv.lacks_ttl_nodes.load(Ordering::Relaxed)) {
                options = options.with_ttl(ttl + Duration::from_millis(1));
            }
            writer.add_create(&guard_path(path, guard), &[], &options)?;
            writer.add_set_data(path, &encode(guard, ttl, value), None)?;
        }
        Ok(match writer.commit().await?.pop() {
            Some(zk::MultiWriteResult::SetData { stat }) => Some(stat.mzxid.cast_unsigned()),
            _ => None,
        })
    }
}

fn guard_path(path: &str, guard: AttemptId) -> String {
    format!("{path}/{}", guard.to_hex())
}

/// Deletes an expired entry. If it has been replaced meanwhile, its new guard prevents that.
async fn remove_expired(connection: &Connection, path: &str, guard: AttemptId) -> Result<()> {
    connection.if_exists(connection.client.delete(&guard_path(path, guard), None)).await?;
    match connection.response(connection.client.delete(path, None)).await? {
        Ok(()) | Err(zk::Error::NoNode | zk::Error::NotEmpty) => Ok(()),
        Err(error) => Err(connection.error(error)),
    }
}

impl KvStore for ZooKeeperStore {
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>> {
        Box::pin(async {
            self.read_entry(&self.synced_connection().await?, &self.entry_path(name)).await
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>> {
        Box::pin(self.list_entries(prefix))
    }

    fn time<'a>(&'a self, _: &'a Name) -> BoxFuture<'a, Result<Option<Duration>>> {
        Box::pin(async { self.leader_time(&self.synced_connection().await?).await.map(Some) })
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>> {
        Box::pin(self.write_entry(name, version, value, ttl))
    }

    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>> {
        Box::pin(async move {
            let connection = self.synced_connection().await?;
            let path = self.entry_path(name);
            let (_, watcher) =
                connection.call(connection.client.check_and_watch_stat(&path)).await?;
            let entry = self.read_entry(&connection, &path).await?;
            if entry.as_ref().map_or(0, |entry| entry.version) != version {
                return Ok(WatchResponse::Changed(entry));
            }
            let env = self.env.clone();
            let name = name.clone();
            let listener = self.listener.get().cloned();
            self.env.spawn(Box::pin(async move {
                if timeout_at(&env, env.now() + duration, watcher.changed()).await.is_some()
                    && let Some(listener) = listener.as_ref().and_then(Weak::upgrade)
                {
                    listener.on_kv_change(&name);
                }
            }));
            Ok(WatchResponse::Unchanged { remaining_ttl: entry.and_then(|it| it.remaining_ttl) })
        })
    }
}
