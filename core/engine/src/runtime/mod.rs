//! The shared tokio runtime, and helpers for futures that use the injected clock.

#[cfg(feature = "native")]
mod block_on;
#[cfg(feature = "native")]
mod executor;
mod files;
#[cfg(not(feature = "native"))]
mod hosted;
mod lanes;
mod schedule;
mod shutdown;
mod time;
mod time_limit;
mod write_batch;

#[cfg(feature = "native")]
pub use block_on::block_on;
#[cfg(feature = "native")]
pub use executor::io_handle;
#[cfg(feature = "native")]
pub use executor::spawn_here;
#[cfg(feature = "native")]
pub use executor::{default_env, spawn};
pub use files::{access_file, read_file, read_text_file};
#[cfg(not(feature = "native"))]
pub use hosted::{default_env, set_default_env, spawn};
pub use lanes::Lanes;
pub(crate) use schedule::Schedule;
pub(crate) use shutdown::ShutdownSignal;
pub use time::{Backoff, run_unless, timeout_at};
pub(crate) use time_limit::limit_after;
pub use time_limit::{connect_within_limit, excused, silence, within_limit};
pub use write_batch::WriteBatch;
