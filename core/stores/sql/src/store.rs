//! Implements [`QueueBackend`] with a shortcut or a transaction per request.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold_engine::raw::memory::MemoryLockTable;
use leasehold_engine::raw::queue::rules::{HandOff, Transaction};
use leasehold_engine::raw::queue::{
    AcquireResponse, BackendListener, Heartbeat, HeartbeatResponse, QueueBackend, rules,
};
use leasehold_engine::raw::runtime::Lanes;
use leasehold_engine::raw::{
    AcquireRequest, BatchMode, BootTime, Env, InspectQuery, KvStore, LeaseRef, ReleaseResponse,
    RenewResponse, ResizeRequest, ResizeResponse, Timestamp, TransferRequest, WaitEdge,
    WaitForGraph, isolate_failures, log_failed_sweep,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, Name, Owner, Result,
};
use tokio::sync::Semaphore;

use super::SqlUrl;
use super::channel::is_listening;
use super::connector::{Connector, Role};
use super::database::{Database, Plan, Queues};
use super::driver::{Failure, SqlError};
use super::kv::Unwritten;
use super::lock_row::LockRows;
use super::merge::MAX_ACQUIRE_OVERRUN;
use super::notify::Notifier;
use super::pool::Pool;
use super::request::{Patience, Request, Urgency};

/// A client deletes unused rows once in this many locks or entries that it requests.
const SWEEP_INTERVAL: usize = 5000;
/// The most locks for which new readers or permit holders are in progress.
const MAX_SHARED_ACQUIRES: usize = 32;
const LIST_PAGE: usize = 200;
pub(super) const FAULT_TOLERANCE: FaultTolerance = FaultTolerance::DURABLE;

/// One client's access to the locks in a PostgreSQL, MySQL or MariaDB database.
pub struct SqlStore {
    pub(super) db: Database,
    /// These connections are driven by the watchdog thread.
    renewals: Arc<Pool>,
    /// The callers of one lock share a request, so that a hot lock does not occupy the whole pool.
    acquires: Lanes<(Name, Urgency), AcquireRequest, AcquireResponse>,
    releases: Lanes<(Name, Option<Duration>), LeaseRef, ReleaseResponse>,
    pub(super) unwritten: Unwritten,
    capabilities: Capabilities,
    /// Replaces `capabilities` if notifications are off or do not arrive.
    polling_capabilities: Capabilities,
    request_count: AtomicUsize,
}

impl SqlStore {
    /// Creates the store for `url`. It connects on its first request.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_engine::ErrorKind::InvalidInput) if the URL has `dialect=shedlock`.
    pub fn new(url: &SqlUrl, env: &Env) -> Result<Self> {
        Self::with_clock(url, env, None)
    }

    /// Like [`new`](Self::new), with a SQL expression that replaces the database's clock, for tests.
    pub fn with_clock(url: &SqlUrl, env: &Env, clock: Option<&'static str>) -> Result<Self> {
        if url.shedlock_table.is_some() {
            return Err(Error::invalid_input("SqlStore has no dialects: use `raw::open`"));
        }
        Ok(Self::on(Connector::new(url, env, clock, None)))
    }

    pub(super) fn on(connector: Arc<Connector>) -> Self {
        let env = &connector.env;
        let store = connector.sql.url.vendor.name();
        let requests = Pool::new(&connector, Role::Requests);
        let mut capabilities = Capabilities::of_queue_store(store, false, FAULT_TOLERANCE);
        // A request that needs a transaction can be overtaken by one that takes a shortcut.
        capabilities.ordered_requests = false;
        // `NOTIFY` does not report whether a client is listening.
        capabilities.skips_dead_waiters = false;
        let mut polling_capabilities = capabilities.clone();
        polling_capabilities.push = false;
        Self {
            renewals: Pool::new(&connector, Role::Renewals),
            acquires: Lanes::with_max_overrun(MAX_ACQUIRE_OVERRUN),
            releases: Lanes::default(),
            unwritten: Unwritten::default(),
            polling_capabilities,
            capabilities,
            // A random start lets short-lived clients do their share of the sweeps.
            request_count: AtomicUsize::new(
                u128::from_be_bytes(*env.attempt_id().as_bytes()) as usize
            ),
            db: Database {
                notifier: Notifier::new(&connector, &requests),
                merged: Arc::default(),
                shared_turns: Arc::new(Semaphore::new(MAX_SHARED_ACQUIRES)),
                connector,
                requests,
            },
        }
    }

