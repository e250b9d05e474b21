//! Reads other clients' locks: inspection, force release and the wait-for graph.

use futures_util::future::try_join_all;
use leasehold_engine::raw::limits::MAX_QUEUED;
use leasehold_engine::raw::{
    AttemptId, InspectQuery, MAX_LISTED, Page, WaitEdge, WaitForGraph, issued_token,
};
use leasehold_engine::{
    BoxFuture, Error, ForceReleaseOptions, ForceReleaseResult, HolderInfo, LockInfo, LockMode,
    Name, Owner, Result, WaiterInfo,
};

use super::acquire::apply_downgrade;
use super::connection::Connection;
use super::keys::{Contender, Contenders, Record, unescape};
use super::store::ZooKeeperStore;

/// How many locks a listing reads concurrently.
const LIST_PAGE: usize = 64;
const FOREIGN_NOTE: &str = "a node that leasehold did not create";

impl ZooKeeperStore {
    /// Returns a connection whose reads include other clients' recent writes.
    pub(super) async fn synced_connection(&self) -> Result<Connection> {
        let connection = self.connection().await?;
        connection.sync().await.map(|()| connection)
    }

    async fn read_lock(&self, connection: &Connection, name: &Name) -> Result<Contenders> {
        let mut contenders = self.list(connection, name).await?;
        apply_downgrade(connection, &mut contenders).await.map(|()| contenders)
    }

    pub(super) async fn snapshots(&self, query: &InspectQuery) -> Result<Vec<LockInfo>> {
        let connection = self.synced_connection().await?;
        let page = match query {
            InspectQuery::Name(name) => return Ok(vec![self.lock_info(&connection, name).await?]),
            InspectQuery::Prefix { prefix, after, limit } => {
                Page { prefix, after: after.as_ref(), limit: *limit as usize }
            }
        };
        let connection = &connection;
        let scan = async {
            let nodes = connection.children(connection.root()).await?;
            let is_listed = |name: &Name| {
                name.as_str().starts_with(page.prefix)
                    && !name.as_str().starts_with(Name::RESERVED_PREFIX)
            };
            Ok(nodes.iter().filter_map(|node| unescape(node)).filter(is_listed).collect())
        };
        let inspect = |names: Vec<_>| async move {
            try_join_all(names.iter().map(|name| self.lock_info(connection, name))).await
        };
        self.listing.page(&self.env, page, scan, (LIST_PAGE, inspect)).await
    }

    async fn lock_info(&self, connection: &Connection, name: &Name) -> Result<LockInfo> {
        let waiter =
            |waiter: HolderInfo| WaiterInfo::new(waiter.mode, waiter.store_ttl, waiter.client_info);
        loop {
            let contenders = self.read_lock(connection, name).await?;
            let (holders, waiters) = contenders.split();
            let holding = describe_listed(connection, holders).await?;
            // If all holders have left since the listing, a waiter may hold the lock by now.
            if holding.is_empty() && !holders.is_empty() {
                continue;
            }
            let waiting =
                describe_listed(connection, waiters).await?.into_iter().map(waiter).collect();
            let counts = (holders.len() as u64, count_waiters(connection, waiters).await?);
            return Ok(LockInfo::new(name, (holding, counts.0), (waiting, counts.1)));
        }
    }

    pub(super) async fn delete_holders(
        &self,
        name: &Name,
        options: &ForceReleaseOptions,
    ) -> Result<ForceReleaseResult> {
        let connection = self.synced_connection().await?;
        let contenders = self.read_lock(&connection, name).await?;
        let mut result = ForceReleaseResult::NotHeld;
        // A foreign holder is exclusive, so nothing has been deleted if it is rejected.
        for holder in contenders.split().0.iter().rev() {
            let Some(HolderInfo { fencing_token, client_info, .. }) =
                describe(&connection, holder).await?
            else {
                continue;
            };
            if options.fencing_token.is_some_and(|token| Some(token) != fencing_token) {
                continue;
            }
            if !options.foreign && holder.attempt_id.is_none() {
                return Err(Error::invalid_input(format!(
                    "lock {name} is held by {FOREIGN_NOTE}: another client's lock, or application \
                     data. To delete it, set `foreign`"
                )));
            }
            if connection.if_exists(connection.client.delete(&holder.path, None)).await?.is_some() {
                result = ForceReleaseResult::released(fencing_token, client_info);
            }
        }
        Ok(result)
    }

