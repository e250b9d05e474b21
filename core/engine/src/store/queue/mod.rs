//! The queue protocol, which memory, Redis and the SQL databases share.
//!
//! The backend keeps a queue of waiters per lock. A release grants a lease to the next waiter in the
//! same atomic operation, and notifies it. That lease is short and provisional, unless the backend
//! sees that the waiter's client is alive. A client sends one heartbeat for all its waiters of a
//! lock, which proves that they are alive and finds a grant whose notification was lost.
//!
//! [`rules`] is the state machine that a backend runs, [`QueueBackend`] is its interface, and
//! [`QueueStore`] is the client side.

mod allowance;
mod backend;
mod late_grant;
pub mod rules;
mod store;
mod waiters;

pub use backend::{
    AcquireResponse, BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse, QueueBackend,
};
pub use store::QueueStore;
