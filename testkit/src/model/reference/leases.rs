//! The leases of a lock, and the fencing tokens that they may have.
//!
//! An exclusive lease or a lease of permits has a new token, which is greater than all earlier ones and
//! not less than the wall time. Readers that hold the lock together share one number, their *epoch*.

use leasehold::LockMode;
use leasehold::raw::queue::rules::MAX_FENCING_TOKEN;
use leasehold::raw::{BootTime, Timestamp};

use super::LockModel;
use super::queue::{HandOffTerms, Waiter};
use crate::model::spec::{CheckResult, ensure};
use crate::model::sut::LockSnapshot;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::model) struct Lease {
    pub(in crate::model) attempt: usize,
    pub(in crate::model) mode: LockMode,
    pub(in crate::model) token: u64,
    pub(in crate::model) expires_at: BootTime,
    pub(in crate::model) provisional: bool,
}

impl LockModel {
    /// Returns whether `attempt` is a holder in the snapshot but not yet in the model.
    pub(in crate::model) fn is_new_holder(&self, attempt: usize, snapshot: &LockSnapshot) -> bool {
        snapshot.holders.iter().any(|holder| holder.attempt == attempt)
            && self.lease(attempt).is_none()
    }

    pub(in crate::model) fn lease(&self, attempt: usize) -> Option<&Lease> {
        self.holders.iter().find(|lease| lease.attempt == attempt)
    }

    /// Returns whether `mode` can be granted in addition to the permits already held.
    pub(in crate::model) fn has_room_for(&self, mode: LockMode) -> bool {
        let LockMode::Permits { count, capacity } = mode else { return self.holders.is_empty() };
        let held = self.holders.iter().map(|lease| match lease.mode {
            LockMode::Permits { count, .. } => count,
            _ => capacity,
        });
        held.sum::<u32>() + count <= capacity
    }

    /// Checks and records a hand-off to the waiter `attempt`.
    pub(in crate::model) fn hand_off(
        &mut self,
        attempt: usize,
        snapshot: &LockSnapshot,
        at: &Timestamp,
    ) -> CheckResult {
        let waiter =
            self.waiter(attempt).ok_or_else(|| format!("attempt {attempt} is not waiting"))?;
        let &Waiter { mode, hand_off: HandOffTerms { ttl, provisional }, token_count, .. } = waiter;
        let holder = snapshot.holders.iter().find(|holder| holder.attempt == attempt);
        let holder = holder.ok_or_else(|| format!("attempt {attempt} was not granted"))?;
        // A reader may have upgraded in the same operation. The snapshot then shows its new token
        // instead of its epoch.
        let has_upgraded = mode == LockMode::Shared && holder.mode != LockMode::Shared;
        let epoch = self.holders.first().map_or(self.last_token, |reader| reader.token);
        let token = if has_upgraded { epoch } else { holder.token };
        self.remove_waiter(attempt);
        self.check_token_block(mode, token, token_count)?;
        self.start_lease(attempt, mode, token, at.now + ttl, provisional, at)
    }

    /// Checks that the block of `count` tokens ending at `token` was not issued before.
    pub(in crate::model) fn check_token_block(
        &self,
        mode: LockMode,
        token: u64,
        count: u32,
    ) -> CheckResult {
        let is_disjoint = token.saturating_sub(self.last_token) >= u64::from(count);
        let last = self.last_token;
        ensure!(
            mode != LockMode::Exclusive || is_disjoint,
            "block of {count} tokens ending at {token} overlaps token {last}"
        );
        Ok(())
    }

    /// Checks and records a new lease.
    pub(in crate::model) fn start_lease(
        &mut self,
        attempt: usize,
        mode: LockMode,
        token: u64,
        expires_at: BootTime,
        provisional: bool,
        at: &Timestamp,
    ) -> CheckResult {
        if mode == LockMode::Shared {
            self.join_epoch(token)?;
        } else {
            self.issue_token(token, at.wall_us)?;
        }
        if let LockMode::Permits { count, capacity } = mode {
            ensure!(self.has_room_for(mode), "{count} more permits exceed the capacity {capacity}");
        }
        self.last_holder = Some(attempt);
        self.ever_shared |= mode != LockMode::Exclusive;
        self.holders.push(Lease { attempt, mode, token, expires_at, provisional });
        Ok(())
    }

    pub(in crate::model) fn issue_token(&mut self, token: u64, wall_us: u64) -> CheckResult {
        ensure!(token > self.last_token, "token {token} is not greater than {}", self.last_token);
        ensure!(token >= wall_us, "token {token} is less than the wall time {wall_us}");
        ensure!(token <= MAX_FENCING_TOKEN, "token {token} exceeds 2^53-1");
        self.last_token = token;
        Ok(())
    }

    /// Checks a reader's epoch. The first reader of a phase sets it.
    fn join_epoch(&mut self, epoch: u64) -> CheckResult {
        if let Some(&Lease { token: current, .. }) = self.holders.first() {
            ensure!(epoch == current, "epoch {epoch} differs from the current epoch {current}");
        } else {
            ensure!(
                epoch >= self.last_token,
                "epoch {epoch} is less than token {}",
                self.last_token
            );
            self.last_token = epoch;
        }
        Ok(())
    }
}
