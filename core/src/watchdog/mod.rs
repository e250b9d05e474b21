//! Keeps leases alive, and tells their holders in time when it can't.

mod belief;
mod held;
mod renew;
mod schedule;

pub(crate) use belief::{handoff_deadline, lease_deadline};
pub(crate) use held::{LeaseParams, LeaseState};
pub(crate) use renew::Watchdog;
pub use schedule::{EntryId, Schedule};
