//! Acquires locks, and keeps waiters in their queues.
//!
//! A transaction keeps its lock's row locked for a round trip, and a release would have to wait for
//! each. The common requests therefore have shortcuts: taking an unused lock, joining a queue, finding
//! a lock busy, and the heartbeat. Each gives up unless it does just what the state machine would.

use std::collections::{HashMap, HashSet};
use std::slice::from_ref;
use std::time::Duration;

use leasehold_engine::raw::queue::rules::{Transaction, WaiterRecord};
use leasehold_engine::raw::queue::{AcquireResponse, Heartbeat, HeartbeatResponse, rules};
use leasehold_engine::raw::{AcquireRequest, AttemptId, BatchMode};
use leasehold_engine::{LockMode, Name, Result};

use super::database::{Database, Plan, Queues};
use super::driver::Row;
use super::lock_row::{LockRow, LockRows};
use super::merge::NewLease;
use super::pool::Urgency;
use super::statements::TIME_ZERO;
use super::statements::{Table, number, parse_name, unexpected_row};

/// What an enqueue or a heartbeat has found.
#[derive(Default)]
struct Found {
    attempts: HashSet<AttemptId>,
    locks: HashMap<Name, Status>,
}

/// The state of a lock, as far as its waiters need to know it.
#[derive(Clone, Copy, Default)]
struct Status {
    /// `None` if its holders have expired.
    expires_in: Option<Duration>,
    /// The first live waiter.
    head: Option<AttemptId>,
    /// Whether the head may be granted, but only a transaction can tell.
    is_stalled: bool,
}

impl Found {
    fn parse(rows: Vec<Row>) -> Option<Self> {
        let attempt = |column: &Option<String>| AttemptId::from_hex(column.as_ref()?);
        let mut found = Self::default();
        for row in rows {
            match &row[..] {
                [id] => _ = found.attempts.insert(attempt(id)?),
                [name, left, holder_token, first, first_live] => {
                    let expires_in = number(left).filter(|it| *it > 0).map(Duration::from_micros);
                    let is_stalled =
                        expires_in.is_none() || (holder_token.is_none() && first != first_live);
                    let status = Status { expires_in, head: attempt(first_live), is_stalled };
                    found.locks.insert(parse_name(name.as_ref()?)?, status);
                }
                _ => return None,
            }
        }
        Some(found)
    }
}

impl Database {
    /// Runs independent requests for one lock, whose attempts are not known to be in its queue.
    pub(super) async fn acquire_new(
        &self,
        requests: Vec<AcquireRequest>,
    ) -> Result<Vec<AcquireResponse>> {
        let mut responses = Vec::with_capacity(requests.len());
        let first = &requests[0];
        let channel = self.notifier.channel();
        let may_be_unused = (first.mode, first.token_count()) == (LockMode::Exclusive, 1)
            && !self.notifier.has_waiters(&first.name);
        if may_be_unused {
            responses.extend(self.acquire_unused(first).await?);
        }
        let rest = &requests[responses.len()..];
        self.notifier.on_requests(rest, channel);
        let mut found = if rest.iter().any(|request| request.wait.is_some()) {
            self.enqueue(rest, channel).await?
        } else if !rest.is_empty() && rest.iter().all(|it| it.mode == LockMode::Exclusive) {
            self.find_busy(rest).await?
        } else {
            vec![None; rest.len()]
        };
        let undecided = rest.iter().zip(&found).filter(|(_, it)| it.is_none());
        let undecided: Vec<_> = undecided.map(|(request, _)| request.clone()).collect();
        let decided = self.run(undecided, BatchMode::Independent, Urgency::Normal, channel).await?;
        for (slot, response) in found.iter_mut().filter(|it| it.is_none()).zip(decided) {
            *slot = Some(response);
        }
        responses.extend(found.into_iter().flatten());
        self.notifier.on_responses(&requests, &responses);
        Ok(responses)
    }

    /// Runs requests in a transaction. Only those of waiters are urgent: they may hold the lock.
    pub(super) async fn acquire(
        &self,
        requests: Vec<AcquireRequest>,
        mode: BatchMode,
        urgency: Urgency,
    ) -> Result<Vec<AcquireResponse>> {
        let channel = self.notifier.channel();
        self.notifier.on_requests(&requests, channel);
        let responses = self.run(requests.clone(), mode, urgency, channel).await?;
        self.notifier.on_responses(&requests, &responses);
        Ok(responses)
    }

    async fn run(
        &self,
        requests: Vec<AcquireRequest>,
        mode: BatchMode,
        urgency: Urgency,
        channel: u64,
    ) -> Result<Vec<AcquireResponse>> {
        let may_join = urgency == Urgency::Normal && requests.iter().any(|it| it.wait.is_some());
        let plan = Plan {
            queues: if may_join { Queues::HeadAndLength } else { Queues::Head },
            urgency,
            must_be_durable: |responses: &Vec<_>| {
                responses.iter().any(|it| matches!(it, AcquireResponse::Granted { .. }))
            },
            ..Plan::of(requests.iter().map(|it| (&it.name, Some(it.attempt_id))))
        };
        let acquire = move |locks: &mut LockRows, at, handoffs: &mut _| {
            rules::acquire_many(locks, &requests, mode, channel, at, handoffs)
        };
        Ok(self.transact(&self.requests, plan, acquire).await?.value)
    }

