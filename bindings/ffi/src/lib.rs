//! The language-neutral API that every binding wraps.
//!
//! A native module wraps five types: [`Handle`], [`Operation`], [`LeaseHandle`], [`Subscription`]
//! and [`CompletionQueue`]. Acquiring and releasing a lock are typed calls, because their cost
//! matters. Everything else is a named JSON message that is sent to a handle. The messages are
//! defined in `features/`, and `make stubs` generates their encoders and record types for each
//! language. A new feature therefore needs no native code.
//!
//! ```
//! use leasehold_ffi::{Handle, LockCall, Output};
//!
//! let connect = r#"{"url": "memory://", "client": {"language": "c"}}"#;
//! let client = Handle::default().open("Connect", connect)?;
//! let options = Handle::default().open("ParseOptions", r#"{"options": {"ttl": "30s"}}"#)?;
//! let operation = client.lock(&LockCall { name: "x", options: Some(&options), ..LockCall::default() });
//! assert!(operation.wait_timeout(std::time::Duration::from_secs(10)));
//! let Output::Lease(lease) = operation.take()? else { panic!("the lock is busy") };
//! assert!(lease.is_held());
//! # Ok::<(), leasehold::Error>(())
//! ```

mod completion_queue;
mod error;
mod features;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod handle;
mod id_table;
mod lease;
pub mod message;
mod operation;
mod payload;
mod released_lease;
mod subscription;
mod values;
#[cfg(feature = "native")]
mod wakeup;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use completion_queue::CompletionQueue;
pub use error::error_json;
pub use features::{LockCall, ReleaseStatus, visit_messages};
pub use handle::Handle;
pub use id_table::IdTable;
pub use lease::LeaseHandle;
#[cfg(feature = "native")]
pub use leasehold::internal::{report_unreleased, stop_renewing};
pub use leasehold::raw::runtime::WriteBatch;
pub use leasehold::{Error, ErrorKind};
#[cfg(feature = "native")]
pub use leasehold::{release_all, shutdown};
pub use operation::{Operation, Output};
pub use payload::Payload;
pub use subscription::Subscription;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
