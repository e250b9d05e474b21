//! Acquires locks, and adds waiters to their queues.
//!
//! A transaction keeps its lock's row locked for a round trip, and a release would have to wait for
//! each. So a request first tries the shortcuts that may decide it.

use std::collections::HashMap;
use std::time::Duration;

use leasehold_engine::raw::queue::rules::WaiterRecord;
use leasehold_engine::raw::queue::{AcquireResponse, rules};
use leasehold_engine::raw::{AcquireRequest, AttemptId, BatchMode, LeaseRef};
use leasehold_engine::{LockMode, Result};

use super::columns::{TIME_ZERO, attempt, number};
use super::database::{Database, HEAD_LEN, Plan, Queues};
use super::driver::{Row, SqlError};
use super::lock_row::LockRows;
use super::request::{Patience, Request, Urgency};
use super::status::{Found, Status};

/// The most attempts that enter or leave by one shortcut. It has statements for each, so a transaction is
/// cheaper for more.
pub(super) const MAX_SHORTCUT_BATCH: usize = 32;

/// Independent requests for one lock, and their responses so far.
struct Batch<'a> {
    requests: &'a [AcquireRequest],
    responses: Vec<Option<AcquireResponse>>,
}

impl<'a> Batch<'a> {
    fn undecided(&self) -> Vec<&'a AcquireRequest> {
        let undecided = self.requests.iter().zip(&self.responses).filter(|(_, it)| it.is_none());
        undecided.map(|(request, _)| request).collect()
    }

    /// Calls `decide` for each undecided request, in order.
    fn decide(&mut self, mut decide: impl FnMut(&AcquireRequest) -> Option<AcquireResponse>) {
        for (request, response) in self.requests.iter().zip(&mut self.responses) {
            *response = response.take().or_else(|| decide(request));
        }
    }

    /// Each token grants one request, even if its attempt occurs twice.
    fn grant(&mut self, mut tokens: HashMap<AttemptId, u64>) {
        self.decide(|request| {
            let fencing_token = tokens.remove(&request.attempt_id)?;
            let granted_ttl = request.ttl + request.lock_delay;
            Some(AcquireResponse::Granted { fencing_token, granted_ttl })
        });
    }
}

impl Database {
    /// Runs independent requests for one lock. They are urgent if their attempts are waiters, which may
    /// have been granted.
    pub(super) async fn acquire_on_one_lock(
        self,
        requests: Vec<AcquireRequest>,
        urgency: Urgency,
    ) -> Result<Vec<AcquireResponse>> {
        let takes_turn = urgency == Urgency::Normal && requests[0].mode != LockMode::Exclusive;
        let _turn = if takes_turn { self.shared_turns.acquire().await.ok() } else { None };
        let address = self.notifier.address();
        self.notifier.on_requests(&requests, address);
        let mut batch = Batch { requests: &requests, responses: vec![None; requests.len()] };
        if urgency == Urgency::High {
            self.confirm(&mut batch).await?;
        } else {
            if self.notifier.is_contended(&requests[0].name) {
                self.enqueue(&mut batch, address).await?;
            }
            self.grant_at_once(&mut batch).await?;
            self.enqueue(&mut batch, address).await?;
            self.find_busy(&mut batch).await?;
        }
        let rest = batch.undecided().into_iter().cloned().collect();
        let decided = self.run(rest, BatchMode::Independent, urgency, Patience::Full, address);
        let mut decided = decided.await?.into_iter();
        batch.decide(|_| decided.next());
        let responses: Vec<_> = batch.responses.into_iter().flatten().collect();
        self.notifier.on_responses(&requests, &responses);
        Ok(responses)
    }

    /// Runs requests for any locks in a transaction.
    pub(super) async fn acquire(
        &self,
        requests: Vec<AcquireRequest>,
        mode: BatchMode,
        patience: Patience,
    ) -> Result<Vec<AcquireResponse>, SqlError> {
        let address = self.notifier.address();
        self.notifier.on_requests(&requests, address);
        let responses =
            self.run(requests.clone(), mode, Urgency::Normal, patience, address).await?;
        self.notifier.on_responses(&requests, &responses);
        Ok(responses)
    }

    async fn run(
        &self,
        requests: Vec<AcquireRequest>,
        mode: BatchMode,
        urgency: Urgency,
        patience: Patience,
        address: u64,
    ) -> Result<Vec<AcquireResponse>, SqlError> {
        let may_join = urgency == Urgency::Normal && requests.iter().any(|it| it.wait.is_some());
        let plan = Plan {
            queues: if may_join { Queues::HeadAndLength } else { Queues::Head },
            urgency,
            patience,
            ttl: requests.iter().map(|request| request.ttl).min(),
            must_be_durable: |responses: &Vec<_>| {
                responses.iter().any(|it| matches!(it, AcquireResponse::Granted { .. }))
            },
            ..Plan::of(requests.iter().map(|it| (&it.name, Some(it.attempt_id))))
        };
        let acquire = move |locks: &mut LockRows, at, handoffs: &mut _| {
            rules::acquire_many(locks, &requests, mode, address, at, handoffs)
        };
        Ok(self.transact(&self.requests, plan, acquire).await?.value)
    }

