//! Locks on any store that has a consistent read and a conditional write of one record.
//!
//! Each lock is one [`Record`]. A client reads it, applies the engine's lock rules, and writes it back if
//! its version has not changed. The store expires nothing: a record holds absolute times, which clients
//! compare with the clock in the store's responses. `docs/stores/record-stores.md` describes the behaviour.
//!
//! This crate does no I/O. Kubernetes, S3 and DynamoDB each implement [`RecordBackend`].

mod backend;
mod clock;
mod commit;
mod cursor;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod inspect;
mod kv;
mod local;
mod observation;
mod operation;
mod record;
mod settings;
mod store;
mod sweep;
mod table;
mod wait;

pub use backend::{
    Dated, ForeignHolder, Key, Kind, ListQuery, Page, RecordBackend, Stored, Traffic, Version,
};
pub use record::{Holder, Record};
pub use settings::{RETENTION, Settings, SweepSettings};
pub use store::{MAX_CAPACITY, RecordStore};
