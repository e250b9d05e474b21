//! Runs unmodified third-party lock libraries ("peers") as child processes that tests control.

mod library;
mod locate;
mod monitor;
mod peer;
mod raw_client;
mod trial;

pub use library::{CURATOR, KAZOO, LIBRARIES, Layout, Library, SHEDLOCK, WakeStrategy};
pub use monitor::Monitor;
pub use peer::{AcquireArgs, AcquireOutcome, Peer, ReleaseOutcome};
pub use raw_client::RawClient;
pub use trial::on_peers;
