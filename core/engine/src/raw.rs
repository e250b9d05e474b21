//! The interfaces below a [`Client`](crate::Client), for stores and runtimes.
//!
//! **This module is unstable.** It may change in any minor release, and applications do not need it.
//! The built-in stores use nothing but it and the types of the stable API. Those types have some more
//! constructors for stores, which are as unstable and are left out of their documentation.
//!
//! * To add a store, implement [`Store`], or [`queue::QueueBackend`] if it can run a transaction, and
//!   pass it to [`Client::from_store`](crate::Client::from_store). To open it from a URL, also implement
//!   [`ParsedUrl`].
//! * To supply time, randomness and spawning, as a simulator does, build a [`Runtime`] on an [`Env`].

pub use crate::name::quote_truncated;
pub use crate::runtime::default_env;
#[cfg(not(feature = "native"))]
pub use crate::runtime::set_default_env;
pub use crate::store::availability::record_if_reply;
pub use crate::store::batch::{isolate_failures, join_parts};
pub use crate::store::client_record::ClientRecord;
pub use crate::store::credentials::read_password_file;
pub use crate::store::diagnosis::parse_version;
pub use crate::store::listing::{Listing, Page};
pub use crate::store::provider_cache::ProviderCache;
pub use crate::store::sweep::log_failed_sweep;
pub use crate::store::{
    AcquireRequest, Availability, BatchMode, CurrentHolder, CustomTransport, DIAGNOSIS_TIMEOUT,
    Grant, InspectQuery, KvChange, KvEntry, KvStore, LeaseRef, MAX_LISTED, OpenContext, ParsedUrl,
    QueueOptions, RateAlgorithm, RateDecision, RateLimitStore, RateOperation, RateRequest,
    ReleaseResponse, RenewResponse, ResizeRequest, ResizeResponse, Store, StoreListener,
    TransferRequest, TryAcquire, Wait, WaitEdge, WaitForGraph, WatchResponse, issued_token,
    lease_deadline, open,
};
#[cfg(feature = "native")]
pub use crate::sys::BootClock;
pub use crate::sys::{AttemptId, BootTime, Clock, Env, Executor, Rng, Timestamp};
pub use crate::watchdog::Runtime;

/// The protocol of stores that keep a queue of waiters, and hand a lock to the next one.
pub mod queue {
    pub use crate::store::queue::{
        AcquireResponse, BackendListener, HandOffNotice, Heartbeat, HeartbeatResponse,
        QueueBackend, QueueStore, rules,
    };
}

/// The protocol of stores that have sessions and order their writes.
pub mod session {
    pub use crate::store::session::*;
}

/// The memory store, whose table other stores use as a copy of a lock's rows.
pub mod memory {
    pub use crate::store::memory::{Locks, MemoryLockTable, MemoryStore, MemoryUrl, Shared};
}

/// Parses and displays store URLs, without ever showing a credential.
pub mod url {
    pub use crate::store::login::Login;
    pub use crate::store::scheme::{DatabaseScheme, store_names, store_of};
    pub use crate::store::url::*;
}

/// Finds an application's table in PostgreSQL. The SQL store and the fencing helpers share this text.
pub mod postgres_catalog {
    pub use crate::store::postgres_catalog::{create_unless_found, tables_named};
}

/// The defaults and limits on which clients and stores agree.
pub mod limits {
    pub use crate::options::{
        CONNECT_TIMEOUT, DEFAULT_TTL, HANDOFF_TTL, HEARTBEAT_INTERVAL, MAX_QUEUED,
        MAX_RESPONSE_BYTES, MAX_SEPARATE_RENEWALS, MAX_TTL, MAX_WAIT, MIN_TTL, REQUEST_TIMEOUT,
        TOMBSTONE_TTL, WAITER_TTL, lock_delay,
    };
    pub use crate::sys::MAX_TIME_LIMIT;
}

/// Timeouts, backoff and tasks, on the injected clock.
pub mod runtime {
    pub use crate::runtime::{
        Backoff, Lanes, WriteBatch, access_file, connect_within_limit, excused, read_file,
        read_text_file, run_unless, silence, timeout_at, within_limit,
    };
    #[cfg(feature = "native")]
    pub use crate::runtime::{io_handle, spawn_here};
}

/// The services of the operating system that need care across a `fork`, or on a shared host.
pub mod sys {
    #[cfg(all(feature = "native", unix))]
    pub use crate::sys::ownership;
    pub use crate::sys::{ForkSafeOnce, fork, lock, wall_time};
    #[cfg(feature = "native")]
    pub use crate::sys::{OsRandom, boot_id, directory::Directory, thread};
}
