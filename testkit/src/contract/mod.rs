//! The contract suite: test cases that store implementations must pass.
//!
//! Every store must pass [`UNIVERSAL_CASES`]. A queue backend must also pass the queue cases,
//! [`all_cases`]: implement [`StoreHarness`] for it and pass the harness to [`trials`].

mod case;
mod cases;
mod fixture;
mod harness;
mod listener;
mod trials;
mod universal;

pub use case::Case;
pub use cases::{all_cases, basic_cases};
pub use fixture::{Fixture, HANDOFF_TTL, HEARTBEAT_INTERVAL, LOCK_DELAY, TTL, WAITER_TTL};
pub use harness::{
    ClientId, MINIMAL_ACL, MemoryHarness, RedisHarness, RedisVariant, SimRedisHarness, SqlHarness,
    SqliteHarness, StoreHarness, dialect_acl, sim_redis,
};
pub use listener::RecordingListener;
pub use trials::{HarnessFactory, required, results_tsv, trials};
pub use universal::{UNIVERSAL_CASES, UniversalCase};
