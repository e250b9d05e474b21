//! Checks the guarantees while a schedule runs.
//!
//! The checker reads the simulated server's keys, and samples `is_held` and `remaining` of each
//! lease. It does not rely on the library's own account of events. Each violation starts with a
//! code, which `scripts/mutants` parses:
//!
//! | code | guarantee |
//! |---|---|
//! | O1 | Lease validity: valid leases never conflict, and each exists in the store. |
//! | O2 | Fencing tokens increase with each grant, and a lease's token never changes. |
//! | O3 | Grants: an attempt is granted at most once, as requested, and not after its tombstone. |
//! | O4 | No orphans: the lock of an attempt that has ended becomes free in time. |
//! | O5 | Progress: waiters are granted in order, and calls return in time. |
//! | O6 | Deadlines: a lease ends locally before it ends in the store, and its loss is reported. |
//! | O7 | No request ends or changes another holder's lease. |
//! | O8 | No state is left over, and a lock's keys are consistent. |

mod cause;
mod cohort;
mod fairness;
mod fencing;
mod keys;
mod liveness;
mod ops;
mod ownership;
mod safety;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use cause::Cause;
pub(crate) use ops::{OpRequest, Outcome};
pub(crate) use state::{CheckResult, Checker, StoreAnomaly};

pub(crate) use self::fencing::token_or_epoch;
use super::SECOND;

/// The time after which a client gives up a request. It also bounds `try_acquire`.
pub(crate) const REQUEST_TIMEOUT: u64 = 5 * SECOND;
/// The duration of a provisional lease that a hand-off grants.
const HANDOFF_TTL: u64 = SECOND * 3 / 2;
/// The time for which a fault can have effects after it ends: a request in flight, its timeout, and
/// the backoff before the retry.
const RECOVERY_TIME: u64 = 10 * SECOND;
