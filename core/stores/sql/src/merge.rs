//! Acquires and releases many uncontended locks with one statement, on PostgreSQL.
//!
//! Only requests that would otherwise wait for a connection are merged, so merging adds no delay.
//! A merged statement skips the rows that others have locked, and leaves each request that it does not
//! decide to requests of its own. MySQL has no `RETURNING`, and its `INSERT` cannot skip a row.

use std::collections::{HashMap, HashSet};
use std::slice::from_ref;
use std::time::Duration;

use leasehold_engine::Result;
use leasehold_engine::raw::runtime::Lanes;
use leasehold_engine::raw::{AcquireRequest, LeaseRef};

use super::acquire::parse_grants;
use super::database::Database;
use super::release::parse_attempts;
use super::request::{Patience, Request, Response, Urgency};

/// How long a cancelled acquire may still wait for a connection in a lane. It passes through two lanes
/// and the pool, and must reach the server before its tombstone expires.
pub(super) const MAX_ACQUIRE_OVERRUN: Duration = Duration::from_secs(2);

/// The requests that wait for the next merged statement of each kind.
pub(super) struct Merged {
    acquires: Lanes<(), AcquireRequest, Option<u64>>,
    releases: Lanes<(), LeaseRef, Response<bool>>,
}

impl Default for Merged {
    fn default() -> Self {
        Self { acquires: Lanes::with_max_overrun(MAX_ACQUIRE_OVERRUN), releases: Lanes::default() }
    }
}

impl Database {
    /// Grants an exclusive lock if it is unused, and then returns the fencing token.
    pub(super) async fn grant_if_unused(&self, request: &AcquireRequest) -> Result<Option<u64>> {
        if self.should_merge(Urgency::Normal) {
            let db = self.clone();
            let run = move |requests| db.clone().grant_all(requests);
            return self
                .merged
                .acquires
                .submit(&self.connector.env, (), request.clone(), run)
                .await;
        }
        let script = self.connector.sql.grant_unused(from_ref(request));
        let rows =
            self.requests.query(Request::acquire(script).on_lock(&request.name)).await?.value;
        Ok(parse_grants(&rows).remove(&request.attempt_id))
    }

    /// Releases a live exclusive lease if nobody waits for its lock.
    pub(super) async fn release_if_unawaited(&self, lease: &LeaseRef) -> Result<Response<bool>> {
        if self.should_merge(Urgency::High) {
            let db = self.clone();
            let run = move |leases| db.clone().release_all(leases);
            return self.merged.releases.submit(&self.connector.env, (), lease.clone(), run).await;
        }
        let script = self.connector.sql.release_unawaited(from_ref(lease));
        let Response { value, resent } =
            self.requests.query(Request::urgent(script).on_lock(&lease.name)).await?;
        Ok(Response { value: !value.is_empty(), resent })
    }

    fn should_merge(&self, urgency: Urgency) -> bool {
        self.connector.sql.postgres && self.requests.is_saturated(urgency)
    }

    /// If the server rejects the statement, each request is repeated by itself.
    async fn grant_all(self, requests: Vec<AcquireRequest>) -> Result<Vec<Option<u64>>> {
        let script = self.connector.sql.grant_unused(&requests);
        // An insert cannot skip a new name that another client is inserting.
        let request = Request { patience: Patience::Brief, ..Request::acquire(script) };
        let tokens = match self.requests.query(request).await {
            Ok(response) => parse_grants(&response.value),
            Err(failed) if failed.is_in_doubt() => return Err(failed.error),
            Err(_) => HashMap::new(),
        };
        Ok(requests.iter().map(|request| tokens.get(&request.attempt_id).copied()).collect())
    }

    async fn release_all(self, leases: Vec<LeaseRef>) -> Result<Vec<Response<bool>>> {
        let script = self.connector.sql.release_unawaited(&leases);
        let request = Request { patience: Patience::Brief, ..Request::urgent(script) };
        let (released, resent) = match self.requests.query(request).await {
            Ok(Response { value, resent }) => (parse_attempts(&value), resent),
            Err(failed) => (HashSet::new(), failed.is_in_doubt()),
        };
        let response =
            |it: &LeaseRef| Response { value: released.contains(&it.attempt_id), resent };
        Ok(leases.iter().map(response).collect())
    }
}
