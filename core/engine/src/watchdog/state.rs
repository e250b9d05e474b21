//! The local state of a lease, shared by its handles and the watchdog.
//!
//! [`Validity`] says whether the lease is held. Everything else that changes is behind one mutex,
//! which is never held during a call to other code. A forked child must not take it.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::oneshot;

use super::holder::Holder;
use super::listeners::Listener;
use super::validity::Validity;
use crate::observability::Monitor;
use crate::options::lock_delay;
use crate::store::{Grant, LeaseRef, LockMode, Store};
use crate::sys::{BootTime, Env, lock};
use crate::{LockOptions, Owner};

/// A lease that this process holds or has held.
pub(crate) struct LeaseState {
    id: u64,
    store: Arc<dyn Store>,
    lease_ref: LeaseRef,
    owner: Option<Owner>,
    min_hold: Duration,
    validity: Validity,
    details: Mutex<Details>,
}

pub(super) struct Details {
    /// The token that the store has on record. For a cohort, it is the last token of the block.
    fencing_token: u64,
    /// The current mode, which reflects upgrades and downgrades.
    mode: LockMode,
    /// Whether the lease comes from the client's private store, because the real one is unavailable.
    degraded: bool,
    renews: bool,
    ttl: Duration,
    /// The longest ttl ever requested. A store never shortens a lease.
    longest_ttl: Duration,
    /// The longest ttl that the store has confirmed.
    confirmed_ttl: Duration,
    /// Until when a release must leave the lock held.
    keep_until: Option<BootTime>,
    /// Whether the exit hook must leave this lease to expire instead of releasing it.
    expires_at_exit: bool,
    /// Whether a request for this lease got no response and may still take effect.
    in_doubt: bool,
    /// Whether an upgrade request got no response.
    may_be_upgraded: bool,
    /// Whether an upgrade or downgrade is in flight.
    converting: bool,
    /// Counts the renewals, once a caller has the lease.
    monitor: Option<Arc<Monitor>>,
    pub(super) holder: Holder,
    pub(super) listeners: Vec<Listener>,
    /// Each completes when a listener has returned on its own thread.
    pub(super) running_listeners: Vec<oneshot::Receiver<()>>,
}

impl Deref for LeaseState {
    type Target = Validity;

    fn deref(&self) -> &Validity {
        &self.validity
    }
}

impl LeaseState {
    pub(crate) fn new(
        id: u64,
        env: Env,
        store: Arc<dyn Store>,
        lease_ref: LeaseRef,
        grant: &Grant,
        options: &LockOptions,
    ) -> Self {
        let hold_deadline = options.max_hold.map_or(BootTime::NEVER, |limit| env.now() + limit);
        let details = Details {
            fencing_token: grant.fencing_token.unwrap_or(0),
            mode: lease_ref.mode,
            degraded: false,
            renews: options.renew,
            ttl: options.ttl,
            longest_ttl: options.ttl,
            confirmed_ttl: options.ttl,
            keep_until: None,
            expires_at_exit: false,
            in_doubt: grant.in_doubt,
            may_be_upgraded: false,
            converting: false,
            monitor: None,
            holder: Holder::new(options.max_hold),
            listeners: Vec::new(),
            running_listeners: Vec::new(),
        };
        Self {
            id,
            store,
            lease_ref,
            owner: options.owner,
            min_hold: options.min_hold,
            validity: Validity::new(env, grant.valid_until, hold_deadline),
            details: Mutex::new(details),
        }
    }

    pub(super) fn details(&self) -> MutexGuard<'_, Details> {
        lock(&self.details)
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    pub(crate) fn lease_ref(&self) -> &LeaseRef {
        &self.lease_ref
    }

    pub(crate) fn owner(&self) -> Option<Owner> {
        self.owner
    }

    pub(crate) fn fencing_token(&self) -> u64 {
        self.details().fencing_token
    }

    pub(crate) fn set_fencing_token(&self, fencing_token: u64) {
        self.details().fencing_token = fencing_token;
    }

    pub(crate) fn is_degraded(&self) -> bool {
        self.details().degraded
    }

    /// Marks the lease as degraded, and discards its token, which the real store never issued.
    pub(crate) fn set_degraded(&self) {
        let mut details = self.details();
        details.degraded = true;
        details.fencing_token = 0;
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.details().in_doubt
    }

    /// Returns whether the store may have upgraded the lease and given it a new token, although it
    /// counts as shared here.
    pub(crate) fn may_be_upgraded(&self) -> bool {
        self.details().may_be_upgraded
    }

