//! The record in which a shard keeps the list that it belongs to.
//!
//! It has the stores' names and not their URLs, because clients may reach one server through
//! different addresses and credentials.

use leasehold_engine::raw::{KvEntry, quote_truncated};
use serde::{Deserialize, Serialize};

use super::hash;
use crate::{Client, Error, ErrorKind, Name, Result};

const KEY: &str = "leasehold:shards";

/// Everything that determines which names a store receives.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fingerprint {
    hash: u32,
    /// The sorted names of the group's stores. It is empty on a store that was removed from its group.
    pub(super) shards: Vec<String>,
    /// This store's name, which detects swapped URLs.
    pub(super) shard: String,
}

/// A fingerprint in a store.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) fingerprint: Fingerprint,
    /// Whether every shard in the list is known to have a fingerprint of the same list.
    pub(super) confirmed: bool,
    /// The version of the key-value entry.
    #[serde(skip)]
    pub(super) version: u64,
}

impl Fingerprint {
    pub(super) fn new(shard: &str, shards: &[String]) -> Self {
        let mut shards = shards.to_vec();
        shards.sort_unstable();
        Self { hash: hash::VERSION, shards, shard: shard.to_owned() }
    }

    /// Checks that the fingerprint in the store, `found`, equals this one.
    pub(super) fn ensure_matches(&self, found: &Self) -> Result<()> {
        let problem = if found == self {
            return Ok(());
        } else if found.shards.is_empty() {
            "was removed from its shard list".to_owned()
        } else if found.shards != self.shards {
            let found = &found.shards;
            let own = &self.shards;
            format!("belongs to the shard list {found:?}, but this client's list is {own:?}")
        } else if found.shard != self.shard {
            format!("has the URL of shard {}", quote_truncated(&found.shard))
        } else {
            format!("uses version {} of the hash function instead of {}", found.hash, self.hash)
        };
        Err(Error::invalid_input(format!(
            "store {} {problem}: correct the configuration, or stop all clients and run \
             `leasehold reshard`",
            quote_truncated(&self.shard)
        )))
    }

    /// Returns the record in `client`'s store. Requests are not retried here, so that a lock's own
    /// `wait` and `on_unavailable` apply.
    pub(super) async fn read(&self, client: &Client) -> Result<Option<Record>> {
        let store = client.store()?;
        let key = Name::new(KEY)?;
        let kv = store.kv().ok_or_else(|| self.unsupported())?;
        self.decode(client.request(kv.get(&key)).await?)
    }

    /// Writes this fingerprint if the record is still at `version`, which is 0 if there is none.
    /// Returns the record that the store has afterwards.
    pub(super) async fn write(
        &self,
        client: &Client,
        version: u64,
        confirmed: bool,
    ) -> Result<Record> {
        let store = client.store()?;
        let key = Name::new(KEY)?;
        let kv = store.kv().ok_or_else(|| self.unsupported())?;
        let record = Record { fingerprint: self.clone(), confirmed, version };
        let value = serde_json::to_vec(&record).map_err(|cause| {
            Error::new(ErrorKind::Internal, "cannot serialize a shard list").with_source(cause)
        })?;
        let write = kv.compare_and_set(&key, version, &value, None);
        let (_, entry) = client.request(write).await?;
        self.decode(entry)?.ok_or_else(|| {
            let shard = quote_truncated(&self.shard);
            let message = format!("store {shard} lost its shard list during an update");
            Error::new(ErrorKind::StoreUnavailable, message)
        })
    }

    fn decode(&self, entry: Option<KvEntry>) -> Result<Option<Record>> {
        let Some(KvEntry { value, version, .. }) = entry else { return Ok(None) };
        let record = serde_json::from_slice(&value).map_err(|cause| {
            let shard = quote_truncated(&self.shard);
            let message = format!("the entry {KEY} in store {shard} is not a valid shard list");
            Error::new(ErrorKind::StoreFailed, message).with_source(cause)
        })?;
        Ok(Some(Record { version, ..record }))
    }

    fn unsupported(&self) -> Error {
        let shard = quote_truncated(&self.shard);
        let message = format!("store {shard} cannot be a shard, because it has no key-value API");
        Error::new(ErrorKind::Unsupported, message)
    }
}