    /// Confirms the leases that were handed off to requests of one mode.
    async fn confirm(&self, batch: &mut Batch<'_>) -> Result<()> {
        let mode = batch.requests[0].mode;
        if batch.requests.iter().all(|request| request.mode == mode) {
            let leases: Vec<_> = batch.requests.iter().map(LeaseRef::of).collect();
            batch.grant(self.extend(&self.requests, &Vec::from_iter(&leases), Some(mode)).await?);
        }
        Ok(())
    }

    /// Grants the first request, or all readers and permit holders that fit, if nobody waits.
    async fn grant_at_once(&self, batch: &mut Batch<'_>) -> Result<()> {
        let mut requests = batch.undecided();
        let Some(&first) = requests.first() else { return Ok(()) };
        let tokens = if first.mode == LockMode::Exclusive {
            let token = self.grant_if_unused(first).await?;
            HashMap::from_iter(token.map(|token| (first.attempt_id, token)))
        } else if requests.len() <= MAX_SHORTCUT_BATCH {
            // Equal requests cannot overtake each other.
            requests.truncate(requests.iter().take_while(|it| it.mode == first.mode).count());
            let script = self.connector.sql.grant_shared(&first.name, &requests);
            let request = Request::acquire(script).on_lock(&first.name);
            parse_grants(&self.requests.query(request).await?.value)
        } else {
            return Ok(());
        };
        if !tokens.is_empty() {
            self.notifier.on_empty_queue(&first.name);
        }
        batch.grant(tokens);
        Ok(())
    }

    /// Adds the requests that certainly have to wait to their lock's queue.
    async fn enqueue(&self, batch: &mut Batch<'_>, address: u64) -> Result<()> {
        let name = &batch.requests[0].name;
        let waiters = batch.undecided().into_iter().filter_map(|request| {
            let wait = request.wait.as_ref()?;
            Some((WaiterRecord::of(request, wait, address, TIME_ZERO.now), wait.max_queue))
        });
        let waiters = Vec::from_iter(waiters);
        if waiters.is_empty() {
            return Ok(());
        }
        let request = Request::acquire(self.connector.sql.enqueue(name, &waiters)).on_lock(name);
        let mut found = Found::parse(&self.requests.query(request).await?.value)?;
        let Status { expires_in, head, .. } = found.status(name);
        batch.decide(|request| {
            let wait = request.wait?;
            let seq = found.waiters.remove(&request.attempt_id)?;
            if wait.priority <= 0 && request.mode != LockMode::Shared {
                self.notifier.on_appended(request.attempt_id, seq);
            }
            let is_head = head == Some(request.attempt_id);
            let expires_in = expires_in.or(Some(Duration::ZERO));
            let retry_after = rules::retry_delay(is_head, expires_in, wait.heartbeat_interval);
            Some(AcquireResponse::Queued { is_head, retry_after })
        });
        Ok(())
    }

    /// Answers requests that do not wait from a read, if the state machine finds the lock busy.
    async fn find_busy(&self, batch: &mut Batch<'_>) -> Result<()> {
        let requests: Vec<_> = batch.undecided().into_iter().cloned().collect();
        if requests.is_empty() || requests.iter().any(|request| request.wait.is_some()) {
            return Ok(());
        }
        let sql = &self.connector.sql;
        let name = &requests[0].name;
        let attempts: Vec<_> = requests.iter().map(|request| request.attempt_id).collect();
        let query = sql.read_rows(&[name], &[sql.read_head(name, HEAD_LEN, &attempts)]);
        let (mut locks, at) = self.read(query).await?;
        if !locks.0.contains_key(name) {
            return Ok(());
        }
        let mut handoffs = Vec::new();
        let responses = rules::acquire_many(
            &mut locks,
            &requests,
            BatchMode::Independent,
            0,
            at,
            &mut handoffs,
        )?;
        let are_busy = responses.iter().all(|it| matches!(it, AcquireResponse::Busy { .. }));
        if are_busy && handoffs.is_empty() && !locks.0[name].needs_more_waiters(HEAD_LEN) {
            let mut responses = responses.into_iter();
            batch.decide(|_| responses.next());
        }
        Ok(())
    }
}

/// Parses the rows that are an attempt and its fencing token.
pub(super) fn parse_grants(rows: &[Row]) -> HashMap<AttemptId, u64> {
    let parse = |row: &Row| match &row[..] {
        [id, token] => attempt(id).zip(number(token)),
        _ => None,
    };
    rows.iter().filter_map(parse).collect()
}
