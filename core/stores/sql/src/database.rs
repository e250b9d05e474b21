//! Runs the state machine in a transaction, on as much of each queue as it needs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use leasehold_engine::raw::queue::HandOffNotice;
use leasehold_engine::raw::queue::rules::HandOff;
use leasehold_engine::raw::{AttemptId, Timestamp};
use leasehold_engine::{Error, ErrorKind, LockInfo, Name, Result};
use tokio::sync::Semaphore;

use super::channel::is_listening;
use super::columns::TIME_ZERO;
use super::connector::Connector;
use super::driver::{Failure, SqlError};
use super::lock_row::LockRows;
use super::merge::Merged;
use super::notify::{Notifier, grant_message};
use super::pool::Pool;
use super::request::{Patience, Request, Response, RowKey, Urgency};
use super::script::Statement;

/// How many waiters a transaction loads from the head of a queue at first.
pub(super) const HEAD_LEN: usize = 8;
/// If it uses them all up, it is repeated with this many times more.
const HEAD_GROWTH: usize = 64;

/// What the requests of one client share. Cheap to clone.
#[derive(Clone)]
pub(super) struct Database {
    pub(super) connector: Arc<Connector>,
    pub(super) requests: Arc<Pool>,
    pub(super) notifier: Arc<Notifier>,
    pub(super) merged: Arc<Merged>,
    /// A shared grant of a new lock takes several requests. In a burst, none would otherwise finish before
    /// all have begun.
    pub(super) shared_turns: Arc<Semaphore>,
}

/// What a transaction reads, and how it is sent.
pub(super) struct Plan<T> {
    /// The locks, each with the attempts whose waiters are needed wherever they are in the queue.
    pub(super) locks: BTreeMap<Name, Vec<AttemptId>>,
    pub(super) queues: Queues,
    /// The shortest ttl of its requests, which bounds how long it may keep the rows locked.
    pub(super) ttl: Option<Duration>,
    pub(super) urgency: Urgency,
    pub(super) patience: Patience,
    /// Whether a result is committed even if nothing has changed. It may rest on an earlier commit
    /// that is visible although the synchronous standby never received it.
    pub(super) must_be_durable: fn(&T) -> bool,
}

/// How much of its locks' queues an operation needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Queues {
    None,
    Head,
    /// The head, and the number of waiters.
    HeadAndLength,
    All,
}

impl<T> Plan<T> {
    /// Returns an urgent plan that reads the heads of the queues, and always commits.
    pub(super) fn of<'a>(
        attempts: impl IntoIterator<Item = (&'a Name, Option<AttemptId>)>,
    ) -> Self {
        let mut locks = BTreeMap::<_, Vec<_>>::new();
        for (name, attempt) in attempts {
            locks.entry(name.clone()).or_default().extend(attempt);
        }
        Self {
            locks,
            queues: Queues::Head,
            ttl: None,
            urgency: Urgency::High,
            patience: Patience::Full,
            must_be_durable: |_| true,
        }
    }
}

/// The result of one try of a transaction.
enum Outcome<T> {
    Done(T, Vec<HandOff>),
    /// It was rolled back, because it needs more waiters of these locks.
    Incomplete(Vec<Name>),
}