    /// Starts an upgrade or downgrade. Returns false if another one is in flight.
    pub(crate) fn begin_conversion(&self) -> bool {
        !std::mem::replace(&mut self.details().converting, true)
    }

    /// Ends a conversion. `unanswered` is the requested mode if the request got no response.
    pub(crate) fn end_conversion(&self, unanswered: Option<LockMode>) {
        let mut details = self.details();
        details.in_doubt |= unanswered.is_some();
        details.may_be_upgraded |= unanswered == Some(LockMode::Exclusive);
        details.converting = false;
    }

    pub(crate) fn mode(&self) -> LockMode {
        self.details().mode
    }

    pub(crate) fn set_mode(&self, mode: LockMode) {
        self.details().mode = mode;
    }

    pub(crate) fn renews(&self) -> bool {
        self.details().renews
    }

    pub(crate) fn stop_renewing(&self) {
        self.details().renews = false;
    }

    pub(crate) fn expires_at_exit(&self) -> bool {
        self.details().expires_at_exit
    }

    pub(crate) fn set_expires_at_exit(&self) {
        self.details().expires_at_exit = true;
    }

    pub(crate) fn ttl(&self) -> Duration {
        self.details().ttl
    }

    /// Returns the longest that the store may keep the lease after its last renewal request.
    pub(crate) fn max_store_ttl(&self) -> Duration {
        let longest_ttl = self.details().longest_ttl;
        longest_ttl + lock_delay(longest_ttl)
    }

    /// Returns whether a request without a response may have extended the lease in the store beyond
    /// the local deadline.
    pub(crate) fn may_be_longer(&self) -> bool {
        let details = self.details();
        self.is_unreachable() || details.in_doubt || details.longest_ttl > details.confirmed_ttl
    }

    /// Returns the confirmed ttl, and resets it to zero until [`confirm`](Self::confirm) is called.
    pub(crate) fn take_confirmed_ttl(&self) -> Duration {
        std::mem::take(&mut self.details().confirmed_ttl)
    }

    pub(crate) fn confirm(&self, ttl: Duration) {
        self.details().confirmed_ttl = ttl;
    }

    /// Changes the ttl of later renewals. Dropping the guard without a commit restores the old ttl.
    pub(crate) fn begin_ttl_change(&self, ttl: Duration) -> TtlChangeGuard<'_> {
        let mut details = self.details();
        details.longest_ttl = details.longest_ttl.max(ttl);
        let previous = Some(std::mem::replace(&mut details.ttl, ttl));
        TtlChangeGuard { lease: self, previous }
    }

    /// Returns the request that renews this lease.
    pub(crate) fn request(&self) -> LeaseRef {
        let Details { mode, ttl, .. } = *self.details();
        LeaseRef { mode, ttl, lock_delay: lock_delay(ttl), ..self.lease_ref.clone() }
    }

    /// Returns until when a release must leave the lock held, which is in the past if it need not.
    pub(crate) fn keep_until(&self) -> BootTime {
        self.details().keep_until.unwrap_or_default()
    }

    /// Starts the `min_hold` timer, unless an outer reentrant lease has.
    pub(crate) fn start_min_hold(&self) {
        if !self.min_hold.is_zero() {
            let until = self.env.now() + self.min_hold;
            self.details().keep_until.get_or_insert(until);
        }
    }

    pub(crate) fn cancel_min_hold(&self) {
        self.details().keep_until = None;
    }

    /// Makes `monitor` count the renewals, unless the lease is degraded.
    pub(crate) fn set_monitor(&self, monitor: &Arc<Monitor>) {
        let mut details = self.details();
        if !details.degraded {
            details.monitor.get_or_insert_with(|| Arc::clone(monitor));
        }
    }

    /// Reports a renewal to the client's metrics and events, unless the lease was released or kept.
    pub(crate) fn report_renewal(&self, succeeded: bool) {
        let is_reported = !self.was_kept() && (self.is_held() || self.is_abandoned());
        let monitor = self.details().monitor.clone();
        if let Some(monitor) = monitor.filter(|_| is_reported) {
            monitor.renewal(&self.lease_ref.name, self.fencing_token(), succeeded);
        }
    }
}

/// Restores the previous ttl when dropped, unless the change was committed.
pub(crate) struct TtlChangeGuard<'h> {
    lease: &'h LeaseState,
    previous: Option<Duration>,
}

impl TtlChangeGuard<'_> {
    pub(crate) fn commit(mut self) {
        self.previous = None;
    }
}

impl Drop for TtlChangeGuard<'_> {
    fn drop(&mut self) {
        if let Some(previous) = self.previous {
            self.lease.details().ttl = previous;
        }
    }
}

#[cfg(all(test, feature = "native"))]
mod tests;
