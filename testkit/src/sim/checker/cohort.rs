//! Checks the leases of the lock with `fair = false` (O1, O2).
//!
//! The server sees one attempt for many local holders, so only what the holders see is checked. A
//! store anomaly ends the checks, because it voids a lease that may still be passed on.

use std::sync::{Arc, Weak};

use leasehold::Lease;

use super::state::Checker;
use crate::sim::scheduler::Incarnation;

/// The latest holder of the lock.
pub(super) struct CohortHolder {
    process: Incarnation,
    lease: Weak<Lease>,
    fencing_token: u64,
}

impl Checker {
    /// Records that a caller with `fair = false` has received `lease`.
    pub(crate) fn on_cohort_grant(&self, process: Incarnation, lease: &Arc<Lease>) {
        if !lease.is_held() || self.state().has_had_anomaly {
            return;
        }
        let fencing_token = lease.fencing_token().unwrap();
        let holder = CohortHolder { process, lease: Arc::downgrade(lease), fencing_token };
        let previous = self.state().cohort_holder.replace(holder);
        self.state().result.coverage.record_grant("cohort");
        self.trace(|| {
            format!("n{} holds the cohort's lock with token {fencing_token}", process.node)
        });
        let Some(previous) = previous else { return };
        let is_held = previous.lease.upgrade().is_some_and(|lease| lease.is_held());
        if is_held && self.scheduler.is_alive(previous.process) {
            self.fail(format!(
                "O1: two holders of the cohort's lock, on n{} and n{}",
                previous.process.node, process.node
            ));
        }
        if fencing_token <= previous.fencing_token {
            self.fail(format!(
                "O2: the cohort's token {fencing_token} follows {}",
                previous.fencing_token
            ));
        }
    }
}
