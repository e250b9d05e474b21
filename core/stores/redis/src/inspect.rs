//! Snapshots and listings of locks.

use std::collections::BTreeSet;

use leasehold_engine::raw::{MAX_LISTED, Page};
use leasehold_engine::{LockInfo, Name, Result};
use redis::cmd;

use super::ConnectionRole;
use super::codec::{self, decode, list, text};
use super::store::RedisStore;
use super::transport::query;

const SCAN_COUNT: u32 = 1000;
const INSPECT_BATCH: usize = 100;

impl RedisStore {
    pub(super) async fn inspect_each(&self, names: &[Name]) -> Result<Vec<LockInfo>> {
        let calls: Vec<_> =
            names.iter().map(|name| self.invocation(name).arg((MAX_LISTED, ""))).collect();
        let replies = self
            .scripts
            .inspect
            .call_each(&*self.transport, ConnectionRole::Requests, &calls)
            .await?;
        let each = names.iter().zip(replies.values);
        each.map(|(name, reply)| decode("inspect", reply, |it| Some(codec::lock_info(name, it)?.0)))
            .collect()
    }

    /// Returns the names in the keys that match `pattern`, in order. This scans the whole database.
    pub(super) async fn scan_names(&self, pattern: &str) -> Result<BTreeSet<Name>> {
        let mut cursor = "0".to_owned();
        let mut names = BTreeSet::new();
        loop {
            let mut scan = cmd("SCAN");
            scan.arg((&cursor, "MATCH", pattern, "COUNT", SCAN_COUNT));
            cursor = decode("SCAN", query(&*self.transport, scan).await?, |page| {
                let [cursor, keys] = list(page)? else { return None };
                names
                    .extend(list(keys)?.iter().filter_map(|key| self.keys.name_of_key(text(key)?)));
                text(cursor).map(str::to_owned)
            })?;
            if cursor == "0" {
                return Ok(names);
            }
        }
    }

    pub(super) async fn list(&self, page: Page<'_>) -> Result<Vec<LockInfo>> {
        self.negotiate(Some("listing locks")).await?;
        let pattern = self.keys.state_pattern(page.prefix);
        let inspect = |names: Vec<_>| async move { self.inspect_each(&names).await };
        self.listing
            .page(&self.env, page, self.scan_names(&pattern), (INSPECT_BATCH, inspect))
            .await
    }
}
