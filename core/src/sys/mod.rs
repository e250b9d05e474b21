//! Operating system services: time, randomness, spawning and fork handling.
//!
//! The rest of the crate uses them through [`Env`], so that a simulator, a test or a WebAssembly
//! host can supply its own. All unsafe code of the crate is in this directory.

mod attempt_id;
mod clock;
mod env;
mod once;
mod traits;

#[cfg(feature = "native")]
pub mod child;
#[cfg(feature = "native")]
pub mod fork;
#[cfg(not(feature = "native"))]
#[path = "fork_stub.rs"]
pub mod fork;
#[cfg(feature = "native")]
pub mod home_dir;
#[cfg(feature = "native")]
mod native;

pub use attempt_id::AttemptId;
pub use clock::{BootTime, Timestamp};
pub use env::Env;
pub use futures_util::future::BoxFuture;
#[cfg(feature = "native")]
pub(crate) use native::OsRandom;
#[cfg(feature = "native")]
pub use native::{BootClock, boot_id, host_name, thread};
pub use once::ForkSafeOnce;
pub use traits::{Clock, Executor, Rng};

/// Locks a mutex, ignoring poisoning. No critical section in this crate can panic halfway through
/// an update.
pub(crate) fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