    /// Deletes rows that have been unused for an hour. Clients do this by themselves from time to time.
    ///
    /// # Errors
    /// Any store error.
    pub fn sweep(&self) -> impl Future<Output = Result<()>> + use<> {
        let statements = self.db.connector.sql.sweep();
        let pool = Arc::clone(&self.db.requests);
        async move { Ok(pool.query(Request::new(statements)).await.map(drop)?) }
    }

    /// Drops the tables, for tests that must leave nothing behind.
    #[doc(hidden)]
    pub async fn drop_tables(&self) -> Result<()> {
        let drop_all =
            format!("DROP TABLE IF EXISTS {}", self.db.connector.sql.tables().join(", "));
        Ok(self.db.requests.query(Request::new(drop_all)).await.map(drop)?)
    }

    /// Returns whether PostgreSQL notifies this client, which subscribes when it has to wait. If so, it keeps
    /// listening for `duration`.
    #[must_use]
    pub fn keep_listening(&self, duration: Duration) -> bool {
        is_listening(self.db.notifier.address_for(duration))
    }

    pub(super) fn sweep_occasionally(&self) {
        if self.request_count.fetch_add(1, Ordering::Relaxed).is_multiple_of(SWEEP_INTERVAL) {
            let sweep = self.sweep();
            let env = self.db.connector.env.clone();
            self.db
                .connector
                .env
                .spawn(Box::pin(async move { log_failed_sweep(&env, sweep.await) }));
        }
    }

    /// Runs `operation` on one lock.
    async fn transact_one<T: Send + 'static>(
        &self,
        name: &Name,
        queues: Queues,
        operation: impl Fn(&mut MemoryLockTable<'_>, Timestamp, &mut Vec<HandOff>) -> Result<T>
        + Send
        + Sync
        + 'static,
    ) -> Result<T> {
        let plan = Plan { queues, ..Plan::of([(name, None)]) };
        let name = name.clone();
        let on_table = move |locks: &mut LockRows, at, handoffs: &mut _| {
            operation(&mut locks.rows(&name), at, handoffs)
        };
        Ok(self.db.transact(&self.db.requests, plan, on_table).await?.value)
    }

    async fn acquire_batch(
        &self,
        requests: &[AcquireRequest],
        mode: BatchMode,
    ) -> Result<Vec<AcquireResponse>> {
        self.capabilities.ensure_supported(requests)?;
        requests.iter().for_each(|_| self.sweep_occasionally());
        let run = |patience| self.db.acquire(requests.to_vec(), mode, patience);
        match (requests, mode) {
            ([request], BatchMode::Independent) => Ok(vec![self.acquire_one(request).await?]),
            (_, BatchMode::Atomic | BatchMode::Convert) => Ok(run(Patience::Full).await?),
            (_, BatchMode::Independent) => match run(Patience::Brief).await {
                Err(SqlError { failure: Failure::Blocked, .. }) => {
                    try_join_all(requests.iter().map(|it| self.acquire_unless_blocked(it))).await
                }
                result => Ok(result?),
            },
        }
    }

    async fn acquire_one(&self, request: &AcquireRequest) -> Result<AcquireResponse> {
        let is_waiting = self.db.notifier.is_waiting(request.attempt_id);
        let db = self.db.clone();
        let urgency = if is_waiting { Urgency::High } else { Urgency::Normal };
        let run = move |requests| db.clone().acquire_on_one_lock(requests, urgency);
        let lane = (request.name.clone(), urgency);
        self.acquires.submit(&self.db.connector.env, lane, request.clone(), run).await
    }

    /// Runs one request of a batch that has found a row blocked. That lock counts as busy, so that the
    /// others' grants are neither lost nor delayed.
    async fn acquire_unless_blocked(&self, request: &AcquireRequest) -> Result<AcquireResponse> {
        match self.db.acquire(vec![request.clone()], BatchMode::Independent, Patience::Brief).await
        {
            Err(SqlError { failure: Failure::Blocked, .. }) if request.wait.is_none() => {
                Ok(AcquireResponse::Busy { holder: None })
            }
            result => Ok(result?.remove(0)),
        }
    }

