//! The background services that all clients of a process share.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::join_all;

use super::reaper::Reaper;
use super::renew::Watchdog;
use super::{AttemptTracker, LeaseState};
use crate::LostReason;
use crate::store::Store;
use crate::sys::{Env, lock};

/// The watchdog and the background releases of a set of clients.
///
/// Applications use the process-wide instance implicitly. A simulator or a test creates its own,
/// with its own clock.
pub struct Runtime {
    pub(crate) env: Env,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) reaper: Reaper,
    clients: Mutex<Vec<Weak<AttemptTracker>>>,
    is_shut_down: AtomicBool,
    skips_wait_at_exit: AtomicBool,
}

impl Runtime {
    /// Creates a runtime on `env`.
    #[must_use]
    pub fn new(env: Env) -> Self {
        let reaper = Reaper::new(env.clone());
        let watchdog = Arc::new(Watchdog::new(env.clone(), reaper.clone()));
        Self {
            env,
            watchdog,
            reaper,
            clients: Mutex::default(),
            is_shut_down: AtomicBool::new(false),
            skips_wait_at_exit: AtomicBool::new(false),
        }
    }

    /// Returns the number of leases that are held.
    #[must_use]
    pub fn held(&self) -> usize {
        self.watchdog.leases(|_| true).len()
    }

    /// Cancels all attempts, reports all leases as lost (`shutdown`) and releases them. Returns
    /// whether that finished within `timeout`. Locks can be acquired again afterwards.
    pub async fn release_all(&self, timeout: Duration) -> bool {
        self.end(timeout, false).await
    }

    /// Like [`release_all`](Self::release_all), but also rejects later attempts. Use it if other
    /// threads keep running until the process exits.
    pub async fn shutdown(&self, timeout: Duration) -> bool {
        self.is_shut_down.store(true, Ordering::SeqCst);
        self.end(timeout, true).await
    }

    /// Registers a client, and returns the tracker of its attempts.
    pub(crate) fn add_client(&self, store: &Arc<dyn Store>) -> Arc<AttemptTracker> {
        self.reaper.start();
        let tracker = Arc::new(AttemptTracker::new(Arc::clone(store), self.reaper.clone()));
        let mut clients = lock(&self.clients);
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Arc::downgrade(&tracker));
        drop(clients);
        // Checked after the registration, so that a concurrent shutdown cannot miss this client.
        if self.is_shut_down.load(Ordering::SeqCst) {
            tracker.cancel_all(true);
        }
        tracker
    }

    /// Ends all attempts and leases, and waits for their release.
    async fn end(&self, timeout: Duration, permanent: bool) -> bool {
        let deadline = self.env.now() + timeout;
        let clients: Vec<_> = lock(&self.clients).iter().filter_map(Weak::upgrade).collect();
        for client in clients {
            client.cancel_all(permanent);
        }
        // A listener that blocks must leave time for its lease's release.
        let listeners_deadline = deadline.before(timeout / 2);
        let end_lease = |lease: Arc<LeaseState>| async move {
            // A closed client waits for this loss, and must then find the release in flight.
            let _in_flight = self.reaper.track_in_flight(lease.store());
            // The holder must learn of the loss before the next one can be granted the lock.
            self.watchdog.lose(&lease, LostReason::Shutdown);
            lease.await_listeners(listeners_deadline).await;
            self.watchdog.release_in_background(&lease);
        };
        let leases = self.watchdog.leases(|lease| !lease.expires_at_exit());
        join_all(leases.into_iter().map(end_lease)).await;
        let is_idle = self.reaper.idle(None, deadline).await;
        self.skip_wait_at_exit(!is_idle);
        is_idle
    }

    /// Sets whether an exit skips the wait for releases, because other code waits or has given up.
    pub(super) fn skip_wait_at_exit(&self, skips: bool) {
        self.skips_wait_at_exit.store(skips, Ordering::Release);
    }

    #[cfg(feature = "native")]
    pub(super) fn skips_wait_at_exit(&self) -> bool {
        self.skips_wait_at_exit.load(Ordering::Acquire)
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Runtime")
    }
}
