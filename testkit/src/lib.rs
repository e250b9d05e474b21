//! Test support for leasehold: the store contract suite, checkers, virtual time, and real servers
//! and processes.
//!
//! The tests of the library, its bindings and third-party stores use this crate. Do not use it in
//! production code.

pub mod backend;
pub mod contract;
pub mod deployments;
mod fenced_resource;
pub mod history;
pub mod interop;
mod manual_clock;
mod manual_poller;
pub mod model;
mod need;
pub mod permit_checker;
mod process;
mod property;
pub mod proxy;
mod random;
mod scale;
pub mod server;
pub mod sim;
pub mod slow;
pub mod suite;
mod tempdir;
pub mod tier;
mod virtual_time;
mod writer_lock;

pub use fenced_resource::FencedResource;
pub use leasehold_testkit_base::{Language, Runner, binary, go_program, oracle, swift_program};
pub use manual_clock::ManualClock;
pub use manual_poller::ManualPoller;
pub use process::Process;
pub use property::property;
pub use random::{SeededRandom, seed};
pub use scale::{scaled, soak};
pub use tempdir::{tempdir, tempdir_in_memory};
pub use virtual_time::VirtualRuntime;
pub use writer_lock::{WriterLockGuard, pause_between_transactions};

// A development dependency cannot be optional, so tests get these clients from here.
#[cfg(feature = "records")]
pub use leasehold_record;
#[cfg(feature = "sql")]
pub use {mysql, postgres};
#[cfg(feature = "zookeeper")]
pub use {spawns_core, zookeeper_client};
