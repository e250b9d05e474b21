//! The interfaces below a [`Client`](crate::Client), for custom stores, transports and runtimes.
//!
//! **This module is unstable.** It may change in any minor release, and applications do not need it.
//!
//! * To add a store, implement [`Store`], or [`queue::QueueBackend`] if it can run a transaction, and
//!   pass it to [`Client::from_store`](crate::Client::from_store).
//! * To reach Redis through another client library, implement `redis::Transport`.
//! * To supply time, randomness and spawning, as a simulator does, build a [`Runtime`] on an [`Env`].

pub use leasehold_engine::raw::*;

/// The interface between the Redis store and a client library.
#[cfg(feature = "redis-transport")]
pub mod redis {
    pub use leasehold_redis::{
        Cmd, ConnectionRole, FailoverListener, PubSub, RedisUrl, Subscriber, Transport,
        TransportFactory, Value, transport,
    };
}