impl Database {
    /// Runs `operation` in one transaction, and notifies its hand-offs.
    pub(super) async fn transact<T: Send + 'static>(
        &self,
        pool: &Arc<Pool>,
        plan: Plan<T>,
        operation: impl Fn(&mut LockRows, Timestamp, &mut Vec<HandOff>) -> Result<T>
        + Send
        + Sync
        + 'static,
    ) -> Result<Response<T>, SqlError> {
        if plan.locks.is_empty() {
            let value = operation(&mut LockRows::default(), TIME_ZERO, &mut Vec::new())?;
            return Ok(Response { value, resent: false });
        }
        let limit = match plan.queues {
            Queues::All => i32::MAX as usize,
            // Most locks of a batch have no queue.
            Queues::Head | Queues::HeadAndLength if plan.locks.len() == 1 => HEAD_LEN,
            _ => 0,
        };
        let mut limits: BTreeMap<_, _> =
            plan.locks.keys().map(|name| (name.clone(), limit)).collect();
        let operation = Arc::new(operation);
        loop {
            let sent = self.connector.env.now();
            let Response { value, resent } =
                self.try_once(pool, &plan, limits.clone(), Arc::clone(&operation)).await?;
            match value {
                Outcome::Done(value, handoffs) => {
                    for notice in handoffs.iter().map(HandOffNotice::of) {
                        self.notifier.on_grant(HandOffNotice { not_before: Some(sent), ..notice });
                    }
                    return Ok(Response { value, resent });
                }
                Outcome::Incomplete(names) => names.into_iter().for_each(|name| {
                    limits.entry(name).and_modify(|it| *it = HEAD_LEN.max(*it * HEAD_GROWTH));
                }),
            }
        }
    }

    /// Runs `operation` with at most `limits` waiters from the head of each queue.
    async fn try_once<T: Send + 'static>(
        &self,
        pool: &Arc<Pool>,
        plan: &Plan<T>,
        limits: BTreeMap<Name, usize>,
        operation: Arc<
            impl Fn(&mut LockRows, Timestamp, &mut Vec<HandOff>) -> Result<T> + Send + Sync + 'static,
        >,
    ) -> Result<Response<Outcome<T>>, SqlError> {
        let connector = Arc::clone(&self.connector);
        let own = self.notifier.own_channel;
        let sql = &connector.sql;
        let &Plan { queues, urgency, patience, must_be_durable, .. } = plan;
        let mut reads = Vec::new();
        for (name, limit) in limits.iter().filter(|(_, limit)| **limit > 0) {
            reads.push(sql.read_head(name, *limit, &plan.locks[name]));
            reads.extend((queues == Queues::HeadAndLength).then(|| sql.count_waiters(name)));
        }
        let script = sql.lock_rows(&Vec::from_iter(limits.keys()), &reads, plan.ttl);
        // The second try of a renewal must not wait for the first, whose connection may be dead.
        let rows = limits.keys().filter(|_| queues != Queues::None).cloned().map(RowKey::Lock);
        let request = Request { urgency, patience, rows: rows.collect(), ..Request::new(script) };
        let decide = move |rows| {
            let sql = &connector.sql;
            let (mut locks, at) = LockRows::parse(rows, own)?;
            if !locks.0.keys().eq(limits.keys()) {
                return Err(row_was_deleted());
            }
            let mut handoffs = Vec::new();
            let value = operation(&mut locks, at, &mut handoffs)?;
            let rows = locks.0.iter().filter(|_| queues != Queues::None);
            let incomplete = rows.filter(|(name, row)| row.needs_more_waiters(limits[*name]));
            let incomplete: Vec<_> = incomplete.map(|(name, _)| name.clone()).collect();
            if !incomplete.is_empty() {
                return Ok((Outcome::Incomplete(incomplete), Some(sql.end(Vec::new()))));
            }
            let mut writes = Vec::new();
            for (name, row) in &mut locks.0 {
                writes.extend(row.writes(sql, at.now, limits[name])?);
            }
            for handoff in
                handoffs.iter().filter(|it| is_listening(it.channel) && it.channel != own.0)
            {
                let message = grant_message(handoff.attempt_id, handoff.fencing_token);
                writes.push(Statement::Text(sql.notify(handoff.channel, &message)));
            }
            let end = if must_be_durable(&value) { sql.commit(writes) } else { sql.end(writes) };
            Ok((Outcome::Done(value, handoffs), Some(end)))
        };
        pool.transact(request, decide).await
    }

    /// Runs statements that read locks, their holders and their waiters, without locking them.
    pub(super) async fn read(&self, sql: String) -> Result<(LockRows, Timestamp)> {
        let rows = self.requests.read(Urgency::Normal, sql).await?;
        LockRows::parse(rows, self.notifier.own_channel)
    }

    /// Returns snapshots of those of the locks `names` that have a row.
    pub(super) async fn snapshots(&self, names: &BTreeSet<Name>) -> Result<Vec<LockInfo>> {
        let sql = &self.connector.sql;
        let reads = names.iter().flat_map(|name| [sql.read_listed(name), sql.count_waiters(name)]);
        let query = sql.read_rows(&Vec::from_iter(names), &Vec::from_iter(reads));
        let (locks, at) = self.read(query).await?;
        Ok(locks.0.values().map(|row| row.snapshot(at.now)).collect())
    }
}

/// A sweep can delete a row just before a transaction locks it. The transaction is then repeated.
pub(super) fn row_was_deleted() -> SqlError {
    let error =
        Error::new(ErrorKind::StoreUnavailable, "a row was deleted while it was being locked");
    SqlError { failure: Failure::Conflict, error }
}
