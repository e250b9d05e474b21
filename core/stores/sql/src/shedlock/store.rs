//! Implements [`QueueBackend`] with one transaction per lock and request.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold_engine::raw::queue::{AcquireResponse, BackendListener, QueueBackend, rules};
use leasehold_engine::raw::runtime::Lanes;
use leasehold_engine::raw::{
    AcquireRequest, BatchMode, BootTime, InspectQuery, LeaseRef, ReleaseResponse, RenewResponse,
    TransferRequest, isolate_failures,
};
use leasehold_engine::{
    BoxFuture, Capabilities, Error, Finding, ForceReleaseOptions, ForceReleaseResult, LockInfo,
    LostReason, Name, Result,
};

use super::row::ShedLockRow;
use super::statements::ShedLockStatements;
use super::table::{lookup_sql, only_candidate};
use crate::columns::unexpected_row;
use crate::connector::{Connector, Role};
use crate::diagnose::diagnose;
use crate::driver::Row;
use crate::pool::Pool;
use crate::renew::renew_separately;
use crate::request::{Request, Urgency};
use crate::script::Script;
use crate::store::FAULT_TOLERANCE;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The width of the `name` column. MySQL can be configured to truncate longer values silently.
const MAX_NAME_CHARS: usize = 64;

pub(crate) struct ShedLockStore {
    connector: Arc<Connector>,
    requests: Arc<Pool>,
    /// These connections are driven by the watchdog thread.
    renewals: Arc<Pool>,
    /// The table has no tombstones, so a cancelled attempt's release must not overtake its request.
    /// This also leaves a blocked row with one request for all its pollers.
    acquires: Lanes<Name, Option<Script>, Vec<Row>>,
    capabilities: Capabilities,
    /// The table's qualified name, once a lookup has found it.
    found_table: OnceLock<String>,
}

impl ShedLockStore {
    pub(crate) fn new(connector: Arc<Connector>) -> Self {
        let mut capabilities = Capabilities::minimal("shedlock", FAULT_TOLERANCE);
        capabilities.transfer = true;
        capabilities.listing = true;
        let [requests, renewals] =
            [Role::Requests, Role::Renewals].map(|role| Pool::new(&connector, role));
        Self {
            connector,
            requests,
            renewals,
            acquires: Lanes::default(),
            capabilities,
            found_table: OnceLock::new(),
        }
    }

