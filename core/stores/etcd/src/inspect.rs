//! Reads other clients' locks: inspection, force release and the wait-for graph.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp};
use futures_util::future::try_join_all;
use leasehold_engine::raw::{AttemptId, MAX_LISTED, Page, WaitEdge, WaitForGraph, issued_token};
use leasehold_engine::{
    BoxFuture, Error, ForceReleaseOptions, ForceReleaseResult, HolderInfo, LockInfo, Name, Owner,
    Result, WaiterInfo,
};

use super::connection::send_txn;
use super::keys::{Contender, Contenders, reads, revision};
use super::store::{EtcdStore, MAX_LOCKS_PER_TXN};

const LIST_PAGE: i64 = 1000;
const FOREIGN_NOTE: &str = "a key that leasehold did not write";

impl EtcdStore {
    /// Reads a lock's contenders, up to a create revision if one is given, and the store's revision.
    pub(super) async fn read_lock(
        &self,
        name: &Name,
        up_to: Option<i64>,
    ) -> Result<(Contenders, i64)> {
        let response =
            self.requests.txn(&Txn::new().and_then([self.keys.read_lock(name, up_to)])).await?;
        let keys = reads(&response).next().unwrap_or_default();
        Ok((self.keys.contenders(name, &keys), revision(&response)))
    }

    /// Returns the time left of an etcd lease, rounded down to seconds, or `None` for lease 0.
    pub(super) async fn time_to_live(&self, id: i64) -> Result<Option<Duration>> {
        if id == 0 {
            return Ok(None);
        }
        let request = self
            .requests
            .call(|mut client| async move { client.lease_time_to_live(id, None).await });
        Ok(Some(Duration::from_secs(request.await?.ttl().max(0).cast_unsigned())))
    }

    pub(super) async fn lock_info(&self, name: &Name) -> Result<LockInfo> {
        let contenders = self.read_lock(name, None).await?.0;
        let (holders, waiters) = contenders.split();
        let listed: Vec<_> =
            holders.iter().take(MAX_LISTED).chain(waiters.iter().take(MAX_LISTED)).collect();
        let mut described = self.describe(&listed).await?;
        let waiter =
            |waiter: HolderInfo| WaiterInfo::new(waiter.mode, waiter.store_ttl, waiter.client_info);
        let waiting =
            described.split_off(holders.len().min(MAX_LISTED)).into_iter().map(waiter).collect();
        let backlogs = waiters.iter().filter_map(|it| Some(u64::from(it.record.as_ref()?.backlog)));
        let waiter_count = waiters.len() as u64 + backlogs.sum::<u64>();
        Ok(LockInfo::new(name, (described, holders.len() as u64), (waiting, waiter_count)))
    }

    /// Describes contenders as holders. Their ttls are rounded up to seconds.
    async fn describe(&self, contenders: &[&Contender]) -> Result<Vec<HolderInfo>> {
        let sessions: BTreeSet<_> = contenders.iter().map(|it| it.lease_id).collect();
        let ttls = try_join_all(sessions.iter().map(|id| self.time_to_live(*id))).await?;
        let ttls: BTreeMap<_, _> = sessions.into_iter().zip(ttls).collect();
        let describe = |contender: &&Contender| {
            let ttl = ttls[&contender.lease_id].map(|ttl| ttl + Duration::from_secs(1));
            let mode = contender.mode;
            let fencing_token = issued_token(contender.fencing_token());
            let mut holder = HolderInfo::foreign(ttl, FOREIGN_NOTE);
            holder.mode = mode;
            holder.fencing_token = fencing_token;
            let Some(record) = &contender.record else { return holder };
            let (client_info, owner) = contender.client().into_parts();
            let remaining_ttl =
                holder.store_ttl.saturating_sub(Duration::from_millis(record.lock_delay_ms));
            holder.remaining_ttl = remaining_ttl;
            holder.owner = owner;
            holder.client_info = client_info;
            holder
        };
        Ok(contenders.iter().map(describe).collect())
    }

