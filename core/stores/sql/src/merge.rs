//! Acquires and releases many uncontended locks with one statement, on PostgreSQL.
//!
//! Only requests that would otherwise wait for a connection are merged, so merging adds no delay.
//! A merged statement skips the rows that others have locked, and leaves each request that it does not
//! decide to its own transaction. MySQL has no `RETURNING`, and its `INSERT` cannot skip a row.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_engine::raw::AttemptId;
use leasehold_engine::raw::runtime::Lanes;
use leasehold_engine::{ErrorKind, Name, Result};

use super::database::Database;
use super::driver::Row;
use super::pool::{Response, Urgency};
use super::statements::{LockColumns, Statements, number, unexpected_row};

/// An insert cannot skip a new name that another client is inserting. The merged statement fails
/// instead of waiting any longer for that.
const LIMIT_INSERT_WAIT: &str = "SET LOCAL lock_timeout = '20ms'";

/// How long a cancelled acquire may still wait for a connection in a lane. It passes through two lanes
/// and the pool, and must reach the server before its tombstone expires.
pub(super) const MAX_ACQUIRE_OVERRUN: Duration = Duration::from_secs(2);

/// The requests that wait for the next merged statement of each kind.
pub(super) struct Merged {
    acquires: Lanes<(), NewLease, Option<u64>>,
    releases: Lanes<(), (Name, AttemptId), Response<bool>>,
}

impl Default for Merged {
    fn default() -> Self {
        Self { acquires: Lanes::with_max_overrun(MAX_ACQUIRE_OVERRUN), releases: Lanes::default() }
    }
}

/// An exclusive lease, with the row that it would have if it were granted at time 0.
pub(super) struct NewLease {
    pub(super) name: Name,
    pub(super) attempt_id: AttemptId,
    pub(super) row: LockColumns,
}

impl Database {
    /// Grants a lock if it is unused, in one round trip, and then returns the fencing token.
    pub(super) async fn grant_if_unused(&self, grant: NewLease) -> Result<Option<u64>> {
        if self.should_merge(Urgency::Normal) {
            let db = self.clone();
            let run = move |grants| db.clone().grant_all(grants);
            return self.merged.acquires.submit(&self.connector.env, (), grant, run).await;
        }
        let statements = self.connector.sql.acquire_unused(&grant.name, &grant.row);
        let rows = self.requests.update(Urgency::Normal, &grant.name, statements).await?.value;
        let token = rows.iter().flatten().next();
        token.map(|token| number(token).ok_or_else(unexpected_row)).transpose()
    }

    /// Releases a live lease if its lock has no other records, in one round trip.
    pub(super) async fn release_if_sole(
        &self,
        name: &Name,
        id: AttemptId,
    ) -> Result<Response<bool>> {
        if self.should_merge(Urgency::High) {
            let db = self.clone();
            let lease = (name.clone(), id);
            let run = move |leases| db.clone().release_all(leases);
            return self.merged.releases.submit(&self.connector.env, (), lease, run).await;
        }
        let statements = self.connector.sql.release_sole_holder(name, id);
        let Response { value, resent } =
            self.requests.update(Urgency::High, name, statements).await?;
        Ok(Response { value: !value.is_empty(), resent })
    }

    fn should_merge(&self, urgency: Urgency) -> bool {
        self.connector.sql.postgres && self.requests.is_saturated(urgency)
    }

    /// After a failure, each request is repeated by itself. Its attempt id makes that safe.
    async fn grant_all(self, grants: Vec<NewLease>) -> Result<Vec<Option<u64>>> {
        let response = self.requests.query(self.connector.sql.grant_all(&grants)).await;
        let tokens = response.map(|it| tokens_by_attempt(it.value)).unwrap_or_default();
        Ok(grants.iter().map(|grant| tokens.get(&grant.attempt_id).copied()).collect())
    }

