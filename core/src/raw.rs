//! The interfaces below a [`Client`](crate::Client), for custom stores, transports and runtimes.
//!
//! **This module is unstable.** It may change in any minor release, and applications do not need it.
//!
//! * To add a store, implement [`Store`], or [`queue::QueueBackend`] if it can run a transaction, and
//!   pass it to [`Client::from_store`](crate::Client::from_store).
//! * To reach Redis through another client library, implement [`redis::Transport`].
//! * To supply time, randomness and spawning, as a simulator does, build a [`Runtime`] on an [`Env`].

pub use crate::runtime::default_env;
#[cfg(not(feature = "native"))]
pub use crate::runtime::set_default_env;
pub use crate::store::{
    AcquireRequest, Availability, BatchMode, CurrentHolder, Grant, InspectQuery, KvChange, KvEntry,
    KvStore, LeaseRef, QueueOptions, RateLimitStore, RateOperation, RateRequest, ReleaseResponse,
    RenewResponse, ResizeRequest, ResizeResponse, Store, StoreListener, TransferRequest,
    TryAcquire, Wait, WaitEdge, WaitForGraph, WatchResponse, open,
};
#[cfg(feature = "native")]
pub use crate::sys::BootClock;
pub use crate::sys::{AttemptId, BootTime, Clock, Env, Executor, Rng, Timestamp};
pub use crate::watchdog::Runtime;

/// The interface of a store that keeps a queue of waiters, and hands a lock to the next one.
pub mod queue {
    pub use crate::store::queue::{
        AcquireResponse, BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse,
        QueueBackend, QueueStore,
    };
}

/// The interface between the Redis store and a client library.
pub mod redis {
    #[doc(no_inline)]
    pub use redis::{Cmd, Value};

    pub use crate::store::redis::{
        ConnectionRole, FailoverListener, PubSub, RedisUrl, Subscriber, Transport, TransportFactory,
    };
}
