//! The only code that talks to a store, behind one small contract.
//!
//! To add a store: a folder with the same file names, an implementation of [`Store`], an arm in
//! `open.rs`, and a line in `testkit` that runs the contract suite over it.

mod contract;
mod extras;
mod info;
pub mod memory;
mod open;
pub mod queue;
pub mod redis;
#[cfg(feature = "sqlite")]
pub mod sqlite;
mod types;

pub use contract::{
    BackendListener, Capabilities, FaultTolerance, HandOffNotice, Store, SupportedModes,
    TokenSource, TtlScope,
};
pub use extras::{
    KvEntry, KvStore, Quota, RateDecision, RateLimitStore, WaitEdge, WaitForGraph, WatchResponse,
};
pub use info::{
    ForceReleaseOptions, ForceReleaseResult, HolderInfo, InspectQuery, LockInfo, MAX_LISTED,
    WaiterInfo,
};
pub(crate) use open::open;
pub use types::{
    AcquireRequest, AcquireResponse, BatchMode, Cancel, Company, CurrentHolder, LeaseRef, LockMode,
    QueueOptions, ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse,
};
