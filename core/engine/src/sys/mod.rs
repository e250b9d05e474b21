//! Operating system services: time, randomness, spawning, files, sockets and fork handling.
//!
//! The rest of the crate uses them through [`Env`], so that a simulator, a test or a WebAssembly
//! host can supply its own. `unix` and `windows` have the same modules and functions, and all of the
//! crate's unsafe code.

mod attempt_id;
mod clock;
mod env;
#[cfg(not(all(feature = "native", unix)))]
#[path = "fork_stub.rs"]
pub mod fork;
#[cfg(feature = "native")]
mod native;
mod once;
mod pace;
mod traits;
#[cfg(all(feature = "native", unix))]
mod unix;
pub mod wall_time;
#[cfg(all(feature = "native", windows))]
mod windows;

#[cfg(all(
    feature = "native",
    not(any(target_os = "linux", target_os = "android", target_vendor = "apple", windows))
))]
compile_error!(
    "leasehold does not know which of this system's clocks counts suspend: port it in src/sys, or turn \
     off the feature `native` and supply an Env"
);

pub use attempt_id::AttemptId;
pub use clock::{BootTime, Timestamp};
pub use env::Env;
#[cfg(feature = "native")]
pub use native::OsRandom;
#[cfg(feature = "native")]
pub use native::boot_id;
#[cfg(feature = "native")]
pub use native::{BootClock, host_name, thread};
pub use once::ForkSafeOnce;
pub use pace::MAX_TIME_LIMIT;
pub use traits::{Clock, Executor, Rng};
#[cfg(all(feature = "native", unix))]
pub use unix::*;
#[cfg(all(feature = "native", windows))]
pub(crate) use windows::*;

/// A future in a box, as the methods of this crate's traits return it.
///
/// `Box::pin(async { … })` creates one.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Locks a mutex, ignoring poisoning. No critical section in this crate can panic halfway through
/// an update.
pub fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
