//! What may be granted: the rules, as functions of a lock's rows and an event. Time and expiry are
//! part of the event; nothing here reads a clock, waits or talks to a server. Memory and SQLite run
//! these functions directly; the scripts of other stores are held to them by property tests.

mod batch;
mod fencing_token;
mod grant_policy;
mod resize;
mod table;
#[cfg(test)]
mod tests;
mod transitions;

pub(crate) use batch::all_or_nothing_waits;
pub use batch::{Transaction, acquire_many, release_many, renew_many};
pub use fencing_token::{MAX_FENCING_TOKEN, MAX_TOKEN_BLOCK, next_token, next_token_block};
pub use resize::{CapacityRecord, RESIZE_RETENTION, resize};
pub use table::{
    HandOff, HolderTotals, LeaseRecord, LockTable, QueueHead, TombstoneReason, WaiterRecord,
};
pub(crate) use transitions::{EXPIRED_TOMBSTONE_TTL, next_look, reader_among};
pub use transitions::{acquire, check_grantable, convert, force_release, release, renew};
