//! Test support for leasehold: the store contract suite, checkers, virtual time, and real servers
//! and processes.
//!
//! The tests of the library, its bindings and third-party stores use this crate. Do not use it in
//! production code.

mod binaries;
mod language;
pub mod oracle;
pub mod permit_checker;
mod tempdir;

pub use binaries::binary;
pub use language::{Language, Runner, swift_program};
pub use tempdir::{tempdir, tempdir_in_memory};

// The demo uses only the items above.
#[cfg(feature = "full")]
pub mod backend;
#[cfg(feature = "full")]
pub mod contract;
#[cfg(feature = "full")]
pub mod deployments;
#[cfg(feature = "full")]
mod fenced_resource;
#[cfg(feature = "full")]
pub mod history;
#[cfg(feature = "full")]
pub mod interop;
#[cfg(feature = "full")]
mod manual_clock;
#[cfg(feature = "full")]
mod manual_poller;
#[cfg(feature = "full")]
pub mod model;
#[cfg(feature = "full")]
mod need;
#[cfg(feature = "full")]
mod process;
#[cfg(feature = "full")]
mod property;
#[cfg(feature = "full")]
pub mod proxy;
#[cfg(feature = "full")]
mod random;
#[cfg(feature = "full")]
mod scale;
#[cfg(feature = "full")]
pub mod server;
#[cfg(feature = "full")]
pub mod sim;
#[cfg(feature = "full")]
pub mod suite;
#[cfg(feature = "full")]
pub mod tier;
#[cfg(feature = "full")]
mod virtual_time;
#[cfg(feature = "full")]
mod writer_lock;

#[cfg(feature = "full")]
pub use {
    fenced_resource::FencedResource,
    manual_clock::ManualClock,
    manual_poller::ManualPoller,
    process::Process,
    property::property,
    random::SeededRandom,
    scale::{scaled, soak},
    virtual_time::VirtualRuntime,
    writer_lock::{WriterLockGuard, pause_between_transactions},
};
