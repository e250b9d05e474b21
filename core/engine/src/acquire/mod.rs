//! The client side of acquiring locks: retries, outage policies, reentrancy, backlogs, cohorts,
//! multi-locks and deadlock detection. How an attempt waits is up to the store.
//!
//! A single lock passes these methods of [`Attempt`], each of which calls the next:
//!
//! | method | adds |
//! |---|---|
//! | `acquire_and_report` | metrics, events and spans |
//! | `acquire` | closing, and the error of a timeout; a cohort or an owner takes a detour from here |
//! | `request_with_outage_policy` | `on_unavailable` |
//! | `request_lease` | the attempt id, its place in the backlog, its drop guard, and the watchdog |
//! | `send_with_retry` | retries during an outage |
//! | `wait_for_grant` or `try_once` | the deadline and deadlock detection, around the store's call |

mod attempt;
mod backlog;
mod cohort;
mod deadlock;
mod multi;
mod observed;
mod outage;
mod overtime;
mod precondition;
mod request;
mod resume;
mod timeout;

pub(crate) use attempt::{Acquirer, Attempt, LockSpec};
pub(crate) use cohort::unsupported;
pub(crate) use outage::local_unsupported;
pub use precondition::Precondition;
