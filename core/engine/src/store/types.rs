//! The requests and responses of the [`Store`](super::Store) trait.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::{Notify, SetOnce};

use crate::sys::{AttemptId, BootTime};
use crate::{ClientInfo, Error, ErrorKind, LostReason, Name, Owner, Result};

/// How a lock is held.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum LockMode {
    /// By one holder.
    #[default]
    Exclusive,
    /// Together with other readers, but no writer.
    Shared,
    /// As `count` of a semaphore's `capacity` permits.
    Permits {
        /// The number of permits, at least 1.
        count: u32,
        /// The semaphore's capacity, on which all current holders and waiters must agree.
        capacity: u32,
    },
}

impl LockMode {
    /// Returns whether both modes can be used with the same name at the same time.
    ///
    /// A name is either a read-write lock or a semaphore of one capacity. If two programs disagree
    /// about that, no order of grants is correct for both.
    #[must_use]
    pub fn is_compatible(self, other: Self) -> bool {
        self.capacity() == other.capacity()
    }

    #[doc(hidden)]
    pub fn capacity(self) -> Option<u32> {
        match self {
            Self::Permits { capacity, .. } => Some(capacity),
            _ => None,
        }
    }

    /// Returns the stored form: `exclusive`, `shared`, or `2/10` for 2 of 10 permits.
    #[doc(hidden)]
    pub fn encoded(self) -> impl fmt::Display {
        fmt::from_fn(move |f| match self {
            Self::Exclusive => f.write_str("exclusive"),
            Self::Shared => f.write_str("shared"),
            Self::Permits { count, capacity } => write!(f, "{count}/{capacity}"),
        })
    }

    #[doc(hidden)]
    pub fn encode(self) -> String {
        self.encoded().to_string()
    }

    #[doc(hidden)]
    pub fn decode(text: &str) -> Option<Self> {
        match (text, text.split_once('/')) {
            ("exclusive", _) => Some(Self::Exclusive),
            ("shared", _) => Some(Self::Shared),
            (_, Some((count, capacity))) => {
                Some(Self::Permits { count: count.parse().ok()?, capacity: capacity.parse().ok()? })
            }
            _ => None,
        }
    }
}

impl fmt::Display for LockMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exclusive => f.write_str("an exclusive lock"),
            Self::Shared => f.write_str("a shared lock"),
            Self::Permits { capacity, .. } => write!(f, "a semaphore of {capacity}"),
        }
    }
}

/// A request for one lock. Repeating it with the same attempt id is safe.
#[derive(Clone, Debug)]
pub struct AcquireRequest {
    /// The lock.
    pub name: Name,
    /// How to hold it.
    pub mode: LockMode,
    /// Identifies the attempt across its retries.
    pub attempt_id: AttemptId,
    /// How long the holder may use the lease without renewing it.
    pub ttl: Duration,
    /// How much longer the store keeps the lease, so that the holder stops first.
    pub lock_delay: Duration,
    /// Whether the watchdog will renew the lease.
    pub auto_renew: bool,
    /// How to join the queue if the lock is busy, or `None` not to wait.
    pub wait: Option<QueueOptions>,
    /// The identity for deadlock detection.
    pub owner: Option<Owner>,
    /// What `inspect` shows about the caller.
    pub client_info: Arc<ClientInfo>,
}

impl AcquireRequest {
    /// Returns how many fencing tokens the lease reserves.
    #[must_use]
    pub fn token_count(&self) -> u32 {
        match (self.mode, &self.wait) {
            (LockMode::Exclusive, Some(wait)) => wait.token_count,
            _ => 1,
        }
    }

    /// Returns the error for a request whose attempt has a tombstone.
    pub fn cancelled(&self) -> Error {
        let message = format!("the attempt to acquire lock {} was cancelled", self.name);
        Error::new(ErrorKind::Cancelled, message)
    }

    /// Returns the error for a request whose lock is in use as `current`.
    pub fn mode_conflict(&self, current: LockMode) -> Error {
        let Self { name, mode, .. } = self;
        Error::invalid_input(format!(
            "lock {name} is in use as {current} but was requested as {mode}"
        ))
    }
}

/// How an attempt waits in a lock's queue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QueueOptions {
    /// How long after its last heartbeat the waiter counts as dead.
    pub waiter_ttl: Duration,
    /// How long the waiter has to confirm a hand-off.
    pub handoff_ttl: Duration,
    /// Whether a hand-off grants the full ttl instead, if the store sees that the waiter's client is
    /// alive. It is set only for a backend that [sees that](super::queue::QueueBackend::sees_delivery).
    pub direct_handoff: bool,
    /// How often the waiter's client sends a heartbeat.
    pub heartbeat_interval: Duration,
    /// The request is rejected if this many are waiting already.
    pub max_queue: u32,
    /// Higher priorities are served first, and equal ones in arrival order.
    pub priority: i32,
    /// How many consecutive fencing tokens an exclusive lease reserves for a cohort, from 1 to
    /// [`MAX_TOKEN_BLOCK`](super::queue::rules::MAX_TOKEN_BLOCK). The store returns the highest.
    pub token_count: u32,
    /// How many callers wait in the client without an entry of their own. They count as waiters.
    pub backlog: u32,
}

/// The state of one wait, shared between the caller and the store.
#[derive(Debug)]
pub struct Wait {
    /// When the caller will give up.
    pub deadline: BootTime,
    /// Set by the store once the attempt has joined the queue.
    pub queued: SetOnce<()>,
    backlog: AtomicU32,
    pub(super) backlog_changed: Notify,
    requests: AtomicU32,
    responses: AtomicU32,
}