    async fn release_all(self, leases: Vec<(Name, AttemptId)>) -> Result<Vec<Response<bool>>> {
        let statements = self.connector.sql.release_all(&leases);
        let (released, resent) = match self.requests.query_as(Urgency::High, statements).await {
            Ok(Response { value, resent }) => (tokens_by_attempt(value), resent),
            // Any other error is the server's response to a statement that it has rolled back.
            Err(error) => (HashMap::new(), error.kind() == ErrorKind::StoreUnavailable),
        };
        let response = |(_, id): &(_, _)| Response { value: released.contains_key(id), resent };
        Ok(leases.iter().map(response).collect())
    }
}

fn tokens_by_attempt(rows: Vec<Row>) -> HashMap<AttemptId, u64> {
    let parse =
        |row: Row| Some((AttemptId::from_hex(row.first()?.as_ref()?)?, number(row.get(1)?)?));
    rows.into_iter().filter_map(parse).collect()
}

impl Statements {
    /// Like [`acquire_unused`](Self::acquire_unused). It returns each granted attempt with its token.
    fn grant_all(&self, grants: &[NewLease]) -> String {
        let locks = &self.locks;
        let now = self.statement_time;
        let names: Vec<_> = grants.iter().map(|grant| grant.name.clone()).collect();
        let listed: Vec<_> = names.iter().map(|name| self.name(name)).collect();
        // Sorted, so that two clients do not wait for each other.
        let insert = format!(
            "INSERT INTO {locks} (name, last_token, expires_at) SELECT wanted, {now}, 0 \
             FROM unnest(ARRAY[{}]) wanted WHERE NOT EXISTS (SELECT FROM {locks} WHERE name = wanted) \
             ORDER BY wanted ON CONFLICT DO NOTHING",
            listed.join(", ")
        );
        let row = |(NewLease { attempt_id, row, .. }, name): (&NewLease, &String)| {
            let id = attempt_id.to_hex();
            let state = self.text(row.state.as_deref());
            format!("({name}, '{id}', {state}, {})", row.expires_at)
        };
        let rows: Vec<_> = grants.iter().zip(&listed).map(row).collect();
        let update = format!(
            "UPDATE {locks} SET state = new_state, handoffs = NULL, sole_holder = attempt, \
             held_capacity = 0, {} FROM (VALUES {}) request (wanted, attempt, new_state, ttl) \
             WHERE name = wanted AND {} RETURNING attempt, last_token",
            self.start_lease("ttl"),
            rows.join(", "),
            self.unless_locked(&names, &self.is_unused()),
        );
        format!("{}; {LIMIT_INSERT_WAIT}; {}", self.begin(), self.commit(&[insert, update]))
    }

    /// Like [`release_sole_holder`](Self::release_sole_holder). It returns each released attempt with
    /// its token.
    fn release_all(&self, leases: &[(Name, AttemptId)]) -> String {
        let names: Vec<_> = leases.iter().map(|(name, _)| name.clone()).collect();
        let row =
            |(name, id): &(Name, AttemptId)| format!("({}, '{}')", self.name(name), id.to_hex());
        let rows: Vec<_> = leases.iter().map(row).collect();
        let update = format!(
            "UPDATE {} SET {} FROM (VALUES {}) request (wanted, attempt) \
             WHERE name = wanted AND sole_holder = attempt AND {} RETURNING attempt, last_token",
            self.locks,
            self.end_lease(),
            rows.join(", "),
            self.unless_locked(&names, &format!("expires_at > {}", self.statement_time)),
        );
        format!("{}; {}", self.begin(), self.commit(&[update]))
    }

    /// Matches the rows of `names` that meet `condition` and that no other transaction has locked, not
    /// even for a holder's check.
    fn unless_locked(&self, names: &[Name], condition: &str) -> String {
        format!(
            "name = ANY (ARRAY(SELECT name FROM {} WHERE {} AND {condition} FOR UPDATE SKIP LOCKED))",
            self.locks,
            self.name_in(names)
        )
    }
}
