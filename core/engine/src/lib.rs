//! The engine of leasehold: locks, leases, renewal and the recipes, on any store.
//!
//! Applications depend on the crate `leasehold`, which exports this API together with the stores. Depend
//! on this crate only to write a store, for which [`raw`] has the interfaces.
//!
//! The code that decides who holds a lock is in `locks`, `acquire`, `lease`, `watchdog` and `store`.

#![cfg_attr(
    not(feature = "recipes"),
    allow(dead_code, reason = "leases have hooks for the recipes")
)]

mod acquire;
mod client;
mod error;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
#[doc(hidden)]
pub mod internal;
mod lease;
mod locks;
mod lost_reason;
mod misuse;
mod name;
pub mod observability;
mod options;
mod outage_policy;
mod owner;
mod printable;
pub mod raw;
#[cfg(feature = "recipes")]
pub mod recipes;
mod redact;
mod runtime;
mod store;
mod sys;
pub mod testing;
mod watchdog;

pub use client::{Client, ClientOptions};
pub use error::{Error, ErrorKind, Result};
pub use lease::{Lease, ReleaseStatus};
pub use locks::{Busy, Lock, MultiLease, MultiLock, RwLock, Semaphore};
pub use lost_reason::LostReason;
pub use name::Name;
pub use options::{LockOptions, WaitTimeout};
pub use outage_policy::{OnUnavailable, RetryPolicy};
pub use owner::{ClientInfo, Owner};
#[cfg(feature = "native")]
pub use runtime::block_on;
pub use store::{
    Capabilities, Credentials, CredentialsProvider, FaultTolerance, Finding, ForceReleaseOptions,
    ForceReleaseResult, HolderInfo, LockInfo, LockMode, Severity, StoreUrl, SupportedModes,
    TokenSource, WaiterInfo,
};
pub use sys::BoxFuture;
#[cfg(feature = "native")]
pub use watchdog::{release_all, shutdown};