    /// Returns the statements for the table, which is first looked up on `pool` if necessary.
    async fn sql_on(&self, pool: &Arc<Pool>) -> Result<ShedLockStatements<'_>> {
        let sql = &self.connector.sql;
        if self.found_table.get().is_none()
            && let Some(lookup) = lookup_sql(&sql.url)
            && let Some(table) =
                only_candidate(&sql.url, pool.read(Urgency::Normal, lookup).await?)?
        {
            let _ = self.found_table.set(table);
        }
        Ok(ShedLockStatements { sql, table: self.found_table.get().unwrap_or(&sql.locks) })
    }

    async fn sql(&self) -> Result<ShedLockStatements<'_>> {
        self.sql_on(&self.requests).await
    }

    async fn query(&self, script: Script) -> Result<Vec<ShedLockRow>> {
        ShedLockRow::parse_all(self.requests.query(Request::new(script)).await?.value)
    }

    async fn read(&self, sql: String) -> Result<Vec<ShedLockRow>> {
        ShedLockRow::parse_all(self.requests.read(Urgency::Normal, sql).await?)
    }

    /// Runs `statements`, if there are any, after this client's earlier acquires of `name`.
    async fn in_turn(&self, name: &Name, statements: Option<Script>) -> Result<Vec<Row>> {
        let pool = Arc::clone(&self.requests);
        let run = move |batch: Vec<Option<Script>>| {
            let pool = Arc::clone(&pool);
            async move {
                let mut results = Vec::new();
                for statements in batch {
                    results.push(match statements {
                        Some(statements) => pool.query(Request::new(statements)).await?.value,
                        None => Vec::new(),
                    });
                }
                Ok(results)
            }
        };
        self.acquires.submit(&self.connector.env, name.clone(), statements, run).await
    }

    /// Takes the lock unless another attempt holds it, and returns its row.
    async fn take_if_free(&self, request: &AcquireRequest) -> Result<ShedLockRow> {
        let sql = self.sql().await?;
        let seen = match self.read(sql.read(&request.name)).await?.pop() {
            Some(row) if row.is_held() && !row.is_held_by(request.attempt_id) => return Ok(row),
            seen => seen,
        };
        let rows = self.in_turn(&request.name, Some(sql.acquire(request, seen.as_ref()))).await?;
        ShedLockRow::parse_all(rows)?.pop().ok_or_else(unexpected_row)
    }

    async fn acquire_one(&self, request: &AcquireRequest) -> Result<AcquireResponse> {
        let row = self.take_if_free(request).await?;
        Ok(match request.wait {
            _ if row.attempt == Some(request.attempt_id) => {
                let granted_ttl = request.ttl + request.lock_delay;
                AcquireResponse::Granted { fencing_token: 0, granted_ttl }
            }
            Some(wait) => {
                let delay = self.connector.env.jitter(POLL_INTERVAL).min(wait.heartbeat_interval);
                let retry_after = delay.min(row.remaining + Duration::from_millis(1));
                AcquireResponse::Queued { is_head: false, retry_after }
            }
            None => AcquireResponse::Busy { holder: Some(row.current_holder()) },
        })
    }

    async fn renew_one(&self, lease: &LeaseRef) -> Result<RenewResponse> {
        let renew = async {
            let script = self.sql_on(&self.renewals).await?.renew(lease);
            self.renewals.query(Request::urgent(script)).await
        };
        let rows = match renew.await {
            // A server that accepts no new connections may still serve the existing ones.
            Err(_) if self.requests.has_connection() => {
                self.query(self.sql().await?.renew(lease)).await?
            }
            response => ShedLockRow::parse_all(response?.value)?,
        };
        Ok(match rows.last() {
            Some(row) if row.is_held_by(lease.attempt_id) => {
                RenewResponse::Renewed { granted_ttl: lease.ttl + lease.lock_delay }
            }
            Some(row) if row.is_held() => RenewResponse::Lost(LostReason::Superseded),
            Some(row) if row.attempt == Some(lease.attempt_id) => {
                RenewResponse::Lost(LostReason::Expired)
            }
            _ => RenewResponse::Lost(LostReason::Revoked),
        })
    }

    async fn release_one(&self, lease: &LeaseRef, in_doubt: bool) -> Result<ReleaseResponse> {
        if in_doubt {
            self.in_turn(&lease.name, None).await?;
        }
        let request = Request::urgent(self.sql().await?.release(lease)).on_lock(&lease.name);
        let response = self.requests.query(request).await?;
        let rows = ShedLockRow::parse_all(response.value)?;
        let held = rows.first().is_some_and(|before| before.is_held_by(lease.attempt_id));
        // The first copy of the request may have released the lease.
        Ok(if held || response.resent {
            ReleaseResponse::Released
        } else {
            ReleaseResponse::NotHeld
        })
    }

    /// Filters and sorts here, because the column's collation may differ from the order of names.
    async fn list(&self, prefix: &str, after: Option<&Name>, limit: u32) -> Result<Vec<LockInfo>> {
        let mut rows = self.read(self.sql().await?.read_held()).await?;
        let after = after.map_or("", Name::as_str);
        rows.retain(|row| row.name.starts_with(prefix) && row.name.as_str() > after);
        rows.sort_by(|a, b| a.name.cmp(&b.name));
        let snapshot = |row: ShedLockRow| {
            Some(ShedLockRow::snapshot(&Name::new(row.name.clone()).ok()?, Some(row)))
        };
        Ok(rows.into_iter().filter_map(snapshot).take(limit as usize).collect())
    }

    fn validate(&self, requests: &[AcquireRequest], mode: BatchMode) -> Result<()> {
        self.capabilities.ensure_supported(requests)?;
        requests.iter().try_for_each(|AcquireRequest { name, wait, .. }| match mode {
            _ if name.as_str().chars().count() > MAX_NAME_CHARS => {
                Err(Error::invalid_input(format!(
                    "the name of lock {name} is too long: ShedLock's table allows \
                     {MAX_NAME_CHARS} characters"
                )))
            }
            BatchMode::Atomic if wait.is_some() => Err(rules::atomic_batch_wait_error(name)),
            BatchMode::Atomic if requests.len() > 1 => {
                Err(self.capabilities.unsupported("atomic batches", name))
            }
            BatchMode::Convert => {
                Err(self.capabilities.unsupported("changing a lease's mode", name))
            }
            _ => Ok(()),
        })
    }
}