    /// Tries to acquire an unused lock in one round trip.
    async fn acquire_unused(&self, request: &AcquireRequest) -> Result<Option<AcquireResponse>> {
        let mut row = LockRow::unused(&request.name);
        let table = &mut row.records.rows(&request.name);
        let response = rules::acquire(table, request, 0, TIME_ZERO, &mut Vec::new())?;
        let (AcquireResponse::Granted { granted_ttl, .. }, Some(columns)) =
            (response, row.changes(TIME_ZERO.now, true)?)
        else {
            return Ok(None);
        };
        let grant =
            NewLease { name: request.name.clone(), attempt_id: request.attempt_id, row: columns };
        let token = self.grant_if_unused(grant).await?;
        Ok(token.map(|fencing_token| AcquireResponse::Granted { fencing_token, granted_ttl }))
    }

    /// Adds the requests that certainly have to wait to their lock's queue, in one round trip.
    async fn enqueue(
        &self,
        requests: &[AcquireRequest],
        channel: u64,
    ) -> Result<Vec<Option<AcquireResponse>>> {
        let name = &requests[0].name;
        let waiters = requests.iter().filter_map(|request| {
            let wait = request.wait.as_ref()?;
            Some((WaiterRecord::of(request, wait, channel, TIME_ZERO.now), wait.max_queue))
        });
        let statements = self.connector.sql.enqueue(name, &Vec::from_iter(waiters));
        let rows = self.requests.update(Urgency::Normal, name, statements).await?.value;
        let found = Found::parse(rows).ok_or_else(unexpected_row)?;
        let Status { expires_in, head, .. } = found.locks.get(name).copied().unwrap_or_default();
        let response = |request: &AcquireRequest| {
            let wait = request.wait.filter(|_| found.attempts.contains(&request.attempt_id))?;
            let is_head = head == Some(request.attempt_id);
            let retry_after = rules::retry_delay(
                is_head,
                expires_in.or(Some(Duration::ZERO)),
                wait.heartbeat_interval,
            );
            Some(AcquireResponse::Queued { is_head, retry_after })
        };
        Ok(requests.iter().map(response).collect())
    }

    /// Answers exclusive requests that do not wait from a read, if the lock has a live exclusive holder.
    async fn find_busy(&self, requests: &[AcquireRequest]) -> Result<Vec<Option<AcquireResponse>>> {
        let name = &requests[0].name;
        let (mut locks, at) =
            self.read(self.connector.sql.read_rows(Table::Locks, from_ref(name))).await?;
        let holds = |row: &LockRow| {
            row.records.live_records(name, at.now).0.iter().any(|it| it.mode == LockMode::Exclusive)
        };
        if !locks.0.get(name).is_some_and(holds) {
            return Ok(vec![None; requests.len()]);
        }
        let responses = rules::acquire_many(
            &mut locks,
            requests,
            BatchMode::Independent,
            0,
            at,
            &mut Vec::new(),
        )?;
        let if_busy = |it| matches!(it, AcquireResponse::Busy { .. }).then_some(it);
        Ok(responses.into_iter().map(if_busy).collect())
    }

    /// Refreshes waiters without locking their locks' rows. If a queue must advance, its head is told
    /// to repeat its request.
    pub(super) async fn heartbeat(
        &self,
        heartbeats: &[Heartbeat],
    ) -> Result<Vec<Result<HeartbeatResponse>>> {
        if heartbeats.iter().all(|it| it.waiters.is_empty()) {
            return Ok(Vec::new());
        }
        let channel = self.notifier.channel();
        let statements = self.connector.sql.heartbeat(heartbeats, channel);
        let rows = self.requests.query_as(Urgency::High, statements).await?.value;
        let found = Found::parse(rows).ok_or_else(unexpected_row)?;
        self.notifier.on_heartbeats(heartbeats, channel);
        let response = |heartbeat: &Heartbeat| {
            let Status { expires_in, head, is_stalled } =
                found.locks.get(&heartbeat.name).copied().unwrap_or_default();
            let must_repeat =
                |id: &_| !found.attempts.contains(id) || (is_stalled && head == Some(*id));
            let is_head = heartbeat.attempts().any(|id| head == Some(id));
            HeartbeatResponse {
                repeat: heartbeat.attempts().filter(must_repeat).collect(),
                is_head,
                retry_after: rules::retry_delay(is_head, expires_in, heartbeat.interval()),
            }
        };
        Ok(heartbeats.iter().map(response).map(Ok).collect())
    }
}
