//! The client side of acquiring locks: retries, outage policies, reentrancy, backlogs, cohorts,
//! multi-locks and deadlock detection. How an attempt waits is up to the store.

mod attempt;
mod backlog;
mod cohort;
mod deadlock;
mod multi;
mod observed;
mod outage;
mod precondition;
mod resume;
mod timeout;

pub(crate) use attempt::{Acquirer, Attempt, LockSpec};
pub(crate) use cohort::unsupported;
pub(crate) use outage::local_unsupported;
pub use precondition::Precondition;
