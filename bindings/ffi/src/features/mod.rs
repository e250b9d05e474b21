//! The messages, with one file per feature.
//!
//! Doc comments of records are copied into every language, so they must not use Rust's syntax.

use crate::message::Visitor;

pub(crate) use lease::ReleaseStatus;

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
mod release_request;
mod spans;
mod testing;

features!(
    adaptive_ttl,
    audit,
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
    release_request,
    spans,
    testing
);
