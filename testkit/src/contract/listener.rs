//! A listener that records notifications. A store may notify from its own thread, so tests block
//! until the expected notifications arrive.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold::Name;
use leasehold::raw::queue::{BackendListener, HandOffNotice};

const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(20);

/// Records one client's notifications in order.
#[derive(Debug, Default)]
pub struct RecordingListener {
    grants: Mutex<Vec<HandOffNotice>>,
    changes: Mutex<Vec<Name>>,
    grant_received: Condvar,
    change_received: Condvar,
}

impl RecordingListener {
    /// Returns the hand-off notifications received so far.
    #[must_use]
    pub fn grants(&self) -> Vec<HandOffNotice> {
        lock(&self.grants).clone()
    }

    /// Waits for at least `count` hand-off notifications, and returns all that were received.
    ///
    /// # Panics
    /// Panics on timeout.
    #[must_use]
    pub fn wait_for_grants(&self, count: usize) -> Vec<HandOffNotice> {
        wait_for(&self.grants, &self.grant_received, count)
    }

    /// Waits for at least `count` key-value notifications, and returns the names of the entries.
    ///
    /// # Panics
    /// Panics on timeout.
    #[must_use]
    pub fn wait_for_changes(&self, count: usize) -> Vec<Name> {
        wait_for(&self.changes, &self.change_received, count)
    }
}

impl BackendListener for RecordingListener {
    fn on_grant(&self, grant: HandOffNotice) {
        lock(&self.grants).push(grant);
        self.grant_received.notify_all();
    }

    fn on_kv_change(&self, name: &Name) {
        lock(&self.changes).push(name.clone());
        self.change_received.notify_all();
    }

    fn on_disconnect(&self) {}
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[track_caller]
fn wait_for<T: Clone>(items: &Mutex<Vec<T>>, received: &Condvar, count: usize) -> Vec<T> {
    let (items, result) = received
        .wait_timeout_while(lock(items), NOTIFICATION_TIMEOUT, |items| items.len() < count)
        .unwrap_or_else(PoisonError::into_inner);
    assert!(!result.timed_out(), "expected {count} notifications, got {}", items.len());
    items.clone()
}
