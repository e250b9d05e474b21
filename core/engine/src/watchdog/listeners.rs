//! The callbacks for the loss of a lease.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use smallvec::SmallVec;

use super::LeaseState;
use crate::LostReason;

pub(super) struct Listener {
    callback: Box<dyn FnOnce(LostReason) + Send>,
    /// The `released` flag of the handle that registered it, or `None` if it is not tied to a
    /// handle.
    released: Option<Arc<AtomicBool>>,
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
        let listener = Listener { callback: Box::new(callback), released };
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
