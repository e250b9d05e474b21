//! The queue protocol, which memory, Redis and the SQL databases share.
//!
//! The backend keeps a queue of waiters per lock. A release grants a short provisional lease to the
//! next waiter in the same atomic operation, and notifies it. Waiters repeat their request as a
//! heartbeat, which proves that they are alive and finds a grant whose notification was lost.
//!
//! [`rules`] is the state machine that a backend runs, [`QueueBackend`] is its interface, and
//! [`QueueStore`] is the client side.

mod backend;
pub(crate) mod rules;
mod store;
mod waiters;

pub use backend::{AcquireResponse, BackendListener, HandOffNotice, QueueBackend};
pub use store::QueueStore;
