//! Operating system services: time, randomness, spawning and fork handling.
//!
//! The rest of the crate uses them through [`Env`], so that a simulator, a test or a WebAssembly
//! host can supply its own. All unsafe code of the crate is in this directory.

mod attempt_id;
mod clock;
mod env;
mod once;
mod traits;
pub(crate) mod wall_time;

#[cfg(not(feature = "native"))]
#[path = "fork_stub.rs"]
pub(crate) mod fork;
#[cfg(feature = "native")]
mod unix;

pub use attempt_id::AttemptId;
pub use clock::{BootTime, Timestamp};
pub use env::Env;
pub use once::ForkSafeOnce;
pub use traits::{Clock, Executor, Rng};
#[cfg(feature = "native")]
pub(crate) use unix::fork;
#[cfg(feature = "native")]
pub use unix::native::{BootClock, thread};
#[cfg(feature = "native")]
pub(crate) use unix::native::{OsRandom, host_name};
#[cfg(feature = "sqlite")]
pub(crate) use unix::{home_dir, native::boot_id};

/// A future in a box, as the methods of this crate's traits return it.
///
/// `Box::pin(async { … })` creates one.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Locks a mutex, ignoring poisoning. No critical section in this crate can panic halfway through
/// an update.
pub(crate) fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