    /// Releases the leases of several locks in one transaction, or separately if one of their rows is blocked.
    async fn release_batch(
        &self,
        leases: &[LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> Result<Vec<ReleaseResponse>> {
        if leases.iter().any(|lease| lease.name != leases[0].name) {
            leases.iter().for_each(|lease| _ = self.db.notifier.forget(lease.attempt_id));
            let together =
                self.db.release_in_transaction(leases.to_vec(), tombstone_ttl, Patience::Brief);
            match together.await {
                Err(SqlError { failure: Failure::Blocked, .. }) => {}
                result => return Ok(result?),
            }
        }
        let results = join_all(leases.iter().map(|it| self.release_one(it, tombstone_ttl))).await;
        isolate_failures(&self.db.connector.env, leases, results, ReleaseResponse::Failed)
    }

    async fn release_one(
        &self,
        lease: &LeaseRef,
        tombstone_ttl: Option<Duration>,
    ) -> Result<ReleaseResponse> {
        let db = self.db.clone();
        let run = move |leases| db.clone().release_on_one_lock(leases, tombstone_ttl);
        let lane = (lease.name.clone(), tombstone_ttl);
        self.releases.submit(&self.db.connector.env, lane, lease.clone(), run).await
    }

    async fn list(
        &self,
        prefix: &str,
        mut after: Option<Name>,
        limit: usize,
    ) -> Result<Vec<LockInfo>> {
        let mut locks = Vec::new();
        while locks.len() < limit {
            let page = self.db.connector.sql.list_locks(prefix, after.as_ref(), LIST_PAGE);
            let (LockRows(rows), at) = self.db.read(page).await?;
            after = rows.keys().nth(LIST_PAGE - 1).cloned();
            let (simple, others): (Vec<_>, Vec<_>) = rows
                .iter()
                .partition(|(_, row)| row.stored.holder_rows + row.stored.waiter_rows == 0);
            locks.extend(simple.iter().map(|(_, row)| row.snapshot(at.now)));
            if !others.is_empty() {
                let names = others.iter().map(|(name, _)| (*name).clone()).collect();
                locks.extend(self.db.snapshots(&names).await?);
            }
            locks.retain(LockInfo::is_in_use);
            if after.is_none() {
                break;
            }
        }
        locks.sort_by(|one, other| one.name.cmp(&other.name));
        locks.truncate(limit);
        Ok(locks)
    }
}

impl QueueBackend for SqlStore {
    fn capabilities(&self) -> &Capabilities {
        if self.db.notifier.always_polls() {
            &self.polling_capabilities
        } else {
            &self.capabilities
        }
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(self.acquire_batch(requests, mode))
    }

    fn heartbeat<'a>(
        &'a self,
        heartbeats: &'a [Heartbeat],
    ) -> BoxFuture<'a, Result<Vec<Result<HeartbeatResponse>>>> {
        Box::pin(self.db.heartbeat(heartbeats))
    }

    /// Only the waiters of the releasing client are granted directly.
    fn sees_delivery(&self) -> bool {
        true
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(self.db.renew_on_either_pool(&self.renewals, leases))
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        Box::pin(self.release_batch(leases, tombstone_ttl))
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        let owned = request.clone();
        Box::pin(self.transact_one(&request.to.name, Queues::Head, move |table, at, handoffs| {
            rules::transfer(table, &owned, at, handoffs)
        }))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        match query {
            InspectQuery::Name(name) => Box::pin(async move {
                let found = self.db.snapshots(&BTreeSet::from([name.clone()])).await?.pop();
                Ok(vec![found.unwrap_or_else(|| LockInfo::free(name))])
            }),
            InspectQuery::Prefix { prefix, after, limit } => {
                Box::pin(self.list(prefix, after.clone(), *limit as usize))
            }
        }
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        let options = options.clone();
        Box::pin(async move {
            // A transaction would create the tables, with an operator as their owner.
            if self.db.snapshots(&BTreeSet::from([name.clone()])).await?.is_empty() {
                return Ok(ForceReleaseResult::NotHeld);
            }
            self.transact_one(name, Queues::Head, move |table, at, handoffs| {
                rules::force_release(table, &options, at, handoffs)
            })
            .await
        })
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, request)?;
            let request = *request;
            self.transact_one(name, Queues::All, move |table, at, handoffs| {
                rules::resize(table, &request, at, handoffs)
            })
            .await
        })
    }

    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        Some(self)
    }

    fn kv(&self) -> Option<&dyn KvStore> {
        Some(self)
    }

    fn subscribe(&self, listener: Weak<dyn BackendListener>) {
        let _ = self.db.notifier.listener.set(listener);
    }

    fn last_response_at(&self) -> BootTime {
        self.db.requests.last_response_at()
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { self.db.requests.ping(&self.db.connector.sql.tables()).await })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(super::diagnose::diagnose(&self.db.connector, findings))
    }

    fn close(&self) {
        self.db.requests.close();
        self.renewals.close();
    }
}

impl WaitForGraph for SqlStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(async move {
            let (locks, at) = self.db.read(self.db.connector.sql.read_waits(owner)).await?;
            Ok(locks.0.values().flat_map(|row| row.records.wait_edges(owner, at.now)).collect())
        })
    }
}

impl Drop for SqlStore {
    fn drop(&mut self) {
        self.close();
    }
}
