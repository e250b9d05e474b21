//! Releases leases and waiters, and hands their locks off.

use std::collections::HashSet;
use std::time::Duration;

use leasehold_engine::raw::queue::{HandOffNotice, rules};
use leasehold_engine::raw::{AttemptId, LeaseRef, ReleaseResponse};
use leasehold_engine::{LockMode, Name, Result};

use super::acquire::MAX_SHORTCUT_BATCH;
use super::columns::{attempt, number};
use super::database::{Database, Plan};
use super::driver::{Row, SqlError};
use super::request::{Patience, Request, Response};
use super::script::Script;

/// One in this many tombstones is written by a transaction, which also removes the expired ones.
const PRUNE_INTERVAL: u8 = 32;

/// What the shortcuts have done for the releases of one lock.
#[derive(Default)]
struct Progress {
    released: HashSet<AttemptId>,
    dequeued: HashSet<AttemptId>,
    /// Those that have been given a tombstone.
    cancelled: HashSet<AttemptId>,
    /// Whether a request was sent twice. Its first copy may have released any of the leases.
    resent: bool,
}

impl Progress {
    fn response(&self, lease: &LeaseRef) -> Option<ReleaseResponse> {
        let outcomes = [
            (&self.released, ReleaseResponse::Released),
            (&self.dequeued, ReleaseResponse::Dequeued),
            (&self.cancelled, ReleaseResponse::NotHeld),
        ];
        outcomes.into_iter().find(|(ids, _)| ids.contains(&lease.attempt_id)).map(|it| it.1)
    }
}

impl Database {
    /// Releases leases and waiters of one lock.
    pub(super) async fn release_on_one_lock(
        self,
        leases: Vec<LeaseRef>,
        tombstone_ttl: Option<Duration>,
    ) -> Result<Vec<ReleaseResponse>> {
        let (waiters, holders): (Vec<_>, Vec<_>) =
            leases.iter().cloned().partition(|lease| self.notifier.forget(lease.attempt_id));
        let mut progress = Progress::default();
        if tombstone_ttl.is_some() {
            let prunes =
                |lease: &LeaseRef| lease.attempt_id.as_bytes()[15].is_multiple_of(PRUNE_INTERVAL);
            if !leases.iter().any(prunes) {
                self.dequeue(&leases, tombstone_ttl, &mut progress).await?;
            }
        } else {
            self.dequeue(&waiters, None, &mut progress).await?;
            let (exclusive, shared): (Vec<_>, Vec<_>) =
                holders.into_iter().partition(|lease| lease.mode == LockMode::Exclusive);
            if let [lease] = &exclusive[..] {
                self.release_exclusive(lease, &mut progress).await?;
            }
            if (1..=MAX_SHORTCUT_BATCH).contains(&shared.len()) {
                let script =
                    self.connector.sql.release_shared(&shared, self.notifier.own_channel.0);
                self.release_and_hand_off(&shared[0].name, script, &mut progress).await?;
            }
        }
        let rest = leases.iter().filter(|it| progress.response(it).is_none()).cloned().collect();
        let rest = self.release_in_transaction(rest, tombstone_ttl, Patience::Full).await?;
        let mut rest = rest.into_iter().map(|response| match response {
            ReleaseResponse::NotHeld if progress.resent => ReleaseResponse::Released,
            response => response,
        });
        Ok(leases.iter().filter_map(|it| progress.response(it).or_else(|| rest.next())).collect())
    }

    pub(super) async fn release_in_transaction(
        &self,
        leases: Vec<LeaseRef>,
        tombstone_ttl: Option<Duration>,
        patience: Patience,
    ) -> Result<Vec<ReleaseResponse>, SqlError> {
        let attempts = leases.iter().map(|lease| (&lease.name, Some(lease.attempt_id)));
        let ttl = leases.iter().map(|lease| lease.ttl).min();
        let plan = Plan { ttl, patience, must_be_durable: |_| false, ..Plan::of(attempts) };
        let release = move |locks: &mut _, at, handoffs: &mut _| {
            rules::release_many(locks, &leases, tombstone_ttl, at, handoffs)
        };
        Ok(self.transact(&self.requests, plan, release).await?.value)
    }

    async fn dequeue(
        &self,
        waiters: &[LeaseRef],
        tombstone_ttl: Option<Duration>,
        progress: &mut Progress,
    ) -> Result<()> {
        if !(1..=MAX_SHORTCUT_BATCH).contains(&waiters.len()) {
            return Ok(());
        }
        let name = &waiters[0].name;
        let attempts: Vec<_> = waiters.iter().map(|waiter| waiter.attempt_id).collect();
        let script = self.connector.sql.dequeue(name, &attempts, tombstone_ttl);
        let Response { value: rows, resent } =
            self.requests.query(Request::urgent(script).on_lock(name)).await?;
        progress.dequeued.extend(parse_attempts(&rows));
        progress
            .cancelled
            .extend(rows.iter().filter(|row| row.len() == 2).filter_map(|row| attempt(&row[0])));
        progress.resent |= resent;
        Ok(())
    }

    /// A lock that had no queue tries the cheaper statement first.
    async fn release_exclusive(&self, lease: &LeaseRef, progress: &mut Progress) -> Result<()> {
        if !self.notifier.is_contended(&lease.name) {
            let Response { value: is_released, resent } = self.release_if_unawaited(lease).await?;
            progress.resent |= resent;
            if is_released {
                progress.released.insert(lease.attempt_id);
                return Ok(());
            }
        }
        let script = self.connector.sql.release_exclusive(lease, self.notifier.own_channel.0);
        self.release_and_hand_off(&lease.name, script, progress).await
    }

    async fn release_and_hand_off(
        &self,
        name: &Name,
        script: Script,
        progress: &mut Progress,
    ) -> Result<()> {
        let sent = self.connector.env.now();
        let Response { value: rows, resent } =
            self.requests.query(Request::urgent(script).on_lock(name)).await?;
        progress.released.extend(parse_attempts(&rows));
        progress.resent |= resent;
        let notice = |row: &Row| {
            let [holder, token, provisional, ..] = &row[..] else { return None };
            Some(HandOffNotice {
                attempt_id: attempt(holder)?,
                fencing_token: number(token)?,
                provisional: number(provisional)? > 0,
                not_before: Some(sent),
            })
        };
        let notices: Vec<_> = rows.iter().filter_map(notice).collect();
        if notices.is_empty() && !rows.is_empty() {
            self.notifier.on_empty_queue(name);
        }
        notices.into_iter().for_each(|notice| self.notifier.on_grant(notice));
        Ok(())
    }
}

/// Parses the rows that are only an attempt.
pub(super) fn parse_attempts(rows: &[Row]) -> HashSet<AttemptId> {
    rows.iter().filter(|row| row.len() == 1).filter_map(|row| attempt(&row[0])).collect()
}
