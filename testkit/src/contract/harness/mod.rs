//! The interface through which the queue cases control a store, and its implementations.

mod memory;
mod redis;
mod sim_redis;
#[cfg(feature = "sql")]
mod sql;
mod sqlite;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use leasehold::raw::queue::QueueBackend;

use super::RecordingListener;
use crate::suite::Need;

pub use memory::MemoryHarness;
pub use redis::{MINIMAL_ACL, RedisHarness, RedisVariant, dialect_acl};
pub use sim_redis::{SimRedisHarness, sim_redis};
#[cfg(feature = "sql")]
pub use sql::SqlHarness;
pub use sqlite::SqliteHarness;

/// Selects one of a harness's two clients, which are as independent as two processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientId {
    /// The first client.
    First,
    /// The second client.
    Second,
}

/// An initially empty store under test, with two clients and a controllable clock.
pub trait StoreHarness {
    /// Returns a client's backend.
    fn store(&self, id: ClientId) -> &dyn QueueBackend;

    /// Returns the listener that has recorded all of a client's notifications.
    fn listener(&self, id: ClientId) -> &RecordingListener;

    /// Runs `future` to completion without advancing virtual time.
    fn drive(&self, future: Pin<&mut dyn Future<Output = ()>>);

    /// Advances the boot clock and the wall clock by `duration`.
    fn advance(&self, duration: Duration);

    /// Returns the resolution with which the harness controls the store's clock.
    fn tick(&self) -> Duration {
        Duration::from_nanos(1)
    }

    /// Returns the needs that do not depend on the store's capabilities, and that it meets.
    fn offers(&self) -> &[Need] {
        &[Need::Clock, Need::StoredWatches]
    }

    /// Steps the store's wall clock, if the harness offers [`Need::WallClock`].
    fn step_wall(&self, _seconds: i64) {}

    /// Sets the store's wall clock, if the harness offers [`Need::WallClock`].
    fn set_wall_us(&self, _wall_us: u64) {}

    /// Drops a client without releasing its leases or queue positions.
    fn crash(&mut self, id: ClientId);

    /// Drops both clients and opens the store again. Returns false if the store's data cannot
    /// outlive its clients.
    fn reopen(&mut self) -> bool;

    /// Returns the total number of stored records, such as leases, waiters, tombstones and watches,
    /// or `None` if they cannot be counted.
    fn record_count(&self) -> Option<usize>;
}
