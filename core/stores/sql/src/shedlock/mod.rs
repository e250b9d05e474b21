//! The backend for ShedLock's table (`?dialect=shedlock`).
//!
//! A lock is one row, which is held until `lock_until` by the database's clock. There is no queue, so
//! waiters poll, and there are no fencing tokens, shared modes or tombstones. Rows are never deleted,
//! because ShedLock remembers which ones exist.

pub(super) mod diagnose;
pub(super) mod row;
mod statements;
mod store;
pub(super) mod table;

pub(super) use store::ShedLockStore;
