//! The messages, with one file per feature.
//!
//! Doc comments of records are copied into every language, so they must not use Rust's syntax.

// A variant that is added to the core must be added to the bindings too.
#![deny(clippy::wildcard_enum_match_arm)]

use crate::message::Visitor;

pub(crate) use inspect::LockMode;
pub(crate) use lease::LeaseDetails;
pub use lease::ReleaseStatus;
pub use lock::LockCall;

macro_rules! features {
    ($($feature:ident),*) => {
        /// Calls `visitor` with every message type.
        pub fn visit_messages(visitor: &mut impl Visitor) {
            $($feature::visit(visitor);)*
        }
    };
}

mod adaptive_ttl;
mod audit;
mod batcher;
mod cache;
mod client;
mod count_down_latch;
mod credentials;
mod double_barrier;
mod election;
mod events;
mod fencing;
mod inspect;
mod job;
mod lease;
mod lock;
mod logs;
mod manager;
mod metrics;
mod multi_lock;
mod outcome;
mod rate_limiter;
mod registry;
mod release_request;
mod saga;
mod spans;
mod testing;

features!(
    adaptive_ttl,
    audit,
    cache,
    batcher,
    client,
    count_down_latch,
    credentials,
    double_barrier,
    election,
    events,
    fencing,
    inspect,
    job,
    lease,
    lock,
    logs,
    manager,
    metrics,
    multi_lock,
    outcome,
    rate_limiter,
    registry,
    release_request,
    saga,
    spans,
    testing
);
