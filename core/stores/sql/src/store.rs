//! Implements [`QueueBackend`] with one transaction per request.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_engine::raw::memory::MemoryLockTable;
use leasehold_engine::raw::queue::rules::{HandOff, Transaction};
use leasehold_engine::raw::queue::{
    AcquireResponse, BackendListener, Heartbeat, HeartbeatResponse, QueueBackend, rules,
};
use leasehold_engine::raw::runtime::Lanes;
use leasehold_engine::raw::{
    AcquireRequest, BatchMode, BootTime, Env, InspectQuery, KvStore, LeaseRef, ReleaseResponse,
    RenewResponse, ResizeRequest, ResizeResponse, Timestamp, TransferRequest, WaitEdge,
    WaitForGraph, log_failed_sweep,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, LockInfo, LockMode, Name, Owner, Result,
};

use super::SqlUrl;
use super::connector::{Connector, Role};
use super::database::{Database, Plan, Queues};
use super::kv::Unwritten;
use super::lock_row::LockRows;
use super::merge::MAX_ACQUIRE_OVERRUN;
use super::notify::Notifier;
use super::pool::{Pool, Urgency};
use super::statements::Table;

/// A client deletes unused rows once in this many locks or entries that it requests.
const SWEEP_INTERVAL: usize = 5000;
const LIST_PAGE: usize = 200;
pub(super) const FAULT_TOLERANCE: FaultTolerance = FaultTolerance::DURABLE;

/// One client's access to the locks in a PostgreSQL, MySQL or MariaDB database.
pub struct SqlStore {
    pub(super) db: Database,
    /// These connections are driven by the watchdog thread.
    renewals: Arc<Pool>,
    /// The callers of one lock share a transaction, so that a hot or blocked lock does not occupy the
    /// whole pool.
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
        async move { pool.query(statements).await.map(drop) }
    }

    /// Drops the tables, for tests that must leave nothing behind.
    #[doc(hidden)]
    pub async fn drop_tables(&self) -> Result<()> {
        let url = &self.db.connector.sql.url;
        let statement = format!(
            "DROP TABLE IF EXISTS {}",
            ["locks", "waiters", "kv"].map(|it| url.table(it)).join(", ")
        );
        self.db.requests.query(statement).await.map(drop)
    }

    /// Returns whether PostgreSQL notifies this client. It subscribes when it first has to wait.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        self.db.notifier.channel() != 0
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
        let ([request], BatchMode::Independent) = (requests, mode) else {
            return self.db.acquire(requests.to_vec(), mode, Urgency::Normal).await;
        };
        let is_waiting = self.db.notifier.is_waiting(request.attempt_id);
        let db = self.db.clone();
        let urgency = if is_waiting { Urgency::High } else { Urgency::Normal };
        let run = move |requests| {
            let db = db.clone();
            async move {
                match urgency {
                    Urgency::High => db.acquire(requests, mode, urgency).await,
                    Urgency::Normal => db.acquire_new(requests).await,
                }
            }
        };
        let lane = (request.name.clone(), urgency);
        Ok(vec![self.acquires.submit(&self.db.connector.env, lane, request.clone(), run).await?])
    }

    async fn renew_on(&self, pool: &Arc<Pool>, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        let plan =
            Plan { queues: Queues::None, ..Plan::of(leases.iter().map(|it| (&it.name, None))) };
        let leases = leases.to_vec();
        let renew = move |locks: &mut _, at, _: &mut _| rules::renew_many(locks, &leases, at);
        Ok(self.db.transact(pool, plan, renew).await?.value)
    }

    async fn release_batch(
        &self,
        leases: &[LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> Result<Vec<ReleaseResponse>> {
        let was_waiting =
            leases.iter().filter(|it| self.db.notifier.forget(it.attempt_id)).count() > 0;
        let [lease] = leases else {
            return release(self.db.clone(), leases.to_vec(), tombstone_ttl).await;
        };
        let LeaseRef { name, attempt_id, .. } = lease;
        let mut resent = false;
        match (was_waiting, lease.mode) {
            _ if tombstone_ttl.is_some() => {}
            (true, _) => {
                let dequeue = self.db.connector.sql.dequeue(name, *attempt_id);
                let dequeued = self.db.requests.update(Urgency::High, name, dequeue).await?;
                if !dequeued.value.is_empty() {
                    return Ok(vec![ReleaseResponse::Dequeued]);
                }
                resent = dequeued.resent;
            }
            (false, LockMode::Exclusive) if !self.db.notifier.has_waiters(name) => {
                let released = self.db.release_if_sole(name, *attempt_id).await?;
                if released.value {
                    return Ok(vec![ReleaseResponse::Released]);
                }
                resent = released.resent;
            }
            (false, _) => {}
        }
        let db = self.db.clone();
        let run = move |leases| release(db.clone(), leases, tombstone_ttl);
        let response = self
            .releases
            .submit(&self.db.connector.env, (name.clone(), tombstone_ttl), lease.clone(), run)
            .await?;
        // The first copy of the request may have released the lease.
        Ok(vec![if resent { ReleaseResponse::Released } else { response }])
    }

    async fn list(
        &self,
        prefix: &str,
        mut after: Option<Name>,
        limit: usize,
    ) -> Result<Vec<LockInfo>> {
        let mut locks = Vec::new();
        while locks.len() < limit {
            let page =
                self.db.connector.sql.list_rows(Table::Locks, prefix, after.as_ref(), LIST_PAGE);
            let (LockRows(rows), at) = self.db.read(page).await?;
            after = rows.keys().nth(LIST_PAGE - 1).cloned();
            let (awaited, others): (Vec<_>, Vec<_>) =
                rows.values().partition(|it| it.stored.has_waiters);
            locks.extend(others.iter().map(|row| row.snapshot(at.now)));
            if !awaited.is_empty() {
                let names = awaited.iter().map(|row| row.stored.name.clone()).collect();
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

/// Releases leases and waiters in a transaction.
async fn release(
    db: Database,
    leases: Vec<LeaseRef>,
    tombstone_ttl: Option<Duration>,
) -> Result<Vec<ReleaseResponse>> {
    let attempts = leases.iter().map(|lease| (&lease.name, Some(lease.attempt_id)));
    let plan = Plan { must_be_durable: |_| false, ..Plan::of(attempts) };
    let release = move |locks: &mut _, at, handoffs: &mut _| {
        rules::release_many(locks, &leases, tombstone_ttl, at, handoffs)
    };
    Ok(db.transact(&db.requests, plan, release).await?.value)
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

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            match self.renew_on(&self.renewals, leases).await {
                // A server that accepts no new connections may still serve the existing ones.
                Err(_) if self.db.requests.has_connection() => {
                    self.renew_on(&self.db.requests, leases).await
                }
                result => result,
            }
        })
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
        let ping = self.db.connector.sql.ping();
        Box::pin(async { self.db.requests.read(Urgency::High, ping).await.map(drop) })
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
