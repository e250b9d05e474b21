//! The contract suite: the cases that a backend of the queue protocol must pass.
//!
//! Implement [`StoreHarness`] for the backend, and pass it to [`tests`].

mod cases;
mod fixture;
mod harness;
mod listener;
mod trials;

pub use fixture::{Fixture, HANDOFF_TTL, HEARTBEAT_INTERVAL, LOCK_DELAY, TTL, WAITER_TTL};
#[cfg(feature = "sql")]
pub use harness::SqlHarness;
pub use harness::{
    ClientId, MINIMAL_ACL, MemoryHarness, RedisHarness, RedisVariant, SimRedisHarness,
    SqliteHarness, StoreHarness, dialect_acl, sim_redis,
};
pub use listener::RecordingListener;
pub use trials::tests;

/// A test case for a queue backend.
type Case = crate::suite::Case<fn(&mut Fixture<'_>)>;
