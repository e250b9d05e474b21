//! Background work on behalf of leases: renewal, loss notification, probes during an outage, and
//! releases that no caller waits for.

mod attempts;
mod batches;
mod breaker;
#[cfg(feature = "native")]
mod exit;
#[cfg(feature = "native")]
mod global;
mod holder;
mod listeners;
mod min_hold;
mod reaper;
mod renew;
mod runtime;
mod state;
mod validity;
mod verify;

pub(crate) use attempts::{AttemptGuard, AttemptTracker};
pub(crate) use breaker::CircuitBreaker;
#[cfg(feature = "native")]
pub use exit::report_unreleased;
#[cfg(feature = "native")]
pub(crate) use global::shared_runtime;
#[cfg(feature = "native")]
pub use global::{flush_log, release_all, shutdown, stop_renewing};
pub(crate) use holder::{Callback, OnClose};
pub(crate) use listeners::Dispatch;
pub(crate) use min_hold::release_or_keep;
pub(crate) use reaper::{InFlightGuard, MAX_FLUSH_WAIT};
pub use runtime::Runtime;
pub(crate) use state::LeaseState;
pub(crate) use verify::Verifier;
