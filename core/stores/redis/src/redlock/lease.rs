//! Renews, transfers and releases a lease on a majority.

use leasehold_engine::raw::limits::TOMBSTONE_TTL;
use leasehold_engine::raw::{
    BootTime, Grant, LeaseRef, ReleaseResponse, RenewResponse, TransferRequest, lease_deadline,
};
use leasehold_engine::{LostReason, Result};

use super::RedlockStore;
use super::ballot::{Ballot, Tally};
use super::nodes::Call;
use super::scripts::{NodeLease, Reply};
use crate::ConnectionRole;
use crate::codec::{encode_resumer, millis};

impl RedlockStore {
    pub(super) async fn renew_one(&self, lease: &LeaseRef) -> Result<RenewResponse> {
        self.capabilities.ensure_within_max_ttl("ttl", lease.ttl, &lease.name)?;
        let role = ConnectionRole::Renewal;
        let valid_until = lease_deadline(self.env.now(), lease.ttl);
        let renew = self.call(&self.scripts.renew, lease, durations(lease));
        let ballot = Ballot::send(&self.nodes, Call { role, ..renew });
        let tally = ballot.tally(is_decided).await;
        if !tally.is_lost() {
            let held = tally.lease().or(tally.newest_copy()).ok_or_else(|| tally.error())?;
            let repair = self.repair(lease, held, tally.lease().map(|_| valid_until));
            let repairs = ballot.follow_up(Call { role, ..repair }, needs_repair);
            // If one node of a bare majority has failed, the copies make up a new majority.
            if tally.lease().is_none() {
                let repaired = repairs.tally(is_decided).await;
                repaired.lease().ok_or_else(|| repaired.error())?;
            }
            return Ok(RenewResponse::Renewed { granted_ttl: lease.ttl + lease.lock_delay });
        }
        let reported = |reason: &LostReason| tally.replies.contains(&&Reply::Lost(*reason));
        let reason = [LostReason::Revoked, LostReason::Superseded, LostReason::Overwritten]
            .into_iter()
            .find(reported);
        Ok(RenewResponse::Lost(reason.unwrap_or(LostReason::Expired)))
    }

    /// Each node moves the lease once, so at most one of two concurrent transfers wins a majority.
    pub(super) async fn transfer_one(&self, request: &TransferRequest) -> Result<Option<Grant>> {
        let TransferRequest { from, to, .. } = request;
        self.keys.validate(&to.name)?;
        self.capabilities.ensure_within_max_ttl("ttl", to.ttl, &to.name)?;
        let client = encode_resumer(request);
        let valid_until = lease_deadline(self.env.now(), to.ttl);
        let [to_id, from_id] = [to.attempt_id, *from].map(|id| id.to_hex());
        let args = (durations(to), &from_id, client);
        let transfer = self.call_as(&self.scripts.transfer, &to.name, &[&to_id, &from_id], args);
        let ballot = Ballot::send(&self.nodes, transfer);
        let tally = ballot.tally(is_decided).await;
        let Some(held) = tally.lease() else {
            return if tally.is_lost() { Ok(None) } else { Err(tally.error()) };
        };
        // A node that has missed the transfer keeps the old id, which no later release names.
        let previous = LeaseRef { attempt_id: *from, ..to.clone() };
        ballot.follow_up(self.release_call(&previous), Result::is_err);
        ballot.follow_up(self.repair(to, held, Some(valid_until)), needs_repair).linger().await;
        Ok(Some(Grant::new(Some(held.token), self.env.now(), valid_until)))
    }

    pub(super) async fn release_one(&self, lease: &LeaseRef) -> Result<ReleaseResponse> {
        let ballot = Ballot::send(&self.nodes, self.release_call(lease));
        let was_held =
            |tally: &Tally<'_>| tally.is_majority(tally.count(|it| *it == Reply::Released));
        let was_lost =
            |tally: &Tally<'_>| tally.prevents_majority(tally.count(|it| *it == Reply::NotHeld));
        let tally =
            ballot.tally(|tally| was_held(tally) || (was_lost(tally) && tally.has_quorum())).await;
        if !tally.has_quorum() {
            return Err(tally.error());
        }
        ballot.linger().await;
        Ok(if was_lost(&tally) { ReleaseResponse::NotHeld } else { ReleaseResponse::Released })
    }

    fn release_call(&self, lease: &LeaseRef) -> Call {
        self.repeated(self.call(&self.scripts.release, lease, millis(TOMBSTONE_TTL)), lease.ttl)
    }

    /// Returns the call that copies a lease to a node. Without it, a lease that was won by a bare
    /// majority would not survive the failure of one node.
    ///
    /// `valid_until` is the lease's deadline, if a majority has just confirmed it. Until then it has no
    /// successor, so any node may store the copy. Otherwise a node rejects it if it has stored a higher
    /// fencing token, which may also be that of another lock in the same hash slot.
    pub(super) fn repair(
        &self,
        lease: &LeaseRef,
        held: &NodeLease,
        valid_until: Option<BootTime>,
    ) -> Call {
        let on_nodes = |(clock_us, until): (u64, BootTime)| {
            clock_us + until.since(self.env.now()).as_micros() as u64
        };
        let current_until = self.nodes.clock_us().zip(valid_until).map_or(0, on_nodes);
        let copy = (durations(lease), held.token, &held.client, current_until);
        self.call(&self.scripts.repair, lease, copy)
    }
}

/// Returns the lease's time in the store, and its lock-delay.
fn durations(lease: &LeaseRef) -> (u64, u64) {
    (millis(lease.ttl + lease.lock_delay), millis(lease.lock_delay))
}

fn is_decided(tally: &Tally<'_>) -> bool {
    tally.lease().is_some() || tally.is_lost()
}

/// Returns whether a node lacks the lease, and its key is free or belongs to another leasehold client.
pub(super) fn needs_repair(response: &Result<Reply>) -> bool {
    match response {
        // It has declined the token that a majority has accepted.
        Ok(Reply::Vote { .. }) => true,
        Ok(Reply::Lost(reason)) => *reason != LostReason::Revoked,
        Ok(Reply::Busy { holder, .. }) => holder.provisional || holder.fencing_token.is_some(),
        _ => false,
    }
}
