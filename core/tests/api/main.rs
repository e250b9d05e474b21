//! Tests of the public API that need no server. Most of them run in virtual time.

#[path = "../common/mod.rs"]
mod common;

mod adaptive;
mod batch;
mod cache;
mod cancellation;
mod close;
mod cohort;
mod custom_store;
mod deadlock;
mod drop;
mod events;
mod fencing;
mod in_flight;
mod inputs;
mod lease;
mod load;
mod lock_modes;
mod logging;
mod metrics;
mod min_hold;
mod missing_state;
mod model;
mod multi_lock;
mod outage_policy;
mod outages;
mod processes;
mod recipes_virtual;
mod refusals;
mod registry;
mod scale;
mod stalled;
#[cfg(feature = "etcd")]
mod stores_table;
mod streams;
mod testing;
mod tickets;
mod tracing;
mod waiting;