    /// Returns the edge for an entry of an owner's index, if its attempt is still waiting.
    async fn edge(&self, connection: &Connection, entry: String) -> Result<Option<WaitEdge>> {
        let parsed = entry.split_once('-');
        let parsed = parsed.and_then(|(id, name)| AttemptId::from_hex(id).zip(unescape(name)));
        let Some((attempt, name)) = parsed else { return Ok(None) };
        let contenders = self.read_lock(connection, &name).await?;
        let (holders, waiters) = contenders.split();
        let Some(waiter) = waiters.iter().find(|it| it.attempt_id == Some(attempt)) else {
            return Ok(None);
        };
        let Some(HolderInfo { mode, client_info, .. }) = describe(connection, waiter).await? else {
            return Ok(None);
        };
        let holders = describe_listed(connection, holders).await?;
        Ok(Some(WaitEdge { name, attempt, mode, priority: 0, client_info, holders }))
    }
}

/// Counts the waiters and their clients' backlogs.
async fn count_waiters(connection: &Connection, waiters: &[Contender]) -> Result<u64> {
    // A client has a backlog only if it has this many waiters.
    let reporters = if waiters.len() >= MAX_QUEUED { waiters } else { &[] };
    let reads: Vec<_> = reporters
        .iter()
        .map(|it| connection.if_exists(connection.client.get_data(&it.path)))
        .collect();
    let records = try_join_all(reads).await?.into_iter().filter_map(|it| Record::decode(&it?.0));
    Ok(waiters.len() as u64 + records.map(|record| u64::from(record.backlog)).sum::<u64>())
}

/// Describes the first [`MAX_LISTED`] contenders, without those that have left meanwhile.
async fn describe_listed(connection: &Connection, all: &[Contender]) -> Result<Vec<HolderInfo>> {
    let reads: Vec<_> = all.iter().take(MAX_LISTED).map(|it| describe(connection, it)).collect();
    Ok(try_join_all(reads).await?.into_iter().flatten().collect())
}

/// Describes a contender as a holder. ZooKeeper does not report when a session expires, so the ttls are
/// those of a session that has just been refreshed.
async fn describe(connection: &Connection, contender: &Contender) -> Result<Option<HolderInfo>> {
    let node = connection.if_exists(connection.client.get_data(&contender.path)).await?;
    Ok(node.map(|(data, stat)| {
        let fencing_token = stat.czxid.cast_unsigned();
        let mut holder = HolderInfo::foreign(None, FOREIGN_NOTE);
        holder.fencing_token = issued_token(fencing_token);
        let Some(record) = Record::decode(&data) else { return holder };
        let mode = LockMode::decode(&record.mode).unwrap_or(contender.mode);
        let store_ttl = record.session_ttl;
        let (client_info, owner) = record.client.into_parts();
        let remaining_ttl = store_ttl.saturating_sub(record.lock_delay);
        holder.mode = mode;
        holder.remaining_ttl = remaining_ttl;
        holder.store_ttl = store_ttl;
        holder.owner = owner;
        holder.client_info = client_info;
        holder
    }))
}

impl WaitForGraph for ZooKeeperStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(async move {
            let connection = self.synced_connection().await?;
            let index = connection.children(&self.url.waits_path(owner)).await?;
            let edges = try_join_all(index.into_iter().map(|entry| self.edge(&connection, entry)));
            Ok(edges.await?.into_iter().flatten().collect())
        })
    }
}