    pub(super) async fn list(&self, page: Page<'_>) -> Result<Vec<LockInfo>> {
        let inspect = |names: Vec<_>| async move {
            try_join_all(names.iter().map(|name| self.lock_info(name))).await
        };
        let scan = self.scan_names(page.prefix);
        self.listing.page(&self.env, page, scan, (MAX_LOCKS_PER_TXN, inspect)).await
    }

    /// Returns all names with `prefix`. Key order differs from name order, so no scan can stop early.
    async fn scan_names(&self, prefix: &str) -> Result<BTreeSet<Name>> {
        let start = format!("{}{prefix}", self.keys.prefix).into_bytes();
        // UTF-8 has no byte 0xFF, so this is above every name with the prefix.
        let end = [&start[..], &[0xFF]].concat();
        let mut from = [&start[..], &[0]].concat();
        let mut names = BTreeSet::new();
        loop {
            let options =
                GetOptions::new().with_range(end.clone()).with_keys_only().with_limit(LIST_PAGE);
            let response =
                self.requests.txn(&Txn::new().and_then([TxnOp::get(from, Some(options))])).await?;
            let keys = reads(&response).next().unwrap_or_default();
            let found = keys.iter().filter_map(|key| self.keys.name_of(key.key_str().ok()?));
            names.extend(found.filter(|name| name.as_str().starts_with(prefix)));
            match keys.get(LIST_PAGE as usize - 1) {
                Some(last) => from = [last.key(), &[0]].concat(),
                None => return Ok(names),
            }
        }
    }

    pub(super) async fn delete_holders(
        &self,
        name: &Name,
        options: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        let contenders = self.read_lock(name, None).await?.0;
        let selected =
            |it: &&Contender| options.fencing_token.is_none_or(|token| token == it.fencing_token());
        let holders: Vec<_> = contenders.split().0.iter().filter(selected).collect();
        if !options.foreign && holders.iter().any(|holder| holder.record.is_none()) {
            return Err(Error::invalid_input(format!(
                "lock {name} is held by {FOREIGN_NOTE}: another client's lock, or application data. \
                 To delete it, set `foreign`"
            )));
        }
        let delete = |holder: &&Contender| {
            let key = || holder.key.clone();
            // `etcdctl` reuses its key for the next lock of the same session.
            let same = Compare::create_revision(key(), CompareOp::Equal, holder.create_revision);
            let txn = Txn::new().when([same]).and_then([TxnOp::delete(key(), None)]);
            self.requests.call_once(move |client| send_txn(client, txn.clone()))
        };
        let responses = try_join_all(holders.iter().map(delete)).await?;
        let deleted = holders.iter().zip(responses).find(|(_, response)| response.succeeded());
        Ok(deleted.map_or(ForceReleaseResult::NotHeld, |(holder, _)| {
            ForceReleaseResult::released(
                issued_token(holder.fencing_token()),
                holder.client().into_parts().0,
            )
        }))
    }

    /// Returns the edge of an attempt, if it is still waiting.
    async fn edge(&self, name: Name, attempt: AttemptId) -> Result<Option<WaitEdge>> {
        let contenders = self.read_lock(&name, None).await?.0;
        let (holders, waiters) = contenders.split();
        let Some(waiter) = waiters.iter().find(|it| it.belongs_to(attempt)) else {
            return Ok(None);
        };
        let holders = self.describe(&holders.iter().take(MAX_LISTED).collect::<Vec<_>>()).await?;
        let client_info = waiter.client().into_parts().0;
        Ok(Some(WaitEdge { name, attempt, mode: waiter.mode, priority: 0, client_info, holders }))
    }
}

impl WaitForGraph for EtcdStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(async move {
            let prefix = self.keys.waits(owner);
            let get = TxnOp::get(prefix.clone(), Some(GetOptions::new().with_prefix()));
            let index = reads(&self.requests.txn(&Txn::new().and_then([get])).await?).flatten();
            let edges = index.filter_map(|entry| {
                let attempt = AttemptId::from_hex(entry.key_str().ok()?.strip_prefix(&prefix)?)?;
                Some(self.edge(Name::new(entry.value_str().ok()?).ok()?, attempt))
            });
            Ok(try_join_all(edges.collect::<Vec<_>>()).await?.into_iter().flatten().collect())
        })
    }
}
