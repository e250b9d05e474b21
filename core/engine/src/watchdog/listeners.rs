//! The callbacks for the loss of a lease.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use smallvec::SmallVec;

use super::LeaseState;
use crate::LostReason;

pub(super) struct Listener {
    callback: Box<dyn FnOnce(LostReason) + Send>,
    /// The `released` flag of the handle that registered it, or `None` if it is not tied to a
    /// handle.
    released: Option<Arc<AtomicBool>>,
    /// Whether it tells the holder's code. Otherwise it is the library's own bookkeeping.
    tells_holder: bool,
}

/// Counts a task that waits for the loss, until it is dropped.
struct AwaitingGuard<'a>(&'a AtomicU32);

impl Drop for AwaitingGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Listener {
    fn is_released(&self) -> bool {
        self.released.as_ref().is_some_and(|released| released.load(Ordering::Acquire))
    }
}

impl LeaseState {
    /// Calls `callback` once when the lease is lost, or immediately if it is lost already. It is
    /// skipped if `released` is set by then.
    pub(crate) fn on_lost(
        &self,
        released: Option<Arc<AtomicBool>>,
        callback: impl FnOnce(LostReason) + Send + 'static,
    ) {
        self.add_listener(Listener { callback: Box::new(callback), released, tells_holder: false });
    }

    /// Like [`on_lost`](Self::on_lost), for a callback that tells the holder's code.
    pub(crate) fn notify_holder(
        &self,
        released: Arc<AtomicBool>,
        callback: impl FnOnce(LostReason) + Send + 'static,
    ) {
        let released = Some(released);
        self.add_listener(Listener { callback: Box::new(callback), released, tells_holder: true });
    }

    /// Waits for the loss on behalf of the holder's code.
    pub(crate) async fn holder_awaits_loss(&self) -> LostReason {
        self.awaiting_loss.fetch_add(1, Ordering::AcqRel);
        let _guard = AwaitingGuard(&self.awaiting_loss);
        let reason = self.lost().await;
        // This task may find the expiry, and stop waiting, before the watchdog does.
        self.details().holder_was_told = true;
        reason
    }

    /// Returns whether the holder's code is told of a loss without asking for it.
    pub(super) fn has_receiver(&self) -> bool {
        if self.awaiting_loss.load(Ordering::Acquire) > 0 {
            return true;
        }
        let details = self.details();
        let is_receiver = |listener: &Listener| listener.tells_holder && !listener.is_released();
        details.holder_was_told || details.listeners.iter().any(is_receiver)
    }

    fn add_listener(&self, listener: Listener) {
        if listener.is_released() {
            return;
        }
        // A loss is recorded before the listeners are taken, so one that is added here is not missed.
        let mut details = self.details();
        let Some(reason) = self.recorded_loss() else { return details.listeners.push(listener) };
        drop(details);
        (listener.callback)(reason);
    }

    /// Reports the lease as lost (`shutdown`), but leaves its lock held until the holder releases it.
    /// The lock is renewed and expires as the lease would have.
    pub(crate) fn lose_but_keep(&self) {
        self.mark_kept();
        self.report_loss();
    }

    /// Calls the listeners, if the holder has lost the lease.
    pub(super) fn report_loss(&self) {
        let Some(reason) = self.recorded_loss() else { return };
        let listeners = std::mem::take(&mut self.details().listeners);
        for Listener { callback, .. } in listeners.into_iter().filter(|it| !it.is_released()) {
            // A panic must not stop the watchdog or skip the remaining listeners.
            if catch_unwind(AssertUnwindSafe(|| callback(reason))).is_err() {
                let name = self.lease_ref().name.clone();
                self.env.log(move || tracing::error!(%name, "an on_lost listener panicked"));
            }
        }
    }

    /// Removes the listeners of released handles, which reentrancy could otherwise accumulate
    /// without bound.
    pub(crate) fn prune_listeners(&self) {
        // Dropped after the mutex is unlocked, because their destructors run user code.
        let _removed: SmallVec<[_; 4]> =
            self.details().listeners.extract_if(.., |it| it.is_released()).collect();
    }
}
