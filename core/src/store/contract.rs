//! The contract of a store. Small on purpose: everything a caller sees (waiting, renewal, loss,
//! cancellation) is built once above it.
//!
//! What every store must keep, and the contract suite in `testkit` shows:
//! * each ask, release and renewal is atomic and idempotent per token;
//! * a token is owner at most once, for one contiguous tenure;
//! * fences strictly increase per lock, also across release, expiry and deletion of its rows;
//! * only the store's own clock decides expiry;
//! * a release and an expiry seen by any request grant the next live waiter in the same step.

use std::fmt;
use std::sync::Weak;

use super::extras::{KvStore, RateLimitStore, WaitForGraph};
use super::{
    AcquireRequest, AcquireResponse, BatchMode, Cancel, ForceReleaseOptions, ForceReleaseResult,
    InspectQuery, LeaseRef, LockInfo, LockMode, ReleaseResponse, RenewResponse, ResizeRequest,
    ResizeResponse,
};
use crate::store::queue::rules::HandOff;
use crate::sys::{AttemptId, BootTime, BoxFuture, MaybeSend, MaybeSync};
use crate::{Error, ErrorKind, Name, Result};

/// Access to one store. Object-safe. Cancelling (dropping) a returned future leaves it unknown
/// whether the request took place; the caller then releases with a tombstone.
///
/// `acquire`, `release`, `inspect` and `force_release` may do a bounded amount of local work in the polling
/// thread; `renew` must not block it at all, for it runs on the lease thread.
pub trait Store: MaybeSend + MaybeSync {
    /// What this store can do, survive and promise.
    fn capabilities(&self) -> &Capabilities;

    /// Asks for locks, in one round trip per node. The answers are in the order of the asks.
    fn acquire<'a>(
        &'a self,
        requests: &'a [AcquireRequest],
        how: BatchMode,
    ) -> BoxFuture<'a, Result<Vec<AcquireResponse>>>;

    /// Prolongs tenures; never re-creates one. Never shortens one.
    fn renew<'a>(&'a self, holds: &'a [LeaseRef]) -> BoxFuture<'a, Result<Vec<RenewResponse>>>;

    /// Ends tenures and leaves queues, and grants the next waiters.
    fn release<'a>(
        &'a self,
        holds: &'a [LeaseRef],
        cancel: Cancel,
    ) -> BoxFuture<'a, Result<Vec<ReleaseResponse>>>;

    /// Shows locks to people and tools.
    fn inspect<'a>(&'a self, what: &'a InspectQuery) -> BoxFuture<'a, Result<Vec<LockInfo>>>;

    /// Ends a tenure from outside. The holder is told `revoked` at its next renewal.
    fn force_release<'a>(
        &'a self,
        name: &'a Name,
        reason: &'a ForceReleaseOptions,
    ) -> BoxFuture<'a, Result<ForceReleaseResult>>;

    /// Changes a semaphore's number of permits, if it is what the change says; those who fit then are
    /// granted in the same step. Refused by a store that can't.
    fn resize<'a>(
        &'a self,
        name: &'a Name,
        change: &'a ResizeRequest,
    ) -> BoxFuture<'a, Result<ResizeResponse>> {
        let _ = change;
        let refusal = self.capabilities().unsupported("change of its permits", name);
        Box::pin(std::future::ready(Err(refusal)))
    }

    /// Who waits for whom, where the store keeps it; without it no deadlock is found.
    fn wait_graph(&self) -> Option<&dyn WaitForGraph> {
        None
    }

    /// Small fenced values, where the store has them.
    fn kv(&self) -> Option<&dyn KvStore> {
        None
    }

    /// Atomic admission counters, where the store has them.
    fn limiter(&self) -> Option<&dyn RateLimitStore> {
        None
    }

    /// Where to tell of grants that no request asked for. Called once, before the first ask. A
    /// store without pushes ignores it: the heartbeat finds every grant.
    fn subscribe(&self, to: Weak<dyn BackendListener>);

    /// When the store last answered, where requests wait for their turn on the way to it; else never.
    fn answered_at(&self) -> BootTime {
        BootTime::default()
    }

    /// A renewal is not answered yet, and should be: a store with connections gives up one that is dead. The
    /// answer may come all the same, over a slow network.
    fn renewal_is_late(&self) {}

    /// Called when the client has shut down. A store with files must not touch them afterwards.
    fn close(&self) {}

    /// Proves that the store answers.
    fn ping(&self) -> BoxFuture<'_, Result<()>>;
}

/// Receives what a store pushes. Called outside all of the store's own locks.
pub trait BackendListener: MaybeSend + MaybeSync {
    /// A release granted the lock to this waiter.
    fn on_grant(&self, grant: HandOffNotice);

    /// Something changed for this lock: a renewal or heartbeat should look at once.
    fn hint(&self, name: &Name);

    /// The cell `name`, which this client watched, was written.
    fn on_kv_change(&self, name: &Name);

    /// The connection that pushes come by was lost, and pushes with it: every waiter and every watcher
    /// should look at once.
    fn on_disconnect(&self);
}

