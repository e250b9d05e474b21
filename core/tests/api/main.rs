//! Tests of the public API that need no server. Most of them run in virtual time.

#[path = "../common/mod.rs"]
mod common;

mod adaptive;
mod batch;
mod cancellation;
mod cohort;
mod cycles;
mod drops;
mod endings;
mod guards;
mod inputs;
mod kinds;
mod lease;
mod many;
mod min_hold;
mod missing_state;
mod model;
mod multi;
mod outage_policy;
mod outages;
mod parties_virtual;
mod processes;
mod stalled;
mod testing;
mod tickets;
mod waiting;
