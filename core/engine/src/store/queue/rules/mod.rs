//! The lock state machine, as functions of a [`LockTable`], a request and a timestamp.
//!
//! Nothing here reads a clock, waits or contacts a server. The memory and SQLite stores call these
//! functions directly. Property tests check that the Redis scripts behave the same way.

mod batch;
mod fencing_token;
mod grant_policy;
mod heartbeat;
mod resize;
mod table;
#[cfg(test)]
mod tests;
mod transfer;
mod transitions;

pub use batch::atomic_batch_wait_error;
pub use batch::{Transaction, acquire_many, heartbeat_many, release_many, renew_many};
pub use fencing_token::{MAX_FENCING_TOKEN, MAX_TOKEN_BLOCK, next_token, next_token_block};
pub use heartbeat::heartbeat;
pub use resize::{CapacityRecord, RESIZE_RETENTION, resize};
pub use table::{
    HandOff, HolderTotals, LeaseRecord, LockTable, QueueHead, TombstoneReason, WaiterRecord,
};
pub use transfer::transfer;
pub use transitions::{EXPIRED_TOMBSTONE_TTL, retry_delay, upgrade_cycle};
pub use transitions::{acquire, check_grantable, convert, force_release, release, renew};
