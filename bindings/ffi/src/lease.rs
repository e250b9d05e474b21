//! A lease that any thread of any language may use.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold::{Error, Lease, LostReason, MultiLease, ReleaseStatus, Result};

use crate::released_lease::ReleasedLease;
use crate::{CompletionQueue, Handle, Operation, Output};

/// The result of an acquisition: a lease, multiple leases, or a recipe's guard.
pub(crate) trait Acquired: Any + Send + Sync {
    fn selection(&self) -> Selection<'_>;

    fn release(&self) -> BoxFuture<'_, ReleaseStatus> {
        Box::pin(async {
            match self.selection() {
                Selection::One(lease) => lease.release().await,
                Selection::All(leases) => ReleaseStatus::combine(&leases.release().await),
                Selection::Released(_) => ReleaseStatus::AlreadyReleased,
            }
        })
    }

    /// Called when the user releases it, but not when its acquisition is cancelled.
    fn on_release(&self) {}
}

/// The leases of a grant.
pub(crate) enum Selection<'a> {
    One(&'a Lease),
    All(&'a MultiLease),
    Released(&'a ReleasedLease),
}

impl<'a> Selection<'a> {
    fn leases(&self) -> &'a [Lease] {
        match *self {
            Self::One(lease) => std::slice::from_ref(lease),
            Self::All(leases) => leases,
            Self::Released(_) => &[],
        }
    }
}

/// Evaluates the same expression for each kind of [`Selection`].
macro_rules! select {
    ($handle:expr, $it:ident => $body:expr) => {
        match $handle.selection() {
            $crate::lease::Selection::One($it) => $body,
            $crate::lease::Selection::All($it) => $body,
            $crate::lease::Selection::Released($it) => $body,
        }
    };
}
pub(crate) use select;

impl Acquired for Lease {
    fn selection(&self) -> Selection<'_> {
        Selection::One(self)
    }
}

impl Acquired for MultiLease {
    fn selection(&self) -> Selection<'_> {
        Selection::All(self)
    }
}

/// One lease of a multi-lock.
struct Part(LeaseHandle, usize);

impl Acquired for Part {
    fn selection(&self) -> Selection<'_> {
        Selection::One(&self.0.leases()[self.1])
    }
}

/// One lease, or the leases of a multi-lock. Dropping it never releases a lock, because a garbage
/// collector may drop it while the caller is still in its critical section.
#[derive(Clone)]
pub struct LeaseHandle(Arc<Shared>);

struct Shared {
    /// Present until the drop.
    held: Option<Held>,
    /// Whether the leases must outlive their handles.
    keep_alive: AtomicBool,
}

/// A plain lease is the common case, and needs no box.
enum Held {
    Lease(Lease),
    Other(Box<dyn Acquired>),
}

impl Drop for Shared {
    /// Passes the leases that the language has not released to their loss listeners. The core drops
    /// a listener when its lease ends.
    fn drop(&mut self) {
        let Some(held) = self.held.take().filter(|_| *self.keep_alive.get_mut()) else { return };
        let is_unreleased = |lease: &Lease| lease.is_held() || lease.lost_reason().is_some();
        if held.acquired().selection().leases().iter().any(is_unreleased) {
            let held = Arc::new(held);
            for lease in held.acquired().selection().leases() {
                let held = Arc::clone(&held);
                lease.on_lost_inline(move |_| drop(held));
            }
        }
    }
}

impl Held {
    fn acquired(&self) -> &dyn Acquired {
        match self {
            Self::Lease(lease) => lease,
            Self::Other(acquired) => &**acquired,
        }
    }
}

impl From<Lease> for LeaseHandle {
    fn from(lease: Lease) -> Self {
        Self::holding(Held::Lease(lease))
    }
}

impl LeaseHandle {
    pub(crate) fn new(acquired: impl Acquired) -> Self {
        Self::holding(Held::Other(Box::new(acquired)))
    }

    fn holding(held: Held) -> Self {
        Self(Arc::new(Shared { held: Some(held), keep_alive: AtomicBool::new(false) }))
    }

    /// Returns the handle that accepts messages about this lease.
    #[must_use]
    pub fn handle(&self) -> Handle {
        Handle::default().with(self.clone())
    }

    /// Returns a handle for each lease, in the order in which the locks were requested.
    #[must_use]
    pub fn parts(&self) -> Vec<Self> {
        (0..self.leases().len()).map(|index| Self::new(Part(self.clone(), index))).collect()
    }

