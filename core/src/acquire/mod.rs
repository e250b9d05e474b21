//! How an attempt waits: one desk per client repeats the asks of all waiters in batches and takes
//! the store's pushes in; an attempt gives back whatever it obtained and nobody took.

mod after;
mod apart;
mod attempt;
mod cells;
mod cohort;
mod deadlock;
mod desk;
#[cfg_attr(
    not(feature = "manager"),
    allow(dead_code, unreachable_pub, reason = "what a manager counts")
)]
mod in_use;
mod line;
mod live;
mod multi;
mod outage;
mod reentrancy;
mod run;

pub(crate) use after::After;
pub(crate) use attempt::{Attempt, AttemptGuard, LockSpec, burial};
pub(crate) use cells::{KvClient, UpdateAction};
pub(crate) use cohort::unsupported;
pub use deadlock::DeadlockStats;
pub(crate) use desk::Desk;
#[cfg(feature = "manager")]
pub use in_use::LockUsage;
#[cfg(feature = "manager")]
pub(crate) use in_use::UsageRegistry;
pub(crate) use in_use::{UsageGuard, UsageState};
pub(crate) use live::ClientContext;
pub(crate) use outage::MAX_OUTAGE;
pub(crate) use run::Run;