impl Wait {
    /// Creates a wait that ends at `deadline`.
    #[must_use]
    pub fn until(deadline: BootTime) -> Arc<Self> {
        let (queued, backlog, backlog_changed, requests, responses) = Default::default();
        Arc::new(Self { deadline, queued, backlog, backlog_changed, requests, responses })
    }

    /// Returns the current value of [`QueueOptions::backlog`], which the store should keep up with.
    #[must_use]
    pub fn backlog(&self) -> u32 {
        self.backlog.load(Ordering::Relaxed)
    }

    pub(crate) fn set_backlog(&self, backlog: u32) {
        if self.backlog.swap(backlog, Ordering::Relaxed) != backlog {
            self.backlog_changed.notify_one();
        }
    }

    /// Runs an acquire request, and records whether it had a response.
    pub(super) async fn track<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        self.requests.fetch_add(1, Ordering::SeqCst);
        request.await.inspect(|_| _ = self.responses.fetch_add(1, Ordering::SeqCst))
    }

    pub(super) fn was_sent(&self) -> bool {
        self.requests.load(Ordering::SeqCst) > 0
    }

    /// Returns whether the store has tracked the attempt's requests, and none can still arrive.
    pub(crate) fn is_settled(&self) -> bool {
        let requests = self.requests.load(Ordering::SeqCst);
        requests > 0 && requests == self.responses.load(Ordering::SeqCst)
    }
}

/// How the requests of a batch relate to each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchMode {
    /// All are granted, or none is. The requests must not wait.
    Atomic,
    /// Each succeeds or fails by itself.
    Independent,
    /// Each changes the mode of a lease that its attempt holds. An attempt that holds nothing is
    /// rejected as cancelled, because others may have held the lock since.
    Convert,
}

/// A granted lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Grant {
    /// The fencing token, if the store has them. A reader's token is at least that of every earlier
    /// writer, and lower than that of every later one.
    pub fencing_token: Option<u64>,
    /// Until when the holder may treat the lease as valid. This may have passed already.
    pub valid_until: BootTime,
    /// When the first renewal is due at the latest.
    pub renew_by: BootTime,
    /// Whether a request of this attempt got no response and may still arrive.
    pub in_doubt: bool,
}

impl Grant {
    /// Returns a grant that must be renewed halfway between `now` and `valid_until`.
    pub fn new(fencing_token: Option<u64>, now: BootTime, valid_until: BootTime) -> Self {
        let renew_by = now + valid_until.since(now) / 2;
        Self { fencing_token, valid_until, renew_by, in_doubt: false }
    }
}

/// The result of one request that does not wait.
#[derive(Clone, Debug)]
pub enum TryAcquire {
    /// The lock was acquired.
    Granted(Grant),
    /// The lock is busy. The holder is `None` if the lock was free, but another lock of an atomic
    /// batch was not.
    Busy(Option<CurrentHolder>),
    /// This request failed, independently of the others.
    Rejected(Error),
}

/// The holder of a busy lock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CurrentHolder {
    /// How long the store will keep the lease, if that is known and finite.
    pub expires_in: Option<Duration>,
    /// The holder, if it is a leasehold client.
    pub client_info: Option<Arc<ClientInfo>>,
}

/// Identifies a lease or a waiting attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseRef {
    /// The lock.
    pub name: Name,
    /// How it is held.
    pub mode: LockMode,
    /// The attempt that holds it.
    pub attempt_id: AttemptId,
    /// The ttl to renew for. A release ignores it.
    pub ttl: Duration,
    /// How much longer than `ttl` the store keeps the lease.
    pub lock_delay: Duration,
}

impl LeaseRef {
    /// Returns the lease that `request` would obtain.
    #[must_use]
    pub fn of(request: &AcquireRequest) -> Self {
        let &AcquireRequest { mode, attempt_id, ttl, lock_delay, .. } = request;
        Self { name: request.name.clone(), mode, attempt_id, ttl, lock_delay }
    }
}

/// A request to move a lease to another attempt.
#[derive(Clone, Debug)]
pub struct TransferRequest {
    /// The attempt that holds the lease, and no longer uses it.
    pub from: AttemptId,
    /// The new attempt. The lease expires after its ttl and lock-delay, even if that is earlier.
    pub to: LeaseRef,
    /// This client, if it will renew and release the lease. Otherwise the lease is left to expire.
    pub resumer: Option<Arc<ClientInfo>>,
}

/// The result of renewing one lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RenewResponse {
    /// The lease is still held.
    Renewed {
        /// The store keeps the lease at least this long after the renewal was sent. This includes
        /// the lock-delay.
        granted_ttl: Duration,
    },
    /// The lease has ended.
    Lost(LostReason),
    /// The store could not renew this lease, but a retry may succeed.
    Failed,
}

/// The result of releasing one lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReleaseResponse {
    /// The attempt held the lock. This is also reported if the request had to be sent twice,
    /// because the first copy may have released it.
    Released,
    /// The attempt was waiting.
    Dequeued,
    /// The attempt neither held the lock nor waited for it.
    NotHeld,
    /// The store could not release this lease, but a retry may succeed.
    Failed,
}

/// A request to change a semaphore's capacity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResizeRequest {
    /// The capacity that the caller expects. The resize fails if the current capacity differs.
    pub from: u32,
    /// The new capacity, at least 1.
    pub to: u32,
    /// The version of the previous resize, or 0 if there is none.
    pub version: u64,
}

/// The result of a [`ResizeRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResizeResponse {
    /// The capacity was changed.
    Changed {
        /// The version of this resize, which is higher than all earlier ones.
        version: u64,
    },
    /// Nothing was changed.
    Unchanged {
        /// The lock's mode, or `None` if it is free and was not resized.
        current: Option<LockMode>,
        /// The version of the last resize, or 0 if there is none.
        version: u64,
    },
}
