//! A client that is closing: it lets running work finish, and rejects new work.
//!
//! Running work may need further locks. An acquire is therefore admitted while it has a *sponsor*,
//! which is a lease whose work it may be part of:
//! * a lease of the caller's [`Scope`];
//! * a lease with the same owner;
//! * a lease that was delivered before the closing began, and whose work runs in no scope.

use std::sync::Arc;

use super::{ClientContext, Lease, Scope};
use crate::runtime::run_unless;
use crate::sys::BootTime;
use crate::watchdog::{LeaseState, OnClose};
use crate::{Error, LostReason, Owner, Result};

/// The first call of `close`.
#[derive(Clone)]
pub(crate) struct Closing {
    /// When it stops waiting for running work.
    pub(crate) deadline: BootTime,
    /// The ids of the clients that close together, because one's work may need another's locks.
    pub(crate) clients: Arc<[usize]>,
}

impl ClientContext {
    /// Identifies this client among those that exist.
    pub(crate) fn id(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Returns an error if the client is closing and an acquire has no sponsor.
    pub(crate) fn admit(&self, scope: &Scope, owner: Option<Owner>) -> Result<()> {
        match self.closing.get() {
            Some(closing) if self.sponsor(closing, scope, owner).is_none() => Err(Error::closing()),
            _ => Ok(()),
        }
    }

    /// Completes as soon as [`admit`](Self::admit) would fail.
    pub(crate) async fn rejected(&self, scope: &Scope, owner: Option<Owner>) -> Error {
        let closing = self.closing.wait().await;
        while let Some(sponsor) = self.sponsor(closing, scope, owner) {
            sponsor.finished().await;
        }
        Error::closing()
    }

    /// Runs `work`, which is never part of running work, unless the client begins to close.
    pub(crate) async fn unless_closing<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        run_unless(self.closing.wait(), work).await.unwrap_or_else(|_| Err(Error::closed()))
    }

    fn sponsor(
        &self,
        closing: &Closing,
        scope: &Scope,
        owner: Option<Owner>,
    ) -> Option<Arc<LeaseState>> {
        let is_sponsor = |lease: &LeaseState| {
            lease.belongs_to(&closing.clients)
                && (lease.is_anonymous() || (owner.is_some() && lease.owner() == owner))
        };
        let others = std::iter::once_with(|| self.runtime.watchdog.leases(is_sponsor)).flatten();
        scope.leases().iter().cloned().chain(others).find(|lease| lease.is_held_or_kept())
    }

    /// Applies the [`OnClose`] of `lease`.
    pub(crate) fn notify_closing(&self, lease: &LeaseState) {
        let watchdog = &self.runtime.watchdog;
        match lease.on_close() {
            // A holder that listens gets a release request, and stays the holder meanwhile.
            Some(OnClose::Stop) if !lease.listens() => lease.lose_but_keep(),
            Some(OnClose::Release) => {
                let _in_flight = self.runtime.reaper.track_in_flight(lease.store());
                if watchdog.lose(lease, LostReason::Shutdown) {
                    watchdog.release_in_background(lease);
                }
            }
            Some(OnClose::Stop) | None => {}
        }
    }
}

impl Lease {
    /// Sets what happens to this lease when its client begins to close.
    pub(crate) fn on_close(&self, action: OnClose) {
        // `close` accesses the two in reverse, so at least one of them sees the other's write.
        self.state().set_on_close(action);
        if self.inner.context.closing.initialized() {
            self.inner.context.notify_closing(self.state());
        }
    }
}