    /// Returns the lock's name, or the names separated by commas.
    #[must_use]
    pub fn name(&self) -> String {
        if let Some(released) = self.released() {
            return released.name.clone();
        }
        self.leases().iter().map(|lease| lease.name().as_str()).collect::<Vec<_>>().join(", ")
    }

    /// Returns the fencing token.
    ///
    /// # Errors
    /// `UNSUPPORTED` if the lease has none; `INVALID_INPUT` for multiple leases.
    pub fn fencing_token(&self) -> Result<u64> {
        match self.released() {
            Some(released) => released.fencing_token(),
            None => self.single()?.fencing_token(),
        }
    }

    /// Returns whether all leases are held, judging by their local deadlines.
    #[must_use]
    pub fn is_held(&self) -> bool {
        select!(self, it => it.is_held())
    }

    /// Returns whether at least one lease is held.
    #[must_use]
    pub fn any_held(&self) -> bool {
        self.leases().iter().any(Lease::is_held)
    }

    /// Returns how long all leases stay valid without a renewal.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        select!(self, it => it.remaining())
    }

    /// Returns the code of the reason for which a lease was lost, if one was.
    #[must_use]
    pub fn lost_reason(&self) -> Option<&'static str> {
        select!(self, it => it.lost_reason()).map(LostReason::code)
    }

    /// Declares that the work under these leases passes them to [`Handle::under`] for each
    /// acquisition and for `Close`. A closing client then tells that work from new work.
    pub fn set_scoped(&self) {
        self.leases().iter().for_each(Lease::set_scoped);
    }

    /// Makes the exit hook leave the leases to expire, because their thread may still be working.
    pub fn expire_at_exit(&self) {
        self.leases().iter().for_each(Lease::expire_at_exit);
    }

    /// Pushes `id` to `queue` when a lease is lost, or now if one is. Nothing is pushed after a
    /// release.
    pub fn notify_lost(&self, queue: &CompletionQueue, id: u64) {
        let queue = queue.clone();
        select!(self, it => it.on_lost_inline(move |_| queue.push(id)));
    }

    /// Releases the locks, resigns the leadership, or leaves the barrier without waiting for the other
    /// members. The operation returns a [status](Output::into_status).
    #[must_use]
    pub fn release(&self) -> Operation {
        self.held().acquired().on_release();
        self.start_release()
    }

    /// Releases the result of a cancelled acquisition. If the language never `received` it, no work
    /// was done, so `min_hold` does not apply.
    pub(crate) fn abandon(&self, received: bool) {
        self.leases().iter().filter(|_| !received).for_each(Lease::cancel_min_hold);
        drop(self.start_release());
    }

    fn start_release(&self) -> Operation {
        let handle = self.clone();
        Operation::spawn(false, async move {
            let status = match handle.held() {
                Held::Lease(lease) => lease.release().await,
                Held::Other(acquired) => acquired.release().await,
            };
            Ok(Output::Released(status.into()))
        })
    }

    /// Keeps the leases alive without any handle, until each is released or lost.
    pub(crate) fn keep_alive(&self) {
        self.leases().iter().for_each(Lease::set_garbage_collected);
        self.0.keep_alive.store(true, Ordering::Release);
    }

    fn held(&self) -> &Held {
        self.0.held.as_ref().expect("only the drop takes the grant")
    }

    pub(crate) fn selection(&self) -> Selection<'_> {
        self.held().acquired().selection()
    }

    pub(crate) fn leases(&self) -> &[Lease] {
        self.selection().leases()
    }

    pub(crate) fn single(&self) -> Result<&Lease> {
        match self.selection() {
            Selection::One(lease) => Ok(lease),
            Selection::Released(released) => Err(released.error()),
            Selection::All(_) => {
                Err(Error::invalid_input("this is a multi-lock: use one of its leases"))
            }
        }
    }

    /// Returns the record of a released lease, unless it is a recipe's or has more to tell.
    pub(crate) fn to_record(&self) -> Option<ReleasedLease> {
        match self.held() {
            Held::Lease(lease) => ReleasedLease::of(lease),
            Held::Other(_) => None,
        }
    }

    /// Returns the record that this handle was made from, if it was.
    pub(crate) fn released(&self) -> Option<&ReleasedLease> {
        if let Selection::Released(released) = self.selection() { Some(released) } else { None }
    }

    /// Returns the grant if it is a `T`. `expected` describes that type in the error.
    pub(crate) fn downcast<T: Acquired>(&self, expected: &str) -> Result<&T> {
        let acquired: &dyn Any = self.held().acquired();
        acquired
            .downcast_ref()
            .ok_or_else(|| Error::invalid_input(format!("this is not {expected}")))
    }
}
