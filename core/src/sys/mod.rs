//! What the operating system gives: time, randomness, spawning, fork.
//!
//! Everything above asks for these through [`Env`], so that a simulator, a test or a WebAssembly
//! host can supply its own. The only unsafe code of the crate lives in this folder.

mod attempt_id;
mod clock;
mod env;
mod maybe_send;
mod own_map;
mod traits;

#[cfg(feature = "native")]
pub mod child;
#[cfg(feature = "native")]
mod entropy;
#[cfg(feature = "native")]
pub mod fork;
#[cfg(not(feature = "native"))]
#[path = "fork_stub.rs"]
pub mod fork;
#[cfg(feature = "native")]
pub mod home_dir;
#[cfg(feature = "native")]
mod native;
#[cfg(feature = "native")]
mod poller;
#[cfg(feature = "redis")]
mod readiness;

pub use attempt_id::AttemptId;
pub use clock::{BootTime, Timestamp};
pub use env::Env;
pub use maybe_send::{BoxFuture, MaybeSend, MaybeSync};
pub use own_map::OwnMap;
pub use traits::{Clock, Executor, Rng};

#[cfg(feature = "native")]
pub(crate) use entropy::OsRandom;
#[cfg(feature = "native")]
pub use native::{BootClock, boot_id, host_name, thread};
#[cfg(feature = "native")]
pub(crate) use poller::{Poller, Watch};
#[cfg(feature = "redis")]
pub(crate) use readiness::Readiness;