/// A grant by hand-off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HandOffNotice {
    /// The attempt that holds the lock now.
    pub attempt_id: AttemptId,
    /// Its fence.
    pub fencing_token: u64,
    /// When the claim ends, where the store's clock is this machine's boot clock. Elsewhere the
    /// waiter counts from when it sent its last ask.
    pub provisional_until: Option<BootTime>,
    /// The attempts of the same client that stood directly behind it in the queue, in their order; at
    /// most [`MAX_BEHIND`](crate::store::queue::rules::MAX_BEHIND), and a store may name none. They keep their places
    /// until they are released, and as many fences after `token_source` are nobody else's: so they may hold this
    /// tenure in turn.
    pub behind: Vec<AttemptId>,
    /// Whether others than those are known to stand behind them.
    pub followed: bool,
}

/// What a store can do. Asked before a request is sent, so that what can't be done is refused with
/// [`Unsupported`](ErrorKind::Unsupported) instead of being emulated badly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Capabilities {
    /// The store's name, as in its URL scheme.
    pub store: &'static str,
    /// The kinds of lock.
    pub modes: SupportedModes,
    /// What a ttl applies to.
    pub ttl: TtlScope,
    /// Where fences come from.
    pub token_source: TokenSource,
    /// Grants are pushed; without it a waiter finds its grant at the next heartbeat.
    pub push: bool,
    /// Who waits is served by arrival and by hand-off; without it whoever looks first has the lock.
    pub queue: bool,
    /// An attempt that was given up is refused when a request of it comes late; without it such a request
    /// may hold the lock for nobody, for a ttl.
    pub tombstones: bool,
    /// Several names in one atomic step.
    pub atomic_multi: bool,
    /// The store's expiry clock is this machine's boot clock.
    pub local_clock: bool,
    /// What failures exclusion outlives.
    pub fault_tolerance: FaultTolerance,
}

/// The kinds of lock that a store grants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SupportedModes {
    /// One holder.
    pub exclusive: bool,
    /// Readers and writers.
    pub shared: bool,
    /// Counted permits.
    pub permits: bool,
}

/// What one ttl applies to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TtlScope {
    /// Each tenure has its own.
    Lock,
    /// Tenures of one class of ttl share a lease.
    Class,
    /// All tenures of a client end with its session.
    Session,
}

/// Where a store takes its fences from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenSource {
    /// `max(previous + 1, clock in µs)`.
    Clock,
    /// The store's own revision of the key.
    Revision,
    /// None: no fence is promised.
    None,
}

/// Failures after which the store still excludes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FaultTolerance {
    /// The holder's process dies.
    pub holder_crash: bool,
    /// The store's process dies and comes back.
    pub store_restart: bool,
    /// The store's wall clock steps.
    pub clock_step: bool,
}

impl Capabilities {
    /// Refuses a change that this store can't make.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported) where there are no permits;
    /// [`InvalidInput`](ErrorKind::InvalidInput) for a semaphore of none.
    pub fn ensure_resizable(&self, name: &Name, change: &ResizeRequest) -> Result<()> {
        if !self.modes.permits {
            return Err(self.unsupported("permits", name));
        }
        if change.to == 0 {
            return Err(Error::invalid_input(format!("semaphore {name} can't have 0 permits")));
        }
        Ok(())
    }

    fn unsupported(&self, what: &str, name: &Name) -> Error {
        let message = format!("the {} store has no {what} (lock {name})", self.store);
        Error::new(ErrorKind::Unsupported, message)
    }

    /// Refuses what this store can't grant.
    ///
    /// # Errors
    /// [`Unsupported`](ErrorKind::Unsupported), naming the store and the kind;
    /// [`InvalidInput`](ErrorKind::InvalidInput) for permits that can never be granted.
    pub fn ensure_supported(&self, requests: &[AcquireRequest]) -> Result<()> {
        for request in requests {
            if let LockMode::Permits { count, capacity } = request.mode
                && !(1..=capacity).contains(&count)
            {
                return Err(Error::invalid_input(format!(
                    "{count} permits of {capacity} were asked for (lock {})",
                    request.name
                )));
            }
            let (able, what) = match request.mode {
                LockMode::Exclusive => (self.modes.exclusive, "exclusive locks"),
                LockMode::Shared => (self.modes.shared, "shared locks"),
                LockMode::Permits { .. } => (self.modes.permits, "permits"),
            };
            if !able {
                return Err(self.unsupported(what, &request.name));
            }
        }
        Ok(())
    }
}

impl HandOffNotice {
    /// `hand_off` by a store whose clock is this machine's boot clock.
    #[must_use]
    pub fn of(hand_off: &HandOff) -> Self {
        let (provisional_until, behind) = (Some(hand_off.until), hand_off.behind.clone());
        let (attempt_id, fencing_token, followed) =
            (hand_off.attempt_id, hand_off.fencing_token, false);
        Self { attempt_id, fencing_token, provisional_until, behind, followed }
    }
}

impl fmt::Debug for dyn Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.capabilities().store)
    }
}
