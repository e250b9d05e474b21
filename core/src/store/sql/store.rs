//! Implements [`QueueBackend`] with one transaction per request.

use std::collections::BTreeSet;
use std::slice::from_ref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::SqlUrl;
use super::connector::{Connector, Role};
use super::driver::{Failure, SqlError};
use super::lock_row::{LockRow, LockRows};
use super::notify::{Notifier, grant_message};
use super::pool::{Pool, Response};
use super::statements::{StoredRow, Table, number, unexpected_row};
use crate::store::memory::MemoryLockTable;
use crate::store::queue::rules::{self, HandOff, Transaction};
use crate::store::queue::{AcquireResponse, BackendListener, QueueBackend};
use crate::store::{
    AcquireRequest, BatchMode, Capabilities, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, InspectQuery, KvStore, LeaseRef, LockInfo, LockMode, ReleaseResponse,
    RenewResponse, ResizeRequest, ResizeResponse, TransferRequest, WaitEdge, WaitForGraph,
};
use crate::sys::{BootTime, BoxFuture, Env, Timestamp};
use crate::{Error, ErrorKind, Name, Owner, Result};

/// A client deletes unused rows once in this many locks or entries that it requests.
const SWEEP_INTERVAL: usize = 5000;
const LIST_PAGE: usize = 200;
pub(super) const FAULT_TOLERANCE: FaultTolerance =
    FaultTolerance { holder_crash: true, store_restart: true, clock_step: false };

/// One client's access to the locks in a PostgreSQL, MySQL or MariaDB database.
pub struct SqlStore {
    pub(super) connector: Arc<Connector>,
    pub(super) requests: Arc<Pool>,
    /// These connections are driven by the watchdog thread.
    renewals: Arc<Pool>,
    pub(super) notifier: Arc<Notifier>,
    capabilities: Capabilities,
    /// Replaces `capabilities` if notifications are off or do not arrive.
    polling_capabilities: Capabilities,
    request_count: AtomicUsize,
}

