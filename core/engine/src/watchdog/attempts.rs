//! Tracks the attempts that the store may know but the watchdog does not.
//!
//! An attempt is tracked from before its first request until its lease is registered with the
//! watchdog. Whichever of cancellation and shutdown untracks it first must release it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use smallvec::SmallVec;
use tokio_util::sync::CancellationToken;

use super::reaper::{Reaper, ReleaseJob};
use crate::runtime::ShutdownSignal;
use crate::store::{LeaseRef, Store, Wait};
use crate::sys::fork::ForkLocal;
use crate::sys::{AttemptId, BootTime, lock};
use crate::{Error, Result};

/// A paused server may execute a request when it resumes, so a cancelled attempt is released for at
/// least this long, however short its ttl.
const MAX_SERVER_PAUSE: Duration = Duration::from_secs(30);

/// The attempts of one client that are in flight.
pub(crate) struct AttemptTracker {
    store: Arc<dyn Store>,
    reaper: Reaper,
    pub(crate) shutdown: ShutdownSignal,
    in_flight: Mutex<BTreeMap<AttemptId, LeaseRef>>,
}

impl AttemptTracker {
    pub(super) fn new(store: Arc<dyn Store>, reaper: Reaper) -> Self {
        Self { store, reaper, shutdown: ShutdownSignal::default(), in_flight: Mutex::default() }
    }

    /// Tracks attempts that are about to be sent. Fails if `shutdown` is cancelled.
    pub(crate) fn track(
        self: &Arc<Self>,
        attempts: impl IntoIterator<Item = LeaseRef>,
        shutdown: &CancellationToken,
    ) -> Result<AttemptGuard> {
        let mut in_flight = lock(&self.in_flight);
        if shutdown.is_cancelled() {
            return Err(Error::closed());
        }
        let mut ids = SmallVec::new();
        for attempt in attempts {
            ids.push(attempt.attempt_id);
            in_flight.insert(attempt.attempt_id, attempt);
        }
        Ok(AttemptGuard(ForkLocal::new(Tracked {
            tracker: Arc::clone(self),
            ids,
            wait: OnceLock::new(),
        })))
    }

    #[cfg(feature = "manager")]
    pub(crate) fn len(&self) -> usize {
        lock(&self.in_flight).len()
    }

    /// Cancels and releases all attempts. If `permanent`, later ones are rejected too.
    pub(crate) fn cancel_all(&self, permanent: bool) {
        self.shutdown.cancel(permanent);
        let attempts = std::mem::take(&mut *lock(&self.in_flight));
        attempts.into_values().for_each(|attempt| self.release(attempt, true));
    }

    fn release(&self, lease: LeaseRef, in_doubt: bool) {
        let retry_for = (lease.ttl + lease.lock_delay).max(MAX_SERVER_PAUSE);
        let store = Arc::clone(&self.store);
        let keep_until = BootTime::default();
        self.reaper.enqueue(ReleaseJob {
            store,
            lease,
            keep_until,
            in_doubt,
            granted: false,
            retry_for,
        });
    }
}

/// Drop guard for attempts that may have reached the store. Unless it is disarmed, dropping it
/// releases them in the background.
pub(crate) struct AttemptGuard(ForkLocal<Tracked>);

struct Tracked {
    tracker: Arc<AttemptTracker>,
    ids: SmallVec<[AttemptId; 1]>,
    wait: OnceLock<Arc<Wait>>,
}

impl AttemptGuard {
    /// Sets the wait that shows whether a request is in flight. If none is, the release needs no
    /// tombstone, so waiters that time out leave nothing behind.
    pub(crate) fn set_wait(&self, wait: &Arc<Wait>) {
        let _ = self.0.wait.set(Arc::clone(wait));
    }

    /// Untracks all attempts. Returns false if a shutdown has released them already.
    pub(crate) fn disarm(&self) -> bool {
        self.disarm_where(|_| true)
    }

    /// Like [`disarm`](Self::disarm), for the attempts whose index is `selected`.
    pub(crate) fn disarm_where(&self, selected: impl Fn(usize) -> bool) -> bool {
        let mut in_flight = lock(&self.0.tracker.in_flight);
        let ids = self.0.ids.iter().enumerate().filter(|(index, _)| selected(*index));
        ids.filter(|(_, id)| in_flight.remove(id).is_none()).count() == 0
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        // A shutdown between untracking and enqueuing must wait for the release.
        let _in_flight = self.tracker.reaper.track_in_flight(&self.tracker.store);
        let in_doubt = self.wait.get().is_none_or(|wait| !wait.is_settled());
        for id in &self.ids {
            let attempt = lock(&self.tracker.in_flight).remove(id);
            attempt.into_iter().for_each(|attempt| self.tracker.release(attempt, in_doubt));
        }
    }
}
