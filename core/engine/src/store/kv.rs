//! A small key-value API with compare-and-set, on which the recipes are built.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::sys::{BoxFuture, lock};
use crate::{Error, Name, Result};

/// A versioned value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KvEntry {
    /// The value, at most [`MAX_VALUE`](Self::MAX_VALUE) bytes.
    pub value: Vec<u8>,
    /// Higher than every earlier version of this name, and at most 2^53 − 1. Version 0 stands for a
    /// missing entry.
    pub version: u64,
    /// The time until the entry expires, or `None` if it does not.
    pub remaining_ttl: Option<Duration>,
}

impl KvEntry {
    /// The longest value, in bytes.
    pub const MAX_VALUE: usize = 64 << 10;

    /// Checks the length of a value.
    ///
    /// # Errors
    /// [`InvalidInput`](crate::ErrorKind::InvalidInput) if it is too long.
    pub fn validate(name: &Name, value: &[u8]) -> Result<()> {
        match value.len() {
            ..=Self::MAX_VALUE => Ok(()),
            len => Err(Error::invalid_input(format!(
                "the value for {name} has {len} bytes: at most {} are allowed",
                Self::MAX_VALUE
            ))),
        }
    }
}

/// The result of [`KvStore::watch`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchResponse {
    /// The entry still has the given version, and its next change will be notified.
    Unchanged {
        /// The time until the entry expires, which may not be notified.
        remaining_ttl: Option<Duration>,
    },
    /// The entry has changed or is gone. No watch was registered.
    Changed(Option<KvEntry>),
}

/// Maps an entry and the store's time in microseconds to the new value and its ttl, or to `None` to
/// leave the entry alone. It may be called again if a transaction is repeated.
pub type KvChange = Box<dyn Fn(Option<&KvEntry>, u64) -> Option<(Vec<u8>, Duration)> + Send + Sync>;

/// Versioned values. An entry is unrelated to the lock of the same name.
pub trait KvStore: Send + Sync {
    /// Returns the entry, if it exists.
    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Option<KvEntry>>>;

    /// Returns the entries whose names start with `prefix`, sorted by name.
    ///
    /// The result is not a snapshot: an entry that is created or deleted during the call may or may
    /// not be included. Redis scans its whole database, and ZooKeeper reads the names of all entries.
    fn list<'a>(&'a self, prefix: &'a str) -> BoxFuture<'a, Result<Vec<(Name, KvEntry)>>>;

    /// Reads the clock of the server that stores `name`, as the time since a fixed point. Returns
    /// `None` if the store reveals no clock, or runs on the caller's host.
    fn time<'a>(&'a self, _name: &'a Name) -> BoxFuture<'a, Result<Option<Duration>>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Applies `change` in one atomic operation. Returns `None` if the store cannot lock an entry.
    fn modify<'a>(
        &'a self,
        _name: &'a Name,
        _change: KvChange,
    ) -> Option<BoxFuture<'a, Result<()>>> {
        None
    }

    /// Writes `value` if the entry is at `version`, and returns whether it did, with the current
    /// entry. The entry expires after `ttl`; a ttl of zero deletes it.
    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        value: &'a [u8],
        ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<(bool, Option<KvEntry>)>>;

    /// If the entry is at `version`, arranges for its next change within `duration` to be reported
    /// to [`StoreListener::on_kv_change`](super::StoreListener::on_kv_change).
    fn watch<'a>(
        &'a self,
        name: &'a Name,
        version: u64,
        duration: Duration,
    ) -> BoxFuture<'a, Result<WatchResponse>>;
}

/// Routes change notifications to the tasks of one client that wait for them.
#[derive(Default)]
pub(crate) struct KvWatchers(Mutex<HashMap<Name, (Arc<Notify>, usize)>>);

/// One task's registration for an entry.
pub(crate) struct WatchGuard<'a> {
    watchers: &'a KvWatchers,
    name: &'a Name,
    pub(crate) changed: Arc<Notify>,
}

impl KvWatchers {
    pub(crate) fn register<'a>(&'a self, name: &'a Name) -> WatchGuard<'a> {
        let mut watchers = lock(&self.0);
        let (changed, count) = watchers.entry(name.clone()).or_default();
        *count += 1;
        WatchGuard { watchers: self, name, changed: Arc::clone(changed) }
    }

    pub(crate) fn notify(&self, name: &Name) {
        if let Some((changed, _)) = lock(&self.0).get(name) {
            changed.notify_waiters();
        }
    }

    pub(crate) fn notify_all(&self) {
        lock(&self.0).values().for_each(|(changed, _)| changed.notify_waiters());
    }
}

impl Drop for WatchGuard<'_> {
    fn drop(&mut self) {
        let mut watchers = lock(&self.watchers.0);
        let Some((_, count)) = watchers.get_mut(self.name) else { return };
        *count -= 1;
        if *count == 0 {
            watchers.remove(self.name);
        }
    }
}