impl QueueBackend for ShedLockStore {
    fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        mode: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>> {
        Box::pin(async move {
            self.validate(requests, mode)?;
            try_join_all(requests.iter().map(|request| self.acquire_one(request))).await
        })
    }

    fn renew<'a>(&'a self, leases: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>> {
        Box::pin(async move {
            let env = &self.connector.env;
            let leases_left = Vec::from_iter(leases);
            let results = renew_separately(env, &leases_left, None, |it| self.renew_one(it)).await;
            isolate_failures(env, leases, results, RenewResponse::Failed)
        })
    }

    fn release<'a>(
        &'a self,
        leases: &'a [LeaseRef],
        tombstone_ttl: Option<Duration>,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>> {
        Box::pin(async move {
            let release = |lease| self.release_one(lease, tombstone_ttl.is_some());
            let results = join_all(leases.iter().map(release)).await;
            isolate_failures(&self.connector.env, leases, results, ReleaseResponse::Failed)
        })
    }

    fn transfer<'a>(&'a self, request: &'a TransferRequest) -> BoxFuture<'a, Result<Option<u64>>> {
        Box::pin(async move {
            let after = self.query(self.sql().await?.transfer(request)).await?.pop();
            Ok(after.filter(|row| row.is_held_by(request.to.attempt_id)).map(|_| 0))
        })
    }

    fn inspect<'a>(&'a self, query: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>> {
        match query {
            InspectQuery::Name(name) => Box::pin(async move {
                let row = self.read(self.sql().await?.read(name)).await?.pop();
                Ok(vec![ShedLockRow::snapshot(name, row)])
            }),
            InspectQuery::Prefix { prefix, after, limit } => {
                Box::pin(self.list(prefix, after.as_ref(), *limit))
            }
        }
    }

    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        options: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>> {
        Box::pin(async move {
            if options.fencing_token.is_some() {
                return Err(self.capabilities.unsupported("fencing tokens", name));
            }
            // A transaction would create the table, with an operator as its owner.
            let sql = self.sql().await?;
            let Some(seen) = self.read(sql.read(name)).await?.pop() else {
                return Ok(ForceReleaseResult::NotHeld);
            };
            let rows = self.query(sql.force_release(name, &seen, options.foreign)).await?;
            let is_target =
                |row: &ShedLockRow| row.is_held() && row.locked_at_us == seen.locked_at_us;
            match rows.into_iter().next().filter(is_target) {
                None => Ok(ForceReleaseResult::NotHeld),
                Some(row) if row.attempt.is_none() && !options.foreign => {
                    Err(Error::invalid_input(format!(
                        "cannot force-release lock {name}: ShedLock holds it and would not notice; \
                         to release it anyway, repeat the call with the `foreign` option"
                    )))
                }
                Some(ShedLockRow { client_info, .. }) => {
                    Ok(ForceReleaseResult::released(None, client_info))
                }
            }
        })
    }

    fn subscribe(&self, _: Weak<dyn BackendListener>) {}

    fn last_response_at(&self) -> BootTime {
        self.requests.last_response_at()
    }

    fn ping(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { self.requests.ping(&[self.sql().await?.table]).await })
    }

    fn diagnose<'a>(&'a self, findings: &'a mut Vec<Finding>) -> BoxFuture<'a, Result<()>> {
        Box::pin(diagnose(&self.connector, findings))
    }

    fn close(&self) {
        self.requests.close();
        self.renewals.close();
    }
}

impl Drop for ShedLockStore {
    fn drop(&mut self) {
        self.close();
    }
}
