//! Compares the model with what the store shows.

use leasehold::LockMode;
use leasehold::raw::BootTime;

use super::LockModel;
use super::queue::Waiter;
use crate::model::spec::{CheckResult, ensure};
use crate::model::sut::{HolderSnapshot, LockSnapshot};

impl LockModel {
    /// Checks that `snapshot` matches the model.
    pub(in crate::model) fn check_snapshot(
        &self,
        snapshot: &LockSnapshot,
        now: BootTime,
    ) -> CheckResult {
        self.check_holders(snapshot, now)?;
        self.check_queue(snapshot, now)
    }

    fn check_holders(&self, snapshot: &LockSnapshot, now: BootTime) -> CheckResult {
        let mut held: Vec<HolderSnapshot> = self
            .holders
            .iter()
            .map(|lease| HolderSnapshot {
                attempt: lease.attempt,
                mode: lease.mode,
                token: lease.token,
                store_ttl: lease.expires_at.since(now),
                provisional: lease.provisional,
            })
            .collect();
        held.sort_by_key(|lease| lease.attempt);
        ensure!(held == snapshot.holders, "holders are {:?}, expected {held:?}", snapshot.holders);
        let exclusive = held.iter().filter(|lease| lease.mode == LockMode::Exclusive).count();
        ensure!(
            exclusive == 0 || held.len() == 1,
            "an exclusive lease overlaps another lease: {held:?}"
        );
        let shared = held.iter().filter(|lease| lease.mode == LockMode::Shared).count();
        ensure!(
            shared == 0 || shared == held.len(),
            "shared leases overlap another mode: {held:?}"
        );
        Ok(())
    }

    fn check_queue(&self, snapshot: &LockSnapshot, now: BootTime) -> CheckResult {
        ensure!(
            self.waiters.len() == snapshot.queue.len(),
            "waiters are {:?}, expected {:?}",
            snapshot.queue,
            self.waiters
        );
        let mut ahead: Vec<&Waiter> = Vec::new();
        for (attempt, waiter_ttl) in &snapshot.queue {
            let expected = self.waiter(*attempt);
            let expected =
                expected.ok_or_else(|| format!("attempt {attempt} should not be in the queue"))?;
            let remaining = expected.expires_at.since(now);
            ensure!(
                remaining == *waiter_ttl,
                "attempt {attempt} has waiter ttl {waiter_ttl:?}, expected {remaining:?}"
            );
            let overtaker = ahead.iter().find(|other| expected.precedes(other));
            ensure!(overtaker.is_none(), "attempt {attempt} was overtaken by {overtaker:?}");
            ahead.push(expected);
        }
        Ok(())
    }
}