impl SqlStore {
    /// Creates the store for `url`. It connects on its first request.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if the URL has `dialect=shedlock`.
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
        let (env, store) = (&connector.env, connector.sql.url.dialect.name());
        let requests = Pool::new(&connector, Role::Requests);
        let capabilities = Capabilities {
            // Concurrent requests use different connections.
            ordered_requests: false,
            // `NOTIFY` does not report whether a client is listening.
            skips_dead_waiters: false,
            ..Capabilities::of_queue_store(store, false, FAULT_TOLERANCE)
        };
        Self {
            renewals: Pool::new(&connector, Role::Renewals),
            notifier: Notifier::new(&connector, &requests),
            polling_capabilities: Capabilities { push: false, ..capabilities },
            capabilities,
            // A random start lets short-lived clients do their share of the sweeps.
            request_count: AtomicUsize::new(
                u128::from_be_bytes(*env.attempt_id().as_bytes()) as usize
            ),
            connector,
            requests,
        }
    }

    /// Deletes rows that have been unused for an hour. Clients do this by themselves from time to time.
    ///
    /// # Errors
    /// Any store error.
    pub fn sweep(&self) -> impl Future<Output = Result<()>> + use<> {
        let statements = [Table::Locks, Table::Kv].map(|table| self.connector.sql.sweep(table));
        let pool = Arc::clone(&self.requests);
        async move { pool.query(statements.join("; ")).await.map(drop) }
    }

    /// Drops the tables, for tests that must leave nothing behind.
    #[doc(hidden)]
    pub async fn drop_tables(&self) -> Result<()> {
        let url = &self.connector.sql.url;
        let statement = format!("DROP TABLE IF EXISTS {}, {}", url.table("locks"), url.table("kv"));
        self.requests.query(statement).await.map(drop)
    }

    /// Returns whether PostgreSQL notifies this client. It subscribes when it first has to wait.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        self.notifier.channel() != 0
    }

    pub(super) fn sweep_occasionally(&self) {
        if self.request_count.fetch_add(1, Ordering::Relaxed).is_multiple_of(SWEEP_INTERVAL) {
            let sweep = self.sweep();
            self.connector.env.spawn(Box::pin(async { drop(sweep.await) }));
        }
    }

    /// Runs `operation` on the locks `names` in one transaction, and notifies its hand-offs.
    ///
    /// A result that `must_be_durable` is committed even if nothing has changed. It may rest on an
    /// earlier commit that is visible although the synchronous standby never received it.
    async fn transact<'a, T: Send + 'static>(
        &self,
        pool: &Arc<Pool>,
        names: impl Iterator<Item = &'a Name>,
        must_be_durable: fn(&T) -> bool,
        operation: impl Fn(&mut LockRows, Timestamp, &mut Vec<HandOff>) -> Result<T>
        + Send
        + Sync
        + 'static,
    ) -> Result<Response<T>> {
        let names: Vec<_> = names.cloned().collect::<BTreeSet<_>>().into_iter().collect();
        if names.is_empty() {
            let value = operation(&mut LockRows(Default::default()), TIME_ZERO, &mut Vec::new())?;
            return Ok(Response { value, resent: false });
        }
        let (connector, own_channel) = (Arc::clone(&self.connector), self.notifier.own_channel);
        let first = connector.sql.lock_rows(Table::Locks, &names);
        let decide = move |rows| {
            let (sql, (rows, at)) = (&connector.sql, StoredRow::parse_all(rows)?);
            if rows.len() != names.len() {
                return Err(row_was_deleted());
            }
            let rows = rows.into_iter().map(|row| Ok((row.name.clone(), LockRow::load(row, at)?)));
            let (mut locks, mut handoffs) = (LockRows(rows.collect::<Result<_>>()?), Vec::new());
            let value = operation(&mut locks, at, &mut handoffs)?;
            let mut writes = Vec::new();
            for (name, row) in &mut locks.0 {
                writes.extend(row.changes(at.now)?.map(|columns| sql.write_lock(name, &columns)));
            }
            let remote = handoffs.iter().filter(|it| ![0, own_channel].contains(&it.channel));
            writes.extend(
                remote.map(|it| {
                    sql.notify(it.channel, &grant_message(it.attempt_id, it.fencing_token))
                }),
            );
            let end = if must_be_durable(&value) { sql.commit(&writes) } else { sql.end(&writes) };
            Ok(((value, handoffs), Some(end)))
        };
        let Response { value: (value, handoffs), resent } = pool.transact(first, decide).await?;
        for handoff in handoffs {
            self.notifier.dispatch(&grant_message(handoff.attempt_id, handoff.fencing_token));
        }
        Ok(Response { value, resent })
    }

    /// Runs `operation` on one lock.
    async fn transact_one<T: Send + 'static>(
        &self,
        name: &Name,
        operation: impl Fn(&mut MemoryLockTable<'_>, Timestamp, &mut Vec<HandOff>) -> Result<T>
        + Send
        + Sync
        + 'static,
    ) -> Result<T> {
        let owned = name.clone();
        let on_table = move |locks: &mut LockRows, at, handoffs: &mut _| {
            operation(&mut locks.rows(&owned), at, handoffs)
        };
        Ok(self.transact(&self.requests, std::iter::once(name), |_| true, on_table).await?.value)
    }

    pub(super) async fn read(&self, sql: String) -> Result<(Vec<StoredRow>, Timestamp)> {
        StoredRow::parse_all(self.requests.query(sql).await?.value)
    }

    /// Tries to acquire an unused lock in one round trip.
    async fn acquire_unused(&self, request: &AcquireRequest) -> Result<Option<AcquireResponse>> {
        let mut row = LockRow::unused(&request.name);
        let response = rules::acquire(
            &mut row.records.rows(&request.name),
            request,
            0,
            TIME_ZERO,
            &mut Vec::new(),
        )?;
        let (AcquireResponse::Granted { granted_ttl, .. }, Some(columns)) =
            (response, row.changes(TIME_ZERO.now)?)
        else {
            return Ok(None);
        };
        let rows = self
            .requests
            .query(self.connector.sql.acquire_unused(&request.name, &columns))
            .await?
            .value;
        let token =
            rows.iter().flatten().next().map(|token| number(token).ok_or_else(unexpected_row));
        Ok(token
            .transpose()?
            .map(|fencing_token| AcquireResponse::Granted { fencing_token, granted_ttl }))
    }

    async fn acquire_batch(
        &self,
        requests: &[AcquireRequest],
        mode: BatchMode,
    ) -> Result<Vec<AcquireResponse>> {
        self.capabilities.ensure_supported(requests)?;
        let is_new = |request: &&AcquireRequest| !self.notifier.is_waiting(request.attempt_id);
        requests.iter().filter(is_new).for_each(|_| self.sweep_occasionally());
        if let ([request], BatchMode::Independent) = (requests, mode)
            && (request.mode, request.token_count()) == (LockMode::Exclusive, 1)
            && is_new(&request)
            && let Some(response) = self.acquire_unused(request).await?
        {
            return Ok(vec![response]);
        }
        let (channel, owned) = (self.notifier.channel(), requests.to_vec());
        self.notifier.on_requests(requests, channel);
        let acquire = move |locks: &mut _, at, handoffs: &mut _| {
            rules::acquire_many(locks, &owned, mode, channel, at, handoffs)
        };
        let names = requests.iter().map(|request| &request.name);
        let has_grant = |responses: &Vec<_>| {
            responses.iter().any(|response| matches!(response, AcquireResponse::Granted { .. }))
        };
        let mut responses = self.transact(&self.requests, names, has_grant, acquire).await?.value;
        for (request, response) in requests.iter().zip(&mut responses) {
            self.notifier.on_response(request.attempt_id, response);
        }
        Ok(responses)
    }

    async fn renew_on(&self, pool: &Arc<Pool>, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        let owned = leases.to_vec();
        let renew = move |locks: &mut _, at, _: &mut _| rules::renew_many(locks, &owned, at);
        Ok(self
            .transact(pool, leases.iter().map(|lease| &lease.name), |_| true, renew)
            .await?
            .value)
    }

    async fn release_batch(
        &self,
        leases: &[LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> Result<Vec<ReleaseResponse>> {
        leases.iter().for_each(|lease| self.notifier.forget(lease.attempt_id));
        let mut resent = false;
        if let ([lease @ LeaseRef { mode: LockMode::Exclusive, .. }], None) =
            (leases, tombstone_ttl)
        {
            let response = self
                .requests
                .query(self.connector.sql.release_sole_holder(&lease.name, lease.attempt_id))
                .await?;
            if !response.value.is_empty() {
                return Ok(vec![ReleaseResponse::Released]);
            }
            resent = response.resent;
        }
        let owned = leases.to_vec();
        let release = move |locks: &mut _, at, handoffs: &mut _| {
            rules::release_many(locks, &owned, tombstone_ttl, at, handoffs)
        };
        let names = leases.iter().map(|lease| &lease.name);
        match self.transact(&self.requests, names, |_| false, release).await?.value {
            // The first copy of the request may have released the lease.
            _ if resent => Ok(vec![ReleaseResponse::Released]),
            responses => Ok(responses),
        }
    }

    async fn list(
        &self,
        prefix: &str,
        mut after: Option<Name>,
        limit: usize,
    ) -> Result<Vec<LockInfo>> {
        let mut locks = Vec::new();
        while locks.len() < limit {
            let (rows, at) = self
                .read(self.connector.sql.list_rows(Table::Locks, prefix, after.as_ref(), LIST_PAGE))
                .await?;
            after = rows.get(LIST_PAGE - 1).map(|row| row.name.clone());
            for row in rows {
                locks.extend(
                    Some(snapshot(LockRow::load(row, at)?, at)).filter(LockInfo::is_in_use),
                );
            }
            if after.is_none() {
                break;
            }
        }
        locks.truncate(limit);
        Ok(locks)
    }
}

const TIME_ZERO: Timestamp = Timestamp { now: BootTime::from_nanos(0), wall_us: 0 };

fn snapshot(row: LockRow, at: Timestamp) -> LockInfo {
    row.records.snapshot(&row.stored.name, at.now)
}

/// A sweep can delete a row just before a transaction locks it. The transaction is then repeated.
pub(super) fn row_was_deleted() -> SqlError {
    let error =
        Error::new(ErrorKind::StoreUnavailable, "a row was deleted while it was being locked");
    SqlError { failure: Failure::Conflict, error }
}

impl QueueBackend for SqlStore {
    fn capabilities(&self) -> &Capabilities {
        if self.notifier.always_polls() { &self.polling_capabilities } else { &self.capabilities }
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(self.acquire_batch(requests, mode))
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            match self.renew_on(&self.renewals, leases).await {
                // A server that accepts no new connections may still serve the existing ones.
                Err(_) if self.requests.has_idle_connection() => {
                    self.renew_on(&self.requests, leases).await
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
        Box::pin(self.transact_one(&request.to.name, move |table, at, handoffs| {
            rules::transfer(table, &owned, at, handoffs)
        }))
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        match query {
            InspectQuery::Name(name) => Box::pin(async move {
                let (mut rows, at) =
                    self.read(self.connector.sql.read_rows(Table::Locks, from_ref(name))).await?;
                let row = rows
                    .pop()
                    .map_or_else(|| Ok(LockRow::unused(name)), |row| LockRow::load(row, at))?;
                Ok(vec![snapshot(row, at)])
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
        Box::pin(self.transact_one(name, move |table, at, handoffs| {
            rules::force_release(table, &options, at, handoffs)
        }))
    }

    fn resize<'a>(
        &'a self,
        name: &'a Name,
        request: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        Box::pin(async move {
            self.capabilities.ensure_resizable(name, request)?;
            let request = *request;
            self.transact_one(name, move |table, at, handoffs| {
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
        let _ = self.notifier.listener.set(listener);
    }

    fn last_response_at(&self) -> BootTime {
        self.requests.last_response_at()
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { self.requests.query(self.connector.sql.ping()).await.map(drop) })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(super::diagnose::diagnose(&self.connector, findings))
    }

    fn close(&self) {
        self.notifier.closed.cancel();
        self.requests.close();
        self.renewals.close();
    }
}

impl WaitForGraph for SqlStore {
    fn edges(&self, owner: Owner) -> BoxFuture<'_, Result<Vec<WaitEdge>>> {
        Box::pin(async move {
            let ((rows, at), mut edges) =
                (self.read(self.connector.sql.awaited_locks(owner)).await?, Vec::new());
            for row in rows {
                edges.extend(LockRow::load(row, at)?.records.wait_edges(owner, at.now));
            }
            Ok(edges)
        })
    }
}

impl Drop for SqlStore {
    fn drop(&mut self) {
        self.close();
    }
}
