//! Who has a tenure after the lease that leaves it, before the store is asked.

use std::sync::Arc;

use super::attempt::AttemptGuard;
use super::live::ClientContext;
use super::run::Run;
use crate::Name;
use crate::sys::BootTime;
use crate::watchdog::LeaseState;

/// Those of the same client who may hold a tenure in turn.
pub(crate) enum After {
    /// All who wait for the lock in the order throughput; by the cohort's number.
    Cohort(u64),
    /// Those who stood behind the first holder in the store's queue.
    Run(Arc<Run>),
}

impl After {
    /// Hands the tenure, whose last lease was left, to the next. False where it is to be given back.
    pub(crate) fn pass(
        &self,
        held: &Arc<LeaseState>,
        live: &Arc<ClientContext>,
        now: BootTime,
    ) -> bool {
        match self {
            Self::Cohort(id) => live.desk.cohorts.pass(*id, held, live, now),
            Self::Run(run) => run.pass(held, live, now),
        }
    }

    /// What stands for those who held the tenure besides its first holder, and is to be given back with it.
    pub(crate) fn end(&self) -> Vec<AttemptGuard> {
        match self {
            Self::Cohort(_) => Vec::new(),
            Self::Run(run) => run.end(),
        }
    }

    /// The tenure is on its way back to the store: has the next of those who wait here ask for the lock.
    pub(crate) fn next(&self, name: &Name, live: &ClientContext) {
        match self {
            Self::Cohort(_) => live.desk.cohorts.next(name),
            Self::Run(run) => run.leave(),
        }
    }
}
