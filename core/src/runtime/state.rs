//! What runs in the background for all clients of one [`Env`].

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use super::Reaper;
use crate::LostReason;
use crate::acquire::{Desk, burial};
use crate::store::Store;
use crate::sys::Env;
use crate::watchdog::{LeaseState, Watchdog};

/// A watchdog and a reaper over one system's time and executor.
pub struct Runtime {
    pub(crate) env: Env,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) reaper: Reaper,
    desks: Mutex<Vec<Weak<Desk>>>,
    /// The process ends: no client gets a lock any more, also none that is used only now.
    over: AtomicBool,
}

impl Runtime {
    /// A runtime of its own, for a simulator or a test. Programs use the shared one.
    #[must_use]
    #[allow(clippy::arc_with_non_send_sync, reason = "a WebAssembly host is single-threaded")]
    pub fn new(env: Env) -> Self {
        let reaper = Reaper::new(env.clone());
        let watchdog = Arc::new(Watchdog::new(env.clone(), reaper.clone()));
        Self { env, watchdog, reaper, desks: Mutex::default(), over: AtomicBool::new(false) }
    }

    /// Leases that are held now.
    #[must_use]
    pub fn held(&self) -> usize {
        self.watchdog.held(|_| true).len()
    }

    /// Tells all holders (`shutdown`), refuses all who ask or wait, gives everything back and waits at
    /// most `timeout` for it; answers whether that was enough. Locks can be taken again afterwards: exit
    /// hooks of others may.
    pub async fn release_all(&self, timeout: Duration) -> bool {
        self.end(timeout, None, false).await
    }

    /// The same, and refuses who asks for a lock later: for a process whose other threads run on until it is gone.
    pub async fn shutdown(&self, timeout: Duration) -> bool {
        self.over.store(true, Ordering::SeqCst);
        self.end(timeout, None, true).await
    }

    /// Takes a client's waiters into the care of [`end`](Self::end).
    pub(crate) fn adopt(&self, desk: &Arc<Desk>) {
        let mut desks = self.desks.lock().unwrap_or_else(PoisonError::into_inner);
        desks.retain(|desk| desk.strong_count() > 0);
        desks.push(Arc::downgrade(desk));
        drop(desks);
        // After it can be found: the end comes before this line or before its own look.
        if self.over.load(Ordering::SeqCst) {
            desk.close(true);
        }
    }

    /// Tells the holders of `store` (none: of every store), gives their leases back, refuses those
    /// who ask or wait, and waits for that and for their releases in flight, at most `timeout`. Answers
    /// whether all was done in time. For `good` later ones are refused, too.
    pub(crate) async fn end(
        &self,
        timeout: Duration,
        store: Option<&Arc<dyn Store>>,
        good: bool,
    ) -> bool {
        let until = self.env.now() + timeout;
        let meant = |other: &Arc<dyn Store>| store.is_none_or(|store| Arc::ptr_eq(store, other));
        for desk in self.desks().iter().filter(|desk| meant(desk.store())) {
            for hold in desk.close(good) {
                self.reaper.enqueue(burial(&self.env, desk, hold));
            }
        }
        let at_exit = store.is_none();
        let ends = |held: &LeaseState| meant(held.store()) && !(at_exit && held.expires_at_exit());
        for held in self.watchdog.held(ends) {
            // First the belief, then the lock: the other order would let two believe. Also one that was seen to be
            // over and that the watchdog has not come to. Where the store is away it is tried again after `timeout`,
            // too: the process may live on.
            self.watchdog.lose(&held, LostReason::Shutdown);
            self.watchdog.release_in_background(&held);
        }
        self.reaper.idle(store, until).await
    }

    fn desks(&self) -> Vec<Arc<Desk>> {
        let desks = self.desks.lock().unwrap_or_else(PoisonError::into_inner);
        desks.iter().filter_map(Weak::upgrade).collect()
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Runtime")
    }
}
