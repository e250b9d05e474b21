//! Renews leases, so that a row that another session has locked costs no other lease its renewal.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{join_all, select_ok};
use futures_util::stream::FuturesUnordered;
use leasehold_engine::raw::queue::rules;
use leasehold_engine::raw::runtime::timeout_at;
use leasehold_engine::raw::{AttemptId, BootTime, Env, LeaseRef, RenewResponse, isolate_failures};
use leasehold_engine::{Error, ErrorKind, LockMode, Result};

use super::acquire::parse_grants;
use super::columns::{attempt, micros, number, unexpected_row};
use super::database::{Database, Plan, Queues};
use super::driver::Row;
use super::pool::Pool;
use super::request::Request;

/// A batch waits for its slowest lease for a part of the shortest ttl, and at most [`MAX_GRACE`], after
/// the previous response.
const GRACE_DIVISOR: u32 = 12;
const MAX_GRACE: Duration = Duration::from_millis(250);
/// After this long without a connection of its own, a renewal also tries those for requests.
const FALLBACK_DELAY: Duration = Duration::from_secs(1);

impl Database {
    /// A server may still serve the open connections while it accepts no new ones, and a slow one needs
    /// several response times for each.
    pub(super) async fn renew_on_either_pool(
        &self,
        own: &Arc<Pool>,
        leases: &[LeaseRef],
    ) -> Result<Vec<RenewResponse>> {
        let env = &self.connector.env;
        let fall_back_at =
            if own.has_idle_connection() { BootTime::NEVER } else { env.now() + FALLBACK_DELAY };
        let mut renewal = Box::pin(self.renew(own, leases));
        let result = timeout_at(env, fall_back_at, &mut renewal).await;
        let fallback = || Box::pin(self.renew(&self.requests, leases));
        match result {
            Some(Err(_)) if self.requests.has_connection() => fallback().await,
            None if self.requests.has_connection() => Ok(select_ok([renewal, fallback()]).await?.0),
            None => renewal.await,
            Some(result) => result,
        }
    }

    /// Extends a batch with one statement per table, which skips locked rows. Each lease that it has not
    /// extended is then renewed by itself.
    async fn renew(&self, pool: &Arc<Pool>, leases: &[LeaseRef]) -> Result<Vec<RenewResponse>> {
        if let [lease] = leases {
            return Ok(vec![self.renew_one(pool, lease).await?]);
        }
        let env = &self.connector.env;
        let sent = env.now();
        let (exclusive, shared): (Vec<_>, Vec<_>) =
            leases.iter().partition(|lease| lease.mode == LockMode::Exclusive);
        let batches = [exclusive, shared];
        let batches = batches.iter().filter(|batch| batch.len() > 1);
        let mut extended = HashMap::new();
        for tokens in join_all(batches.map(|batch| self.extend(pool, batch, None))).await {
            extended.extend(tokens?);
        }
        let is_extended = |lease: &LeaseRef| extended.contains_key(&lease.attempt_id);
        let rest: Vec<_> = leases.iter().filter(|lease| !is_extended(lease)).collect();
        let response_time = (!extended.is_empty()).then(|| env.now().since(sent));
        let rest = renew_separately(env, &rest, response_time, |it| self.renew_one(pool, it));
        let mut rest = rest.await.into_iter();
        let result =
            |lease| if is_extended(lease) { Some(Ok(renewed(lease))) } else { rest.next() };
        isolate_failures(env, leases, leases.iter().filter_map(result), RenewResponse::Failed)
    }

    /// Only the state machine can tell why a lease was lost.
    async fn renew_one(&self, pool: &Arc<Pool>, lease: &LeaseRef) -> Result<RenewResponse> {
        if self.extend(pool, &[lease], None).await?.contains_key(&lease.attempt_id) {
            return Ok(renewed(lease));
        }
        let plan = Plan { queues: Queues::None, ..Plan::of([(&lease.name, None)]) };
        let leases = [lease.clone()];
        let renew = move |locks: &mut _, at, _: &mut _| rules::renew_many(locks, &leases, at);
        Ok(self.transact(pool, plan, renew).await?.value[0])
    }

    /// Runs [`Statements::extend`](super::statements::Statements::extend), and returns the tokens of
    /// the leases that it has extended.
    ///
    /// It takes no row's mutex: a second try must not wait for the first, whose connection may be dead.
    pub(super) async fn extend(
        &self,
        pool: &Arc<Pool>,
        leases: &[&LeaseRef],
        mode: Option<LockMode>,
    ) -> Result<HashMap<AttemptId, u64>> {
        let sql = &self.connector.sql;
        let rows = pool.query(Request::urgent(sql.extend(leases, mode))).await?.value;
        if sql.postgres {
            return Ok(parse_grants(&rows));
        }
        let start = rows.first().and_then(|row| number(row.first()?)).ok_or_else(unexpected_row)?;
        let required_expiry =
            |lease: &&LeaseRef| (lease.attempt_id, start + micros(lease.ttl + lease.lock_delay));
        let required: HashMap<_, _> = leases.iter().map(required_expiry).collect();
        let if_extended = |row: &Row| {
            let [id, token, until] = &row[..] else { return None };
            let id = attempt(id)?;
            (number(until)? >= *required.get(&id)?).then_some((id, number(token)?))
        };
        Ok(rows.iter().filter_map(if_extended).collect())
    }
}

fn renewed(lease: &LeaseRef) -> RenewResponse {
    RenewResponse::Renewed { granted_ttl: lease.ttl + lease.lock_delay }
}

/// Renews each of `leases` with its own request. Those that lag far behind the others fail, because
/// the holders learn of no renewal until this returns. `response_time` is that of an earlier request of
/// the same batch.
pub(super) async fn renew_separately<'a, F: Future<Output = Result<RenewResponse>>>(
    env: &Env,
    leases: &[&'a LeaseRef],
    mut response_time: Option<Duration>,
    renew: impl Fn(&'a LeaseRef) -> F,
) -> Vec<Result<RenewResponse>> {
    let sent = env.now();
    let grace = leases.iter().map(|lease| lease.ttl / GRACE_DIVISOR).fold(MAX_GRACE, Ord::min);
    let mut pending = FuturesUnordered::new();
    let mut results = Vec::new();
    for (index, &lease) in leases.iter().enumerate() {
        let renewal = renew(lease);
        pending.push(async move { (index, renewal.await) });
        let message = format!("the row of lock {} is locked by another session", lease.name);
        results.push(Err(Error::new(ErrorKind::StoreUnavailable, message)));
    }
    loop {
        // A lost lease takes three round trips.
        let deadline = response_time.map_or(BootTime::NEVER, |it| env.now() + it * 3 + grace);
        let Some(Some((index, result))) = timeout_at(env, deadline, pending.next()).await else {
            return results;
        };
        response_time.get_or_insert(env.now().since(sent));
        results[index] = result;
    }
}
